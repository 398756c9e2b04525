package sim

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// TestJobCheckerDeterminesWhetherCorrectClocksAreAMajority checks that the job checker excuses only a missing majority of correct
// clocks, and the documented limit.
func TestJobCheckerDeterminesWhetherCorrectClocksAreAMajority(t *testing.T) {
	// Each letter is a voter: c has a correct clock, w has a wrong clock, d is down, p is paused, i cannot receive from the first
	// voter, and o cannot send to it. P is paused and has a wrong clock.
	for states, want := range map[string]bool{
		"":      false,
		"ccc":   true,
		"wcc":   true,
		"wcp":   true,
		"wci":   true,
		"wcd":   false,
		"wwc":   false,
		"wccpp": true,
		"wdccp": true,
		"wwccc": true,
		"wPccc": true,
		"wwccp": false,
		"wwcci": false,
		"wwcco": false,
		"wwccd": false,
	} {
		w := &world{net: newNetwork(nil)}
		var voters []*node
		for i, state := range states {
			n := &node{id: raftnode.NodeID(i + 1), up: state != 'd'}
			switch state {
			case 'w':
				n.wall = time.Hour
			case 'p':
				n.paused = time.Second
			case 'P':
				n.wall, n.paused = time.Hour, time.Second
			case 'i':
				w.cutFor(1, n.id, time.Second)
			case 'o':
				w.cutFor(n.id, 1, time.Second)
			}
			voters = append(voters, n)
		}
		if got := w.correctClocksPrevail(voters); got != want {
			t.Errorf("correctClocksPrevail for the voters %q = %v, want %v", states, got, want)
		}
	}
}
