package sdk

import (
	"testing"

	"github.com/conch-lock/conch/api"
)

// TestSettingsChangeIsNotResentAfterDisconnect checks that the client sends a change of the settings only once if the connection
// breaks. A late copy could undo a later change.
func TestSettingsChangeIsNotResentAfterDisconnect(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.setHook("n1:1", faultOnNth(1, fault{loseReply: true, kill: true}, func(r *api.Request) bool { return r.GetConfigure() != nil }))
		_, err := c.Configure(t.Context(), Settings{QuotaBytes: 64 << 20})
		wantError(t, "Configure", err, ErrUnknownOutcome)
		if got := f.requestCount("configure"); got != 1 {
			t.Errorf("the client sent the Configure request %d times, want once", got)
		}
	})
}
