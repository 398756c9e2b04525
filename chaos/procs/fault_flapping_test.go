//go:build linux

package procs

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/internal/testing/cluster"
)

// TestFlappingLeaderExcusesOnlyCutOffFollowers checks which session losses are excused while the link of n1 flaps for 6 s.
// The first case is modelled on a run of "chaos procs -nodes 5 -power -seed 1798557640001". A seed does not repeat the timing.
func TestFlappingLeaderExcusesOnlyCutOffFollowers(t *testing.T) {
	began, from := time.Now(), now()
	change := func(second time.Duration, cell, leader string, term int) string {
		return fmt.Sprintf(`{"cell":%q,"leader_name":%q,"term":%d,"time":%q,"message":"leader changed"}`+"\n",
			cell, leader, term, began.Add(second*time.Second).Format(time.RFC3339Nano))
	}
	follows := func(second time.Duration, leader string, term int) string {
		return change(second, "default", leader, term)
	}
	lostN1 := follows(-9, "n1", 7) + follows(3, "", 7)
	for name, c := range map[string]struct {
		log      string // of n2
		flapping bool
		excused  bool // for a client that is pinned to n2
	}{
		"the follower is cut off":      {lostN1 + "conch: not JSON\n" + follows(5, "n1", 7), true, true},
		"the fault is of another kind": {lostN1 + follows(5, "n1", 7), false, false},
		"the follower keeps a leader":  {follows(-9, "n1", 7), true, false},
		"the follower never recovers":  {lostN1, true, false},
		"another node is elected":      {lostN1 + follows(5, "n3", 8), true, false},
		"the leader is elected again":  {lostN1 + follows(5, "n1", 8), true, false},
		"another leader is lost":       {follows(-9, "n3", 7) + follows(3, "", 7) + follows(5, "n3", 7), true, false},
		"the loss precedes the fault":  {follows(-9, "n1", 7) + follows(-2, "", 7) + follows(5, "n1", 7), true, false},
		"the loss follows the fault":   {follows(-9, "n1", 7) + follows(8, "", 7) + follows(9, "n1", 7), true, false},
		"the loss is in another cell":  {follows(-9, "n1", 7) + change(3, "cron", "", 7) + change(5, "cron", "n1", 7), true, false},
	} {
		t.Run(name, func(t *testing.T) {
			n2 := &cluster.Node{Name: "n2", LogFile: filepath.Join(t.TempDir(), "n2.log")}
			if err := os.WriteFile(n2.LogFile, []byte(c.log), 0o600); err != nil {
				t.Fatal(err)
			}
			outages := []outage{{nodes: []string{"n1"}, flapping: c.flapping, from: from, to: from + 6*time.Second}}
			cuts, err := findCutLinks([]*cluster.Node{n2}, outages)
			if err != nil {
				t.Fatal(err)
			}
			for _, pinned := range []string{"", "n2", "n3"} {
				loss := recorder.Loss{Client: "c", TTL: 4 * time.Second, At: from + 9*time.Second, Pinned: pinned}
				if got, want := isLossExcused(loss, append(outages, cuts...), 5), c.excused && pinned == "n2"; got != want {
					t.Errorf("client pinned to %q: excused is %v, want %v", pinned, got, want)
				}
			}
		})
	}
}
