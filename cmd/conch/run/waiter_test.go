package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

// waitResult is the outcome of a "conch lock x" that waited in virtual time.
type waitResult struct {
	err   error
	took  time.Duration
	lines []string // the lines on standard error, each with a timestamp
}

func (w waitResult) String() string {
	return fmt.Sprintf("exit code %d after %v, error %v, messages %q", exitCodeOf(w.err), w.took, w.err, w.lines)
}

const exitNotAcquired = 75

// waitSetup holds the cell and the arguments of a "conch lock x" that has not started yet.
type waitSetup struct {
	c *memcell.Node
	a *Program
	Request
	Claim
}

// runWait calls prepare and then runs "conch lock x". The sessions that prepare opened end after the duration free.
func runWait(t *testing.T, free time.Duration, prepare func(*waitSetup)) (w waitResult) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		s := &waitSetup{
			c:           memcell.NewNode(t, began),
			Description: "lock x", TTL: 10 * time.Second, ConflictExitCode: exitNotAcquired,
			Names: []string{"x"},
		}
		s.a = newTestProgram(s.c, func(line string) {
			w.lines = append(w.lines, fmt.Sprintf("%v %s", time.Since(began).Round(time.Second), line))
		})
		prepare(s)
		s.HasWait = s.Wait > 0
		others := s.c.Sessions()
		defer time.AfterFunc(free, func() { s.c.End(others...) }).Stop()
		p := &waiter{program: s.a, request: &s.Request}
		_, w.err = (&lockRun{p, &s.Claim}).acquire(t.Context())
		w.took = time.Since(began)
		p.close()
	})
	return w
}

// describeHolder returns the text with which messages name a holder that has held the lock from the start.
func describeHolder(holder memcell.Claim) string {
	return fmt.Sprintf("by session %d since 00:00:00, token %d", holder.Session, holder.Token)
}

// scheduleOutage makes the cell unreachable for the duration length, starting after the duration from.
func scheduleOutage(c *memcell.Node, from, length time.Duration) {
	time.AfterFunc(from, func() { c.Down(true) })
	time.AfterFunc(from+length, func() { c.Down(false) })
}

// TestLockWaitContinuesThroughClusterOutageUntilWaitLimit checks that a lock request keeps waiting through an outage, for as long as
// --wait allows.
func TestLockWaitContinuesThroughClusterOutageUntilWaitLimit(t *testing.T) {
	const from, length = 61 * time.Second, 8 * time.Minute // The last keep-alive before the outage is sent at 60 s.
	var holder memcell.Claim
	var back time.Duration // when the request was queued again
	w := runWait(t, 10*time.Minute, func(s *waitSetup) {
		began := time.Now()
		holder = s.c.Claim("x")
		scheduleOutage(s.c, from, length)
		time.AfterFunc(from+time.Minute, func() { s.c.Claim("x") })
		memcell.On(s.c, func(*api.AcquireRequest) memcell.Fault {
			back = time.Since(began)
			return memcell.Fault{}
		})
		time.AfterFunc(11*time.Minute, func() { // This breaks the lock of the client that queued during the outage.
			s.c.Ask(&api.BreakLockRequest{Name: "x", ForceToken: s.c.Lock("x").GetToken(), Reason: "a test"})
		})
	})
	if w.err != nil || w.took != 11*time.Minute {
		t.Fatalf("conch lock without --wait ended with %v; want the lock after 11m and no error", w)
	}
	if back < from+length || back > from+length+5*time.Second {
		t.Fatalf("the request was queued again after %v, want %v or up to 5s later", back, from+length)
	}
	if len(w.lines) != 3 {
		t.Fatalf("conch lock printed the messages %q, want 3 messages", w.lines)
	}
	lost := w.lines[1]
	if !strings.HasPrefix(lost, "1m9s conch: lock x: lost the queue position: ") {
		t.Errorf("the second message is %q, want it to report the lost queue position at 1m9s", lost)
	}
	if !strings.Contains(lost, "no response from the cluster") {
		t.Errorf("the second message is %q, want the cause \"no response from the cluster\" in it", lost)
	}
	if !strings.HasSuffix(lost, "; rejoining the queue") {
		t.Errorf("the second message is %q, want it to end with \"; rejoining the queue\"", lost)
	}
	want := fmt.Sprintf("%v conch: waiting, 2nd in line: x is held %s", (back + 5*time.Second).Round(time.Second), describeHolder(holder))
	if w.lines[2] != want {
		t.Errorf("the third message is %q, want the new queue position: %q", w.lines[2], want)
	}
	for _, most := range []time.Duration{10 * time.Second, 5 * time.Minute} {
		w := runWait(t, time.Hour, func(s *waitSetup) {
			s.c.Claim("x")
			s.Wait = most
			scheduleOutage(s.c, 5*time.Second, time.Hour)
		})
		if exitCodeOf(w.err) != ExitNoCluster {
			t.Fatalf("conch lock --wait %v ended with %v; want exit code %d", most, w, ExitNoCluster)
		}
		if w.took < most || w.took > most+2*waitTimeoutSlack {
			t.Errorf("with --wait %v: the wait took %v, want %v to %v", most, w.took, most, most+2*waitTimeoutSlack)
		}
		if !strings.Contains(w.err.Error(), "expired while the cluster was unreachable") {
			t.Errorf("with --wait %v: the error is %q, want \"expired while the cluster was unreachable\" in it", most, w.err)
		}
	}
	w = runWait(t, 3*time.Minute, func(s *waitSetup) {
		s.c.Claim("x")
		s.Wait = 10 * time.Minute
		scheduleOutage(s.c, from, time.Minute)
	})
	if w.err != nil || w.took != 3*time.Minute {
		t.Errorf("with an outage shorter than --wait, conch lock ended with %v; want the lock after 3m and no error", w)
	}
}

