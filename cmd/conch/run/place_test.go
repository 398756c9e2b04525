package run

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/cmd/conch/run/runtest"
	"github.com/conch-lock/conch/sdk"
)

// waiting is a conch lock x that waits for c in virtual time, and what it came to.
type waiting struct {
	err   error
	took  time.Duration
	lines []string // on standard error, each with when it was written
}

func (w waiting) String() string {
	return fmt.Sprintf("exit status %d after %v: %v\n%s", codeOf(w.err), w.took, w.err, strings.Join(w.lines, "\n"))
}

const exitNotAcquired = 75

type lockRequest struct {
	Request
	Claim
}

// wait runs it with the request that change makes of the usual one.
func wait(t *testing.T, c Cell, change func(a *Program, r *lockRequest)) (w waiting) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		a := program(c, nil, func(line string) {
			w.lines = append(w.lines, fmt.Sprintf("%v %s", time.Since(began).Round(time.Second), line))
		})
		r := &lockRequest{Request{What: "lock x", TTL: 10 * time.Second, Conflict: exitNotAcquired}, Claim{Names: []string{"x"}}}
		change(a, r)
		r.Bounded = r.Wait > 0
		p := &place{a: a, r: &r.Request}
		_, w.err = (&lockClaim{p, &r.Claim}).acquire(t.Context())
		w.took = time.Since(began)
		p.leave()
	})
	return w
}

// outage is a cell that is away from its 60th second on, for so long: a session
// that waits then is over nine seconds later, and no new one opens. After it the
// lock is granted within a minute.
func outage(length time.Duration) *fakeCell {
	c := &fakeCell{}
	open := 0
	c.open = func(ctx context.Context) (Session, error) {
		open++
		if open > 1 {
			select {
			case <-time.After(length - 9*time.Second):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			return &fakeSession{OnClaim: func(context.Context, bool) (Held, error) {
				time.Sleep(time.Minute)
				return runtest.NewLock(), nil
			}}, nil
		}
		s := &fakeSession{}
		s.OnClaim = func(ctx context.Context, _ bool) (Held, error) {
			select {
			case <-time.After(69 * time.Second):
				s.End(sdk.ErrSessionExpired)
				return nil, fmt.Errorf("lock: %w", sdk.ErrSessionExpired)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		return s, nil
	}
	return c
}

// Who stands in line goes on waiting through an outage, for as long as --wait says.
func TestWaitThroughAnOutage(t *testing.T) {
	w := wait(t, outage(time.Hour), func(*Program, *lockRequest) {})
	if w.err != nil || w.took < time.Hour+2*time.Minute || w.took > time.Hour+3*time.Minute {
		t.Errorf("without --wait: %v", w)
	}
	if len(w.lines) != 1 || w.lines[0] != "1m9s conch: lock x: the place in line was lost: lock: the session expired; standing in line again" {
		t.Errorf("it said %q", w.lines)
	}
	c := outage(time.Hour)
	c.locks = []sdk.LockInfo{{Name: "x", Holders: []sdk.Holder{{Session: 5}}, Waiters: []sdk.Waiter{{Session: 17, Position: 4}}}}
	w = wait(t, c, func(*Program, *lockRequest) {})
	if last := w.lines[len(w.lines)-1]; last != "1h1m5s conch: waiting, 4th in line: x is held by session 5" {
		t.Errorf("the new place in line is not told: %v", w)
	}
	for _, most := range []time.Duration{10 * time.Second, 10 * time.Minute} {
		w := wait(t, outage(time.Hour), func(_ *Program, r *lockRequest) { r.Wait = most })
		if codeOf(w.err) != exitNotAcquired || w.took < most || w.took > most+2*waitSlack || !strings.Contains(w.err.Error(), "ran out") {
			t.Errorf("with --wait %v: %v", most, w)
		}
	}
	w = wait(t, outage(time.Minute), func(_ *Program, r *lockRequest) { r.Wait = 10 * time.Minute })
	if w.err != nil {
		t.Errorf("an outage that is shorter than --wait: %v", w)
	}
}

// A new place in line is for what is left of the wait.
func TestWhatIsLeftToWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := program(&fakeCell{session: &fakeSession{}}, nil, func(string) {})
		a.Timeout = time.Second
		p := &place{a: a, r: &Request{Wait: time.Minute, Bounded: true}}
		var waits []time.Duration
		_, err := take(t.Context(), p, func(_ context.Context, _ Session, wait time.Duration) (int, error) {
			waits = append(waits, wait)
			time.Sleep(25 * time.Second)
			return 0, sdk.ErrSessionExpired
		})
		if codeOf(err) != 0 || len(waits) != 3 || waits[0] != time.Minute || waits[1] != 35*time.Second-leastPause || waits[2] != 10*time.Second-3*leastPause {
			t.Errorf("%v, then %v", waits, err)
		}
	})
}

