package sdk_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

// leadScenario runs Lead for 100 s of virtual time.
type leadScenario struct {
	config  sdk.Config
	fault   func(*memcell.Node) // called after the client has connected; may be nil
	fn      func(context.Context, sdk.Token) error
	options []sdk.CampaignOption
}

// run returns the output of the default logger, and the reason of the first resignation.
func (s leadScenario) run(t *testing.T) (logged, reason string) {
	var out strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&out)
	bubble.Test(t, func(t *testing.T) {
		node, began := memcell.NewNode(t, time.Now()), time.Now()
		s.config.Endpoints, s.config.Dial = []string{"node:1"}, node.Dial
		s.config.Now = func() time.Duration { return time.Since(began) }
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
		defer cancel()
		client, err := sdk.Dial(ctx, s.config)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if s.fault != nil {
			s.fault(node)
		}
		func() {
			defer func() { _ = recover() }() // One scenario panics.
			_ = client.Lead(ctx, "mailer", s.fn, s.options...)
		}()
		if resignations := memcell.Asked[*api.ResignRequest](node); len(resignations) > 0 {
			reason = resignations[0].GetReason()
		}
	})
	return out.String(), reason
}

func workUntilStopped(ctx context.Context, _ sdk.Token) error {
	<-ctx.Done()
	return ctx.Err()
}

func failAtOnce(context.Context, sdk.Token) error { return errors.New("wrong password") }

func TestLeadLogsLastingProblemsAtLowRateByDefault(t *testing.T) {
	var isExpired atomic.Bool
	for want, s := range map[string]leadScenario{
		"wrong password": {fn: failAtOnce},
		"no permission": {fn: workUntilStopped, fault: func(n *memcell.Node) {
			memcell.Fail[*api.CampaignRequest](n, memcell.Reject(api.Code_PERMISSION_DENIED, "no permission"))
		}},
		"any other error": {fn: workUntilStopped, fault: func(n *memcell.Node) {
			memcell.Fail[*api.CampaignRequest](n, memcell.Reject(api.Code_NOT_ENABLED, "any other error"))
		}},
		"node:1":          {fn: workUntilStopped, fault: func(n *memcell.Node) { time.AfterFunc(time.Second, func() { n.Down(true) }) }},
		"cannot campaign": {fn: workUntilStopped, fault: func(n *memcell.Node) { n.FailAll(memcell.Reject(api.Code_NO_LEADER, "")) }},
		"no database": {fn: workUntilStopped, options: []sdk.CampaignOption{
			sdk.WithHealthCheck(sdk.HealthCheck{Check: func(context.Context) error { return errors.New("no database") }}),
		}},
		"the token has expired": {
			fn: workUntilStopped,
			config: sdk.Config{GetCredential: func() (string, error) {
				if isExpired.Load() {
					return "", errors.New("the token has expired")
				}
				return "", nil
			}},
			fault: func(n *memcell.Node) {
				isExpired.Store(true)
				n.Down(true)
				n.Down(false)
			},
		},
	} {
		logged, _ := s.run(t)
		if n := strings.Count(logged, "election=mailer"); n < 2 || n > 4 {
			t.Errorf("Lead logged %q, want 2 to 4 warnings with the election's name", logged)
		}
		if !strings.Contains(logged, want) {
			t.Errorf("Lead logged %q, want the cause %q", logged, want)
		}
	}
}

func TestLeadLeavesDefaultLoggerAloneIfHealthyOrGivenLogger(t *testing.T) {
	var own strings.Builder
	for name, s := range map[string]leadScenario{
		"healthy work": {fn: workUntilStopped},
		"a failover": {fn: workUntilStopped, fault: func(n *memcell.Node) { // It includes one check of the session.
			time.AfterFunc(19*time.Second, func() { n.Down(true) })
			time.AfterFunc(21*time.Second, func() { n.Down(false) })
		}},
		"zerolog": {fn: failAtOnce, config: sdk.Config{Logger: zerolog.Nop()}},
		"slog":    {fn: failAtOnce, config: sdk.Config{Slog: slog.New(slog.NewTextHandler(&own, nil))}},
	} {
		if logged, _ := s.run(t); logged != "" {
			t.Errorf("with %s, the default logger got %q, want nothing", name, logged)
		}
	}
	if !strings.Contains(own.String(), "level=WARN") {
		t.Errorf("the configured logger got %q, want a warning", own.String())
	}
}

func TestLeadTellsClusterOnlyOfFailures(t *testing.T) {
	const failed = "failed: the function returned an error"
	drains := []sdk.CampaignOption{sdk.WithLeaderHandler(&sdk.LeaderHandler{}), sdk.WithElectionDelay(time.Second)}
	for name, c := range map[string]struct {
		leadScenario
		want string
	}{
		"an error":              {leadScenario{fn: failAtOnce}, failed},
		"an error with a drain": {leadScenario{fn: failAtOnce, options: drains}, failed},
		"a panic":               {leadScenario{fn: func(context.Context, sdk.Token) error { panic(1) }}, "failed: the function panicked"},
		"a success":             {leadScenario{fn: func(context.Context, sdk.Token) error { return nil }}, ""},
		"ErrStop":               {leadScenario{fn: func(context.Context, sdk.Token) error { return sdk.ErrStop }}, ""},
		"a shutdown":            {leadScenario{fn: workUntilStopped}, ""},
	} {
		if _, got := c.run(t); got != c.want {
			t.Errorf("after %s, Lead resigned with the reason %q, want %q", name, got, c.want)
		}
	}
}

func TestLeadLogsErrorsOnlyWhileItsFunctionOutlastsLossAndLockDelay(t *testing.T) {
	for stopTime, want := range map[time.Duration]int{5 * time.Second: 0, 6 * time.Second: 1, 70 * time.Second: 3} {
		var hasWorked atomic.Bool
		check := sdk.HealthCheck{Check: func(context.Context) error {
			if hasWorked.Load() {
				return errors.New("no progress")
			}
			return nil
		}}
		work := func(ctx context.Context, _ sdk.Token) error {
			hasWorked.Store(true)
			<-ctx.Done()
			time.Sleep(stopTime)
			return nil
		}
		logged, _ := leadScenario{fn: work, options: []sdk.CampaignOption{sdk.WithHealthCheck(check)}}.run(t)
		if got := strings.Count(logged, "ERROR conch: the leader's function has not returned"); got != want {
			t.Errorf("a function that stops in %v caused %d errors, want %d; the log is %q", stopTime, got, want, logged)
		}
	}
}

// errorWithStack prints its origin only with %+v, as the errors of github.com/pkg/errors do.
type errorWithStack struct{ error }

func (e errorWithStack) Format(f fmt.State, _ rune) {
	fmt.Fprint(f, e.Error())
	if f.Flag('+') {
		fmt.Fprint(f, " at feed.go:12")
	}
}

func TestLeadLogsStackOfErrorThroughAnyLogger(t *testing.T) {
	var out strings.Builder
	fail := func(context.Context, sdk.Token) error { return errorWithStack{errors.New("no items")} }
	for name, config := range map[string]sdk.Config{
		"text":    {Slog: slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn}))},
		"JSON":    {Slog: slog.New(slog.NewJSONHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn}))},
		"zerolog": {Logger: zerolog.New(&out).Level(zerolog.WarnLevel)},
	} {
		out.Reset()
		leadScenario{fn: fail, config: config}.run(t)
		if !strings.Contains(out.String(), "no items at feed.go:12") {
			t.Errorf("the %s logger got %q, want the error with its origin", name, out.String())
		}
	}
}
