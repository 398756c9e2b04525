package run

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

// rejectFor makes the node reject requests of the type Q for the given time, as if it had no leader.
func rejectFor[Q interface {
	*api.CancelClaimRequest | *api.ReleaseRequest | *api.CloseSessionRequest
	proto.Message
}](c *memcell.Node, d time.Duration) {
	end := time.Now().Add(d)
	memcell.On(c, func(Q) memcell.Fault {
		if time.Now().Before(end) {
			return memcell.Reject(api.Code_NO_LEADER, "no leader")
		}
		return memcell.Fault{}
	})
}

// TestExitWaitsForCancellationOfTimedOutRequest covers a request that gets no response within --timeout. conch must wait for the
// request's cancellation, and name the lock if the cancellation is not confirmed.
func TestExitWaitsForCancellationOfTimedOutRequest(t *testing.T) {
	const warning = `"x" may stay held for up to 1h0m0s`
	for name, run := range map[string]func(*testing.T, *Program, Request) error{
		"lock": func(t *testing.T, a *Program, r Request) error {
			return Lock(t.Context(), a, r, Claim{Names: []string{"x"}})
		},
		"acquire": func(t *testing.T, a *Program, r Request) error {
			return Acquire(t.Context(), a, r, Claim{Names: []string{"x"}})
		},
		"elect": func(t *testing.T, a *Program, r Request) error {
			return Elect(t.Context(), a, r, Candidacy{Name: "x", Once: true})
		},
		"once": func(t *testing.T, a *Program, r Request) error { return Once(t.Context(), a, r, Job{Name: "x"}) },
	} {
		for outage, confirmed := range map[time.Duration]bool{8 * time.Second: true, time.Hour: false} {
			t.Run(name+"/"+outage.String(), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					c := memcell.NewNode(t, time.Now())
					memcell.Fail[*api.AcquireRequest](c, memcell.Fault{Lose: true})
					memcell.Fail[*api.CampaignRequest](c, memcell.Fault{Lose: true})
					rejectFor[*api.CancelClaimRequest](c, outage)
					rejectFor[*api.CloseSessionRequest](c, outage)
					a := newTestProgram(c, func(string) {})
					a.PrintHeld = func(string, string) {}
					err := run(t, a, Request{Description: "lock x", Try: true, TTL: time.Minute, AtLeast: time.Hour})
					if err == nil {
						t.Fatal("the request succeeded without a response, want an error")
					}
					want := 1
					if confirmed {
						want = 0
					}
					if got := strings.Count(err.Error(), warning); got != want {
						t.Errorf("the error %q has the warning %q %d times, want %d", err, warning, got, want)
					}
					if confirmed && len(c.Sessions()) > 0 {
						t.Errorf("the sessions %v are still open after the outage, want none", c.Sessions())
					}
				})
			})
		}
	}
}

func TestUnconfirmedReleaseIsReportedOnceEvenInQuietMode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var lines []string
		c, p := newTestWaiter(t, &Request{Description: "lock x"}, func(line string) { lines = append(lines, line) })
		p.program.Quiet, p.program.Timeout = true, time.Second
		rejectFor[*api.ReleaseRequest](c, time.Hour)
		l := &lockRun{p, &Claim{Names: []string{"x"}}}
		h, err := l.acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		l.unlock(h)
		err = p.closeAndReport(nil)
		if err != nil {
			t.Errorf("closeAndReport failed: %v", err)
		}
		if len(lines) != 1 || !strings.Contains(lines[0], "did not confirm the release") {
			t.Errorf("the messages are %q, want 1 with \"did not confirm the release\"", lines)
		}
	})
}

// TestLeaderWarnsOnExitIfResignationIsUnconfirmed covers a leader behind a load balancer, which resigns by ending its session.
// conch must not assume that ending the session has succeeded.
func TestLeaderWarnsOnExitIfResignationIsUnconfirmed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var lines []string
		c, p := newTestWaiter(t, &Request{Description: "election x"}, func(line string) { lines = append(lines, line) })
		p.program.Timeout = time.Second
		memcell.Fail[*api.CloseSessionRequest](c, memcell.Fault{Lose: true})
		l, err := p.session.Campaign(t.Context(), "x", nil, sdk.WithLeaderHandler(&sdk.LeaderHandler{}), sdk.WithElectionDelay(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		p.release(l, l.Resign)
		err = p.closeAndReport(nil)
		if err != nil {
			t.Errorf("closeAndReport failed: %v", err)
		}
		if len(lines) != 1 || !strings.Contains(lines[0], `"x" may stay held for up to`) {
			t.Errorf("the messages are %q, want 1 warning that x may stay held", lines)
		}
	})
}

func TestAcquireReleasesLockIfHandleRenewalGetsNoResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := memcell.NewNode(t, time.Now())
		memcell.Fail[*api.RenewHandleRequest](c, memcell.Fault{Lose: true})
		r := Request{Description: "lock x", TTL: time.Hour, AtLeast: time.Hour}
		err := Acquire(t.Context(), newTestProgram(c, func(string) {}), r, Claim{Names: []string{"x"}})
		if exitCodeOf(err) != ExitNoCluster {
			t.Fatalf("Acquire returned %v with exit code %d, want %d", err, exitCodeOf(err), ExitNoCluster)
		}
		if !strings.Contains(err.Error(), "released again") {
			t.Errorf("Acquire returned %v, want \"released again\" in the error", err)
		}
		if c.Claim("x").Token == 0 {
			t.Errorf("another client cannot acquire the lock, want it released: %v", c.Lock("x"))
		}
	})
}

func TestLockIsFreedDespiteMinimumHoldTimeIfPrintingResultFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := memcell.NewNode(t, time.Now())
		a := newTestProgram(c, func(string) {})
		reader, writer := io.Pipe()
		reader.Close()
		a.Results = report.New(writer, false)
		err := Lock(t.Context(), a, Request{TTL: time.Minute, AtLeast: time.Hour}, Claim{Names: []string{"x"}})
		if !errors.Is(err, io.ErrClosedPipe) || c.Claim("x").Token == 0 {
			t.Errorf("Lock returned %v and the lock is %v, want ErrClosedPipe and a lock that another client can acquire", err, c.Lock("x"))
		}
	})
}

func TestOnceWarnsThatRunMayCountIfStartRecordIsUnconfirmed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var said string
		c := memcell.NewNode(t, time.Now())
		memcell.Fail[*api.TxnRequest](c, memcell.Fault{Lose: true})
		a := newTestProgram(c, func(line string) { said += line })
		r := Request{Cmd: []string{"true"}, TTL: 10 * time.Second}
		err := Once(t.Context(), a, r, Job{Name: "x", Schedule: once.Schedule{Every: time.Hour, Zone: time.UTC}})
		if err == nil || !strings.Contains(said, "true was not started, but the cluster may count this period's run of x as started") {
			t.Errorf("Once returned %v and printed %q, want an error and a warning that the run may count as started", err, said)
		}
	})
}
