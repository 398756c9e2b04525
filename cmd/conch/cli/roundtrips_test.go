package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

// After connecting, a command waits for one round trip to get its lock, and for one to release it. Each takes a second of
// virtual time here. A request that is not safe to abandon waits for its session first. conch lock waits for the response to
// its hello too, because it then checks for elections while it requests the lock.
func TestLockAndElectTakeFewRoundTrips(t *testing.T) {
	for args, want := range map[string]time.Duration{
		"lock x":       3,
		"lock x --try": 3,
		"lock x --wait 1m --and y --lock-delay 1m --at-most 1h --label a=b": 3,
		"lock x --permits 1 --capacity 2":                                   3,
		"elect x":                                                           2,
		"elect x --try --priority 3":                                        2,
		"lock x --ttl 1h":                                                   4,
		"lock x --at-least 1m":                                              4,
		"elect x --priority 3 --preempt":                                    3,
	} {
		t.Run(args, func(t *testing.T) {
			clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
				memcell.Fail[*api.Hello](c, memcell.Fault{Delay: time.Second - 1})
				c.FailAll(memcell.Fault{Delay: time.Second})
				began := time.Now()
				got := execute(c, strings.Fields(args+" -- true")...)
				if trips := time.Since(began).Round(time.Second) / time.Second; got.code != 0 || trips != want {
					t.Errorf("conch %s: got exit code %d after %d round trips, want exit code 0 after %d; stderr: %s",
						args, got.code, trips, want, got.err)
				}
				synctest.Wait()
				if n := len(memcell.Asked[*api.CloseSessionRequest](c)); n != 1 {
					t.Errorf("conch %s sent %d requests to close the session, want 1", args, n)
				}
				time.Sleep(time.Second) // Wait for the delayed close.
			})
		})
	}
}
