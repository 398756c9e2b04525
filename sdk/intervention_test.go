package sdk

import "testing"

func TestForceBreakEndsLock(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		l := mustLock(t, mustOpenSession(t, c), "a")
		wantError(t, "ForceBreakLock", c.ForceBreakLock(t.Context(), "a", l.Token(), "gone"), nil)
		<-l.Done()
		wantQueue(t, f, "a", 0, 0)
	})
}