// The first contact must come within --timeout, whatever --wait says.
func TestFirstContact(t *testing.T) {
	c := &fakeCell{open: func(ctx context.Context) (Session, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	for _, most := range []time.Duration{0, time.Hour} {
		if w := wait(t, c, func(_ *Program, r *lockRequest) { r.Wait = most }); !errors.Is(w.err, context.DeadlineExceeded) || w.took != 5*time.Second {
			t.Errorf("with --wait %v: %v", most, w)
		}
	}
}

// A long wait says for whom, soon, and then ever more seldom.
func TestSilenceGrows(t *testing.T) {
	for _, terminal := range []bool{false, true} {
		c := &fakeCell{
			locks: []sdk.LockInfo{{
				Name: "x", Holders: []sdk.Holder{{Session: 5, Token: 8, Since: noon.Add(-time.Minute)}},
				Waiters: []sdk.Waiter{{Session: 17, Position: 1}},
			}},
			session: &fakeSession{OnClaim: func(context.Context, bool) (Held, error) {
				time.Sleep(24 * time.Hour)
				return runtest.NewLock(), nil
			}},
		}
		w := wait(t, c, func(a *Program, _ *lockRequest) { a.Terminal = terminal })
		first := map[bool]string{false: "5s", true: "1s"}[terminal] + " conch: waiting, 1st in line: x is held by session 5 since 11:59:00, token 8"
		if w.err != nil || len(w.lines) < 5 || len(w.lines) > 12 || w.lines[0] != first || !strings.HasPrefix(w.lines[1], "10m") {
			t.Errorf("at a terminal %t: %v", terminal, w)
		}
		if w := wait(t, c, func(a *Program, _ *lockRequest) { a.Quiet = true }); len(w.lines) > 0 {
			t.Errorf("with --quiet: %v", w)
		}
	}
}

// What is in the way is said whatever it is.
func TestObstacles(t *testing.T) {
	later := noon.Add(25 * time.Second)
	holder := []sdk.Holder{{Session: 5, Token: 8}}
	me := []sdk.Waiter{{Session: 17, Position: 2}}
	outer := map[string]string{"CONCH_SESSION": "5", "CONCH_LOCK": "x"}
	outermost := map[string]string{"CONCH_SESSION": "6", "CONCH_OUTER_SESSIONS": "5 4"}
	const itself = "waiting for itself: x is held by session 5, token 8: this command runs under that lock"
	for _, tt := range []struct {
		name   string
		locks  []sdk.LockInfo
		err    error
		env    map[string]string
		change func(a *Program, r *lockRequest)
		says   string
	}{
		{"a delay", []sdk.LockInfo{{Name: "x", DelayedUntil: &later, Waiters: me}}, nil, nil, nil,
			"waiting, 2nd in line: x stays closed after its last holder, and is granted again in 25s"},
		{"another one of several locks", []sdk.LockInfo{{Name: "x", Waiters: me}, {Name: "y", Holders: holder, Waiters: me}}, nil, nil,
			func(_ *Program, r *lockRequest) { r.Names = []string{"x", "y"} }, "waiting, 2nd in line: y is held by session 5, token 8"},
		{"the cluster", []sdk.LockInfo{{Name: "x"}}, sdk.ErrNoLeader, nil, nil, "lock x: waiting for the cluster: it does not answer"},
		{"an outer command", []sdk.LockInfo{{Name: "x", Holders: holder, Waiters: me}}, nil, outer, nil, itself},
		{"an outer command, with --quiet", []sdk.LockInfo{{Name: "x", Holders: holder, Waiters: me}}, nil, outer,
			func(a *Program, _ *lockRequest) { a.Quiet = true }, itself},
		{"the outermost command", []sdk.LockInfo{{Name: "x", Holders: append([]sdk.Holder{{Session: 9}}, holder...), Waiters: me}}, nil, outermost, nil, itself},
		{"all permits of an outer command", []sdk.LockInfo{{Name: "x", Capacity: 3, Holders: []sdk.Holder{{Session: 5, Token: 8, Permits: 2}}, Waiters: me}}, nil, outer,
			func(_ *Program, r *lockRequest) { r.Permits, r.Capacity = 2, 3 }, itself},
		{"a long line", []sdk.LockInfo{{Name: "x", Holders: holder, Waiters: []sdk.Waiter{{Session: 9, Position: 1}}, WaiterCount: 5000}}, nil, nil, nil,
			"waiting in a long line: x is held by session 5, token 8"},
		{"permits of others", []sdk.LockInfo{{Name: "x", Capacity: 3, Holders: []sdk.Holder{{Session: 5, Token: 8, Permits: 1}, {Session: 9, Permits: 2}}, Waiters: me}}, nil, outer,
			func(_ *Program, r *lockRequest) { r.Permits, r.Capacity = 2, 3 }, "waiting, 2nd in line: x is held by session 5, token 8"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := &fakeCell{locks: tt.locks, err: tt.err, session: &fakeSession{OnClaim: func(context.Context, bool) (Held, error) {
				time.Sleep(6 * time.Second)
				return runtest.NewLock(), nil
			}}}
			w := wait(t, c, func(a *Program, r *lockRequest) {
				a.Getenv = func(name string) (string, bool) { v, ok := tt.env[name]; return v, ok }
				if tt.change != nil {
					tt.change(a, r)
				}
			})
			if len(w.lines) != 1 || w.lines[0] != "5s conch: "+tt.says {
				t.Errorf("%v\nwant %s", w, tt.says)
			}
		})
	}
}

// The silence before the first message counts from when the claim is in line.
func TestSlowWayToTheCluster(t *testing.T) {
	c := &fakeCell{locks: []sdk.LockInfo{{Name: "x", Holders: []sdk.Holder{{Session: 5}}, Waiters: []sdk.Waiter{{Session: 17, Position: 1}}}}}
	c.open = func(context.Context) (Session, error) {
		time.Sleep(8 * time.Second)
		return &fakeSession{OnClaim: func(context.Context, bool) (Held, error) {
			time.Sleep(time.Minute)
			return runtest.NewLock(), nil
		}}, nil
	}
	w := wait(t, c, func(a *Program, _ *lockRequest) { a.Timeout = 10 * time.Second })
	if len(w.lines) != 1 || w.lines[0] != "13s conch: waiting, 1st in line: x is held by session 5" {
		t.Errorf("%v", w)
	}
}

// Candidates learn of the leader, and when they run under it.
func TestCandidateLearnsOfTheLeader(t *testing.T) {
	lead, later := &sdk.Leader{Session: 5, Token: 8}, noon.Add(25*time.Second)
	me := []sdk.Candidate{{Session: 17, Position: 2}}
	for _, tt := range []struct {
		election sdk.ElectionInfo
		env      map[string]string
		says     string
	}{
		{sdk.ElectionInfo{Leader: lead, Candidates: me}, nil, "waiting, 2nd in line: x is led by session 5, token 8"},
		{sdk.ElectionInfo{Candidates: me}, nil, "waiting, 2nd in line: x has no leader yet"},
		{sdk.ElectionInfo{DelayedUntil: &later, Candidates: me}, nil, "waiting, 2nd in line: x stays without a leader after the last one; the next one leads in 25s"},
		{sdk.ElectionInfo{Leader: lead, Candidates: me}, map[string]string{"CONCH_OUTER_SESSIONS": "5", "CONCH_SESSION": "6"},
			"waiting for itself: x is led by session 5, token 8: this command runs under that leadership"},
	} {
		tt.election.Name = "x"
		var errs string
		a := program(nil, tt.env, func(line string) { errs += line + "\n" })
		p := &place{a: a, r: &Request{}, c: &fakeCell{elections: []sdk.ElectionInfo{tt.election}}, s: &fakeSession{}}
		said := p.tell(t.Context(), (&candidacy{p, &Candidacy{Name: "x"}}).obstacle)
		if !said || errs != "conch: "+tt.says+"\n" {
			t.Errorf("%t, %s, want %s", said, errs, tt.says)
		}
	}
}
