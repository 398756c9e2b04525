package sdk

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestLockBesideAnotherProcessesLeaderFails(t *testing.T) {
	var logged strings.Builder
	withLogger := func(cfg *Config) { cfg.Slog = slog.New(slog.NewTextHandler(&logged, nil)) }
	withFakeCell(t, withLogger, func(t *testing.T, f *fakeCell, c *Client) {
		wantError(t, "Do without a leader", c.Do(t.Context(), "job", doNothing), nil)
		defer occupy(t, f, "Lead").client.Close()
		for _, opts := range [][]LockOption{nil, {WithWait(0)}, {KeepFor(time.Minute)}, {And("a")}} {
			wantError(t, "Do beside a leader", c.Do(t.Context(), "job", doNothing, opts...), ErrInvalid)
			holders, _ := f.queueSizes("job")
			wantEqual(t, "holders after the failed call", holders, 0)
		}
		wantError(t, "Do with BesideLeader", c.Do(t.Context(), "job", doNothing, BesideLeader()), nil)
	})
	wantEqual(t, "warnings", strings.Count(logged.String(), "has a leader"), 1)
}

func TestLeaderAndItsChildrenMayLockTheElectionsName(t *testing.T) {
	for _, variable := range []string{"CONCH_TOKEN", "CONCH_UNDER"} {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			other := newSuccessor(t, f).client
			defer other.Close()
			wantError(t, "Lead", c.Lead(t.Context(), "job", func(ctx context.Context, token Token) error {
				wantError(t, "Do of the leader's client", c.Do(t.Context(), "job", doNothing), nil)
				wantError(t, "Do with the leader's context", other.Do(ctx, "job", doNothing), nil)
				wantError(t, "Do with Under", other.Do(t.Context(), "job", doNothing, Under(token)), nil)
				wantError(t, "Do of a stranger", other.Do(t.Context(), "job", doNothing), ErrInvalid)
				t.Setenv(variable, map[string]string{"CONCH_UNDER": "1 0a0b0c0d "}[variable]+token.String())
				wantError(t, "Do with "+variable, other.Do(t.Context(), "job", doNothing), nil)
				return nil
			}), nil)
		})
	}
}

func TestCandidateBesideLockOnlyWarns(t *testing.T) {
	var logged strings.Builder
	withLogger := func(cfg *Config) { cfg.Slog = slog.New(slog.NewTextHandler(&logged, nil)) }
	withFakeCell(t, withLogger, func(t *testing.T, f *fakeCell, c *Client) {
		defer occupy(t, f, "Do").client.Close()
		wantError(t, "Lead", c.Lead(t.Context(), "job", doNothing), nil)
	})
	wantEqual(t, "warnings", strings.Count(logged.String(), "a lock of the election's name is held"), 1)
}
