package cell

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/conch-lock/conch/sessions"
)

// TestClockJumpEndsNoSessionEarly checks that one long jump of the leader's clock, among any pauses, never makes the counted time
// reach the shortest TTL before the true time does.
func TestClockJumpEndsNoSessionEarly(t *testing.T) {
	const ttl = time.Duration(sessions.MinTTL) * time.Microsecond
	gaps := []time.Duration{time.Millisecond, 50 * time.Millisecond, maxTurnGap, maxTurnGap + 1, 2 * maxTurnGap, time.Second}
	random := rand.New(rand.NewPCG(1, 2))
	var worst time.Duration
	for range 200_000 {
		var timer entryTimer
		var clock, passed time.Duration
		timer.countElapsed(clock)
		for range random.IntN(8) {
			clock += gaps[random.IntN(len(gaps))]
			timer.countElapsed(clock)
		}
		timer.nextHeader(clock) // This entry renews the session.
		timer.onEntryApplied()
		for turn, jumpTurn := 0, random.IntN(12); timer.elapsed < ttl; turn++ {
			gap := gaps[random.IntN(len(gaps))]
			if turn == jumpTurn {
				clock, gap = clock+time.Second, 0
			}
			clock, passed = clock+gap, passed+gap
			timer.countElapsed(clock)
		}
		worst = max(worst, ttl-passed)
	}
	if worst > 0 {
		t.Errorf("a session with a TTL of %v expired %v early, want it never early", ttl, worst)
	}
}
