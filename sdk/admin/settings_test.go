package admin

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
)

// TestSettingsChangeIsNotResentAfterDisconnect checks that only a read of the settings may be sent twice. A late copy of a change
// could undo a later change.
func TestSettingsChangeIsNotResentAfterDisconnect(t *testing.T) {
	for change, want := range map[SettingsChange]bool{{}: true, {QuotaBytes: 64 << 20}: false} {
		var policies []bool
		c := &Client{conn: conn{Do: func(_ context.Context, _, _ string, _ *api.Request, isIdempotent bool) (*api.Response, error) {
			policies = append(policies, isIdempotent)
			return nil, sdk.ErrUnknownOutcome
		}}}
		if _, err := c.ChangeSettings(t.Context(), change); !errors.Is(err, sdk.ErrUnknownOutcome) {
			t.Errorf("ChangeSettings(%+v) returned %v, want ErrUnknownOutcome", change, err)
		}
		if !slices.Equal(policies, []bool{want}) {
			t.Errorf("ChangeSettings(%+v) sent requests with isIdempotent %v, want one with %t", change, policies, want)
		}
	}
}
