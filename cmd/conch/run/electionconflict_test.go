package run

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/bubble"
)

// TestLeaderThatIsElectedAfterTheStartFailsLockAndWarnsJob checks a leader that the check at the start of conch lock cannot see.
func TestLeaderThatIsElectedAfterTheStartFailsLockAndWarnsJob(t *testing.T) {
	for _, isLockCommand := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			var said string
			c, p := newTestWaiter(t, &Request{Description: "lock x"}, func(line string) { said += line })
			l := &lockRun{p, &Claim{Names: []string{"x"}}}
			if isLockCommand {
				p.precondition = l.checkElections
			}
			holder := c.Claim("x")
			time.AfterFunc(time.Second, func() {
				c.Campaign(&api.CampaignRequest{Name: "x"})
				c.End(holder.Session)
			})
			_, err := l.acquire(t.Context())
			if fails := errors.As(err, new(ElectionConflictError)); fails != isLockCommand {
				t.Errorf("acquire returned %v, want a conflict only for conch lock (%t)", err, isLockCommand)
			}
			if warns := strings.Contains(said, "has a leader"); warns == isLockCommand {
				t.Errorf("the messages are %q, want a warning only for a job (%t)", said, !isLockCommand)
			}
		})
	}
}