// The cluster's clock stands still in an outage, so its own timeout comes too late after one.
func TestTimeoutInWorkingClusterIsNoOutage(t *testing.T) {
	w := runWait(t, time.Hour, func(s *waitSetup) {
		s.c.Claim("x")
		s.c.Freeze()
		s.Wait = time.Minute
		scheduleOutage(s.c, 5*time.Second, 3*time.Second)
	})
	if exitCodeOf(w.err) != exitNotAcquired || IsOutage(w.err) {
		t.Errorf("conch lock --wait 1m ended with %v; want exit code %d, and no outage", w, exitNotAcquired)
	}
}

func findNoBlocker(context.Context, *sdk.Client, *sdk.Session) (blocker, error) {
	return blocker{}, nil
}

// TestRequeuedRequestWaitsOnlyForRemainingWaitTime checks that a request that is queued again waits only for the remainder of --wait.
func TestRequeuedRequestWaitsOnlyForRemainingWaitTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, p := newTestWaiter(t, &Request{Wait: time.Minute, HasWait: true}, func(string) {})
		var waits []time.Duration
		_, err := acquireWithRetry(t.Context(), p, func(_ context.Context, _ *sdk.Session, wait time.Duration) (int, error) {
			waits = append(waits, wait)
			time.Sleep(25 * time.Second)
			return 0, sdk.ErrSessionExpired
		}, findNoBlocker)
		if code := exitCodeOf(err); code != ExitNoCluster {
			t.Errorf("acquireWithRetry returned %v with exit code %d, want %d", err, code, ExitNoCluster)
		}
		want := []time.Duration{time.Minute, 35*time.Second - minRetryBackoff, 10*time.Second - 3*minRetryBackoff}
		if !slices.Equal(waits, want) {
			t.Errorf("the attempts had the wait limits %v, want %v", waits, want)
		}
	})
}

// The first contact must come within --timeout, whatever --wait says.
func TestOpeningFirstSessionIsLimitedByTimeoutNotWaitFlag(t *testing.T) {
	for _, most := range []time.Duration{0, time.Hour} {
		w := runWait(t, time.Hour, func(s *waitSetup) {
			memcell.Fail[*api.OpenSessionRequest](s.c, memcell.Fault{Lose: true})
			s.Wait = most
		})
		if !errors.Is(w.err, context.DeadlineExceeded) || w.took != 5*time.Second {
			t.Errorf("conch lock --wait %v ended with %v; want DeadlineExceeded after 5s", most, w)
		}
	}
}

// TestLongLockWaitPrintsHolderSoonAndThenInfrequently checks that a long wait soon prints who holds the lock, and then repeats the message
// at growing intervals.
func TestLongLockWaitPrintsHolderSoonAndThenInfrequently(t *testing.T) {
	var holder memcell.Claim
	forHours := func(terminal, quiet bool) waitResult {
		return runWait(t, 3*time.Hour, func(s *waitSetup) {
			holder, s.a.Terminal, s.a.Quiet = s.c.Claim("x"), terminal, quiet
			s.c.Freeze()
			s.a.Connect = func(ctx context.Context) (*sdk.Client, error) {
				cfg := clientConfig(s.c)
				cfg.Now = func() time.Duration { return time.Second } // no keep-alives or pings, which would only cost time
				return sdk.Dial(ctx, cfg)
			}
		})
	}
	for terminal, after := range map[bool]string{false: "5s", true: "1s"} {
		w := forHours(terminal, false)
		first := after + " conch: waiting, 1st in line: x is held " + describeHolder(holder)
		if w.err != nil {
			t.Errorf("with terminal = %t: the wait failed: %v", terminal, w.err)
		}
		if len(w.lines) != 6 {
			t.Fatalf("with terminal = %t, conch lock printed the messages %q, want 6 messages", terminal, w.lines)
		}
		if w.lines[0] != first {
			t.Errorf("with terminal = %t: the first message is %q, want %q", terminal, w.lines[0], first)
		}
		if !strings.HasPrefix(w.lines[1], "10m") {
			t.Errorf("with terminal = %t: the second message is %q, want it after 10m", terminal, w.lines[1])
		}
	}
	if w := forHours(true, true); w.err != nil || len(w.lines) > 0 {
		t.Errorf("conch lock --quiet ended with %v; want no error and no messages", w)
	}
}

