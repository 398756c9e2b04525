package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

type historyJSON struct {
	Tenures []struct {
		FromTime time.Time `json:"from_time"`
		Ended    string
	}
}

// TestAtMostFlagStopsCommandAtMaximumHoldTime checks that the command is stopped after the duration of --at-most, and that the next
// holder then starts.
func TestAtMostFlagStopsCommandAtMaximumHoldTime(t *testing.T) {
	c := startCluster(t)
	for _, command := range []string{"lock", "elect"} {
		args := []string{command, "hangs", "--at-most", "300ms", "--kill-after", "100ms"}
		if command == "elect" {
			args = append(args, "--once")
		}
		var got commandResult
		waitUntil(t, "the command starts within the maximum hold time", func() bool {
			got = c.runCommand(append(args, "--", "sleep", "1000")...)
			// If the grant arrives too late, conch starts nothing, and its message ends with the reason.
			return !strings.HasSuffix(got.err, "the maximum hold time has passed\n")
		})
		if got.code != 70 || !strings.Contains(got.err, "hangs: the maximum hold time has passed; ") {
			t.Errorf("%s --at-most: got %v, want exit code 70 and %q in stderr", command, got, "hangs: the maximum hold time has passed; ")
		}
		c.mustRun(command, "hangs", "--", "true")
	}
}

// TestAtLeastFlagKeepsLockHeldAfterCommandExits checks that nobody else acquires the lock for the duration of --at-least, however soon
// the command exits.
func TestAtLeastFlagKeepsLockHeldAfterCommandExits(t *testing.T) {
	tier.Require(t, tier.CI, "starts dozens of processes")
	const least = 1500 * time.Millisecond
	const shown = least - 50*time.Millisecond // The history uses wall-clock time, which the nodes adjust.
	c := startCluster(t)
	for _, tt := range []struct{ command, history string }{{"lock", "locks"}, {"elect", "elections"}} {
		t.Run(tt.command, func(t *testing.T) {
			began := time.Now()
			c.mustRun(tt.command, "short", "--at-least", "1h", "--", "true")
			if took := time.Since(began); took > waitTimeout {
				t.Errorf("with --at-least 1h, conch took %v to exit, want at most %v", took, waitTimeout)
			}
			if got := c.runCommand(tt.command, "short", "--try", "-E", "9", "--", "true"); got.code != 9 {
				t.Errorf("--try within the minimum hold time: got %v, want exit code 9", got)
			}

			c.mustRun(tt.command, "next", "--at-least", least.String(), "--", "sleep", "0.5")
			c.mustRun(tt.command, "next", "--", "true")
			var h historyJSON
			c.mustRunJSON(&h, tt.history, "history", "next")
			n := len(h.Tenures)
			if n != 2 {
				t.Fatalf("the history has %d entries, want 2: %+v", n, h)
			}
			if h.Tenures[0].Ended != "released" {
				t.Errorf("the first history entry ended as %q, want released", h.Tenures[0].Ended)
			}
			if h.Tenures[1].FromTime.Sub(h.Tenures[0].FromTime) < shown {
				t.Errorf("the history entries are %+v, want the second to begin at least %v after the first", h.Tenures, shown)
			}
		})

		t.Run(tt.command+" with others in line", func(t *testing.T) {
			first := c.startHolder(tt.command, "line", "--at-least", least.String())
			first.waitForCommand()
			second := c.startHolder(tt.command, "line")
			waitUntil(t, "the second client is in the queue", func() bool {
				var at struct{ Waiters, Candidates []any }
				c.mustRunJSON(&at, tt.history, "show", "line")
				return len(at.Waiters)+len(at.Candidates) == 1
			})
			for _, h := range []*holderProcess{first, second} {
				if err := os.WriteFile(filepath.Join(h.dir, "end"), nil, 0o600); err != nil {
					t.Fatal(err)
				}
				if got := h.waitForExit(); got.code != 0 {
					t.Errorf("a holder whose command ended: got %v, want exit code 0", got)
				}
			}
			var h historyJSON
			c.mustRunJSON(&h, tt.history, "history", "line")
			if n := len(h.Tenures); n < 2 || h.Tenures[n-1].FromTime.Sub(h.Tenures[0].FromTime) < shown {
				t.Errorf("the history entries are %+v, want 2 or more, the last beginning at least %v after the first", h.Tenures, shown)
			}
		})
	}
}
