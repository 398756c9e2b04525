package sdk

import (
	"testing"

	"github.com/conch-lock/conch/api"
)

func TestForceBreakFailsAndKeepsLockOnOlderNode(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		a, b := mustLock(t, s, "a"), mustLock(t, s, "b")
		wantError(t, "ForceBreakLock on a current node", c.ForceBreakLock(t.Context(), "a", a.Token(), "gone"), nil)
		<-a.Done()
		setHookOnAllNodes(f, func(r *api.Request) fault {
			if q := r.GetBreakLock(); q != nil {
				q.ForceToken = 0
			}
			return fault{}
		})
		wantError(t, "ForceBreakLock on an older node", c.ForceBreakLock(t.Context(), "b", b.Token(), "gone"), ErrNotEnabled)
		if holders, _ := f.queueSizes("b"); holders != 1 {
			t.Errorf("the lock has %d holders after ForceBreakLock on an older node, want 1", holders)
		}
	})
}