// TestWaitMessageSaysWhatBlocksTheLockRequest checks that the waiting message names whatever blocks the request.
func TestWaitMessageSaysWhatBlocksTheLockRequest(t *testing.T) {
	under := func(s *waitSetup, outer memcell.Claim) (says string) {
		s.a.Getenv = lookupEnvIn(map[string]string{"CONCH_SESSION": fmt.Sprint(outer.Session), "CONCH_LOCK": "x"})
		return "deadlock: x is held " + describeHolder(outer) + ", and this command already runs under that lock"
	}
	claim := func(s *waitSetup, mode api.Mode, permits, capacity uint32) memcell.Claim {
		return s.c.Acquire(&api.AcquireRequest{Items: []*api.ClaimItem{{Name: "x", Mode: mode, Permits: permits, Capacity: capacity}}})
	}
	for name, prepare := range map[string]func(*waitSetup) (says string){
		"a delay": func(s *waitSetup) string {
			last := s.c.Acquire(&api.AcquireRequest{Items: []*api.ClaimItem{{Name: "x"}}, LockDelayMs: 30_000})
			s.c.Claim("x")
			s.c.End(last.Session)
			return "waiting, 2nd in line: x waits for its former holder: session 1 is stopping (token 1), " +
				"and its place passes on when it confirms its stop, or in 25s (last heard 4s ago)"
		},
		"a minimum hold time": func(s *waitSetup) string {
			last := s.c.Acquire(&api.AcquireRequest{Items: []*api.ClaimItem{{Name: "x"}}, AtLeastMs: 30_000})
			s.c.Claim("x")
			s.c.End(last.Session)
			return "waiting, 2nd in line: x is in its lock delay, and becomes available in 25s"
		},
		"another one of several locks": func(s *waitSetup) string {
			holder := s.c.Claim("y")
			s.c.Claim("y")
			s.Names = []string{"x", "y"}
			return "waiting, 2nd in line: y is held " + describeHolder(holder)
		},
		"the cluster": func(s *waitSetup) string {
			s.c.Claim("x")
			memcell.Fail[*api.ShowLockRequest](s.c, memcell.Reject(api.Code_INTERNAL, "out of order"))
			return "lock x: waiting for the cluster: no response"
		},
		"an outer command": func(s *waitSetup) string { return under(s, s.c.Claim("x")) },
		"an outer command, with --quiet": func(s *waitSetup) string {
			s.a.Quiet = true
			return under(s, s.c.Claim("x"))
		},
		"the outermost command": func(s *waitSetup) string {
			claim(s, api.Mode_SHARED, 0, 0)
			outermost := claim(s, api.Mode_SHARED, 0, 0)
			says := under(s, outermost)
			s.a.Getenv = lookupEnvIn(map[string]string{"CONCH_SESSION": "77", OuterVariable: fmt.Sprint(outermost.Session, 76)})
			return says
		},
		"all permits of an outer command": func(s *waitSetup) string {
			s.Permits, s.Capacity = 2, 3
			return under(s, claim(s, api.Mode_PERMITS, 2, 3))
		},
		"a long line": func(s *waitSetup) string {
			holder := s.c.Claim("x")
			s.c.Claim("x")
			shown := s.c.Lock("x")
			shown.WaiterCount = 5000
			s.c.Set(&api.ShowLockResponse{Lock: shown})
			return "waiting in a long queue: x is held " + describeHolder(holder)
		},
		"permits of others": func(s *waitSetup) string {
			s.Permits, s.Capacity = 2, 3
			outer := claim(s, api.Mode_PERMITS, 1, 3)
			claim(s, api.Mode_PERMITS, 2, 3)
			under(s, outer)
			return "waiting, 1st in line: x is held " + describeHolder(outer)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var says string
			w := runWait(t, 6*time.Second, func(s *waitSetup) { says = prepare(s) })
			if w.err != nil {
				t.Errorf("the wait failed: %v", w.err)
			}
			if len(w.lines) != 1 || w.lines[0] != "5s conch: "+says {
				t.Errorf("the messages are %q, want only %q", w.lines, "5s conch: "+says)
			}
		})
	}
}

