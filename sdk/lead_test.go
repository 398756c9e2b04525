package sdk

import (
	"context"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
)

func TestIsLeaderIsTrueOnlyDuringTermOfLead(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		first := mustLead(t, mustOpenSession(t, c), "e", "")
		time.AfterFunc(time.Second, func() {
			wantEqual(t, "IsLeader while Lead waits", c.IsLeader("e"), false)
			wantError(t, "Resign", first.Resign(t.Context()), nil)
		})
		terms := 0
		err := c.Lead(t.Context(), "e", func(ctx context.Context, token Token) error {
			wantEqual(t, "IsLeader during a term", c.IsLeader("e"), true)
			wantEqual(t, "IsLeader of another election", c.IsLeader("other"), false)
			terms++
			if terms == 1 {
				wantError(t, "ResignElection", operatorOf(c).ResignElection(ctx, "e", token, "test"), nil)
				<-ctx.Done()
				wantLoss(t, "the first term", context.Cause(ctx), ErrBroken)
				wantEqual(t, "IsLeader while a deposed leader stops", c.IsLeader("e"), false)
			}
			return nil
		})
		wantError(t, "Lead", err, nil)
		wantEqual(t, "the number of terms", terms, 2)
		wantEqual(t, "IsLeader after Lead", c.IsLeader("e"), false)
	})
}

func TestIsLeaderIsFalseAtOnceAfterPauseOfProcess(t *testing.T) {
	var paused atomic.Int64
	withClock := func(cfg *Config) {
		now := cfg.Now
		cfg.Now = func() time.Duration { return now() + time.Duration(paused.Load()) }
	}
	withFakeCell(t, withClock, func(t *testing.T, f *fakeCell, c *Client) {
		err := c.Lead(t.Context(), "e", func(context.Context, Token) error {
			synctest.Wait()
			paused.Store(int64(DefaultTTL))
			wantEqual(t, "IsLeader before any timer has run", c.IsLeader("e"), false)
			return ErrStop
		})
		wantError(t, "Lead", err, ErrStop)
	})
}

// leadAfterStandby runs Lead for one term, which begins when a leader on the host db1 has resigned.
func leadAfterStandby(t *testing.T, c *Client) {
	first := mustLead(t, mustOpenSession(t, c), "e", "", WithLabels(map[string]string{"host": "db1"}))
	time.AfterFunc(time.Minute, func() { wantError(t, "Resign", first.Resign(t.Context()), nil) })
	wantError(t, "Lead", c.Lead(t.Context(), "e", func(context.Context, Token) error { return nil }), nil)
}

func TestLeadLogsEachStateOnce(t *testing.T) {
	var log strings.Builder
	withLogger := func(cfg *Config) { cfg.Slog = slog.New(slog.NewTextHandler(&log, nil)) }
	withFakeCell(t, withLogger, func(t *testing.T, _ *fakeCell, c *Client) { leadAfterStandby(t, c) })
	got := regexp.MustCompile(`level=\w+ msg=.* election=e( leader=.*)?`).FindAllString(log.String(), -1)
	want := []string{
		"level=INFO msg=campaigning election=e",
		"level=INFO msg=standby election=e leader=db1",
		"level=INFO msg=elected election=e",
		`level=INFO msg="no longer the leader" election=e`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("Lead logged %q, want %q", got, want)
	}
}

func TestLeadWithoutLoggerDoesNotAskWhoLeads(t *testing.T) {
	withFakeCell(t, func(cfg *Config) { cfg.Slog, cfg.Logger = nil, Config{}.Logger }, func(t *testing.T, f *fakeCell, c *Client) {
		f.setHook("n1:1", func(r *api.Request) fault {
			if r.GetShowElection() != nil {
				t.Error("Lead sent ShowElection, want no request for a log that is discarded")
			}
			return fault{}
		})
		leadAfterStandby(t, c)
	})
}