// TestFirstWaitMessageComesFiveSecondsAfterRequestIsQueued checks that the delay before the first waiting message counts from when the
// request is queued.
func TestFirstWaitMessageComesFiveSecondsAfterRequestIsQueued(t *testing.T) {
	var holder memcell.Claim
	w := runWait(t, time.Minute, func(s *waitSetup) {
		holder, s.a.Timeout = s.c.Claim("x"), 10*time.Second
		memcell.Fail[*api.OpenSessionRequest](s.c, memcell.Fault{Delay: 8 * time.Second})
	})
	if len(w.lines) != 1 || w.lines[0] != "13s conch: waiting, 1st in line: x is held "+describeHolder(holder) {
		t.Errorf("the messages are %q, want only the queue position and the holder, after 13s", w.lines)
	}
}

// TestWaitingCandidatePrintsCurrentLeaderLockDelayOrDeadlock checks that a waiting candidate reports the current leader, and detects that
// it is running under that leader.
func TestWaitingCandidatePrintsCurrentLeaderLockDelayOrDeadlock(t *testing.T) {
	for name, prepare := range map[string]func(c *memcell.Node, a *Program, leader memcell.Claim) (says string){
		"a leader": func(_ *memcell.Node, _ *Program, leader memcell.Claim) string {
			return "waiting, 2nd in line: x is led " + describeHolder(leader)
		},
		"none yet": func(c *memcell.Node, _ *Program, _ memcell.Claim) string {
			shown := c.Election("x")
			shown.Leader = nil
			c.Set(&api.ShowElectionResponse{Election: shown})
			return "waiting, 2nd in line: x has no leader yet"
		},
		"a delay": func(c *memcell.Node, _ *Program, leader memcell.Claim) string {
			c.End(leader.Session)
			return "waiting, 2nd in line: x waits for its former holder: session 2 is stopping (token 1), " +
				"and its place passes on when it confirms its stop, or in 25s (last heard just now)"
		},
		"an outer command": func(_ *memcell.Node, a *Program, leader memcell.Claim) string {
			a.Getenv = lookupEnvIn(map[string]string{OuterVariable: fmt.Sprint(leader.Session), "CONCH_SESSION": "77"})
			return "deadlock: x is led " + describeHolder(leader) + ", and this command already runs under that leadership"
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			var errs string
			c, p := newTestWaiter(t, &Request{}, func(line string) { errs += line + "\n" })
			leader := c.Campaign(&api.CampaignRequest{Name: "x", LockDelayMs: 25_000})
			c.Campaign(&api.CampaignRequest{Name: "x"})
			go p.session.Campaign(t.Context(), "x", nil)
			synctest.Wait()
			says := prepare(c, p.program, leader)
			said := p.printWaitStatus(t.Context(), (&electRun{waiter: p, election: &Candidacy{Name: "x"}}).findBlocker)
			if !said || errs != "conch: "+says+"\n" {
				t.Errorf("%s: printWaitStatus returned %t and printed %q, want true and %q", name, said, errs, says)
			}
		})
	}
}

// TestLockGrantedAsSIGTERMArrivesIsReleased checks that a lock that is granted at the same moment as a signal arrives is released.
func TestLockGrantedAsSIGTERMArrivesIsReleased(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, p := newTestWaiter(t, &Request{Description: "lock x"}, func(string) {})
		signals := make(chan os.Signal, 1)
		p.signals = signals
		l := &lockRun{p, &Claim{Names: []string{"x"}}}
		_, err := waitFor(t.Context(), p, func(ctx context.Context, s *sdk.Session, _ time.Duration) (*sdk.Lock, error) {
			h, err := s.Lock(ctx, "x")
			signals <- syscall.SIGTERM
			<-ctx.Done()
			return h, err
		}, l.findBlocker, l.unlock)
		held := c.Ask(&api.LockHistoryRequest{Name: "x"}).GetLockHistory().GetTenures()
		if exitCodeOf(err) != 143 {
			t.Errorf("waitFor returned %v with exit code %d, want 143", err, exitCodeOf(err))
		}
		if len(held) != 1 || held[0].Ended != api.EndReason_END_RELEASED {
			t.Errorf("the lock history is %v, want 1 entry that ended as released", held)
		}
	})
}

// TestCandidateRetriesInOutageOnlyIfItCampaignedBefore checks that a candidate that has campaigned before retries while the cluster is
// unavailable, and that a new candidate gives up.
func TestCandidateRetriesInOutageOnlyIfItCampaignedBefore(t *testing.T) {
	for _, err := range []error{sdk.ErrUnreachable, sdk.ErrNoLeader, context.DeadlineExceeded} {
		if !shouldCampaignAgain(err, true) || shouldCampaignAgain(err, false) {
			t.Errorf("shouldCampaignAgain(%v) = %t after an earlier campaign and %t without one, want true and false",
				err, shouldCampaignAgain(err, true), shouldCampaignAgain(err, false))
		}
	}
}
