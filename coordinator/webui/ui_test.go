package webui

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// pageHarness is a state machine and the web UI's UI, without a server.
type pageHarness struct {
	t  testing.TB
	m  *machine.Machine
	mu sync.Mutex // serializes access, as the node's loop does
	*UI
	hidden atomic.Value // a view that no reader may see
	part   *Part        // the part of the web UI that readers see; nil means everything
}

func newPageHarness(t testing.TB) *pageHarness {
	s := &pageHarness{t: t, m: machine.New(machine.Limits{})}
	t.Cleanup(s.m.Close)
	s.UI = New(Config{
		Do: func(_ context.Context, f func()) bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			f()
			return true
		},
		Machine: func() *machine.Machine { return s.m },
		Part:    func(*http.Request) *Part { return s.part },
		Status: func(bool) *api.StatusResponse {
			return &api.StatusResponse{
				Cell: "default", Node: "n1", Leader: "n1", Revision: s.m.Store().Revision(), Nodes: []*api.NodeStatus{
					{Name: "n1", Healthy: true, Role: "leader", State: "serving", Endpoint: "127.0.0.1:1"},
					{Name: "n2", Role: "unknown", HeardMs: 5000},
					{Name: "n3", Healthy: true, Role: "follower", State: "serving", Endpoint: "127.0.0.1:3"},
				},
			}
		},
		See: func(_ *http.Request, view string) *api.Error {
			if view == s.hidden.Load() {
				return &api.Error{Code: api.Code_PERMISSION_DENIED}
			}
			return nil
		},
		MayView:  func(_ *http.Request, view string) bool { return view != s.hidden.Load() },
		Offers:   func(*http.Request, string) bool { return true },
		Identity: func(*http.Request) string { return "ann" },
		May:      func(_ *http.Request, a Action, name string) bool { return name != "secret" },
		Context:  t.Context(),
	})
	s.applyOpsAt(yesterday(), &machine.OpenSession{
		Nonce:  sessions.Nonce{1},
		TTL:    3600_000,
		Labels: sessions.Labels{{Key: "host", Value: "ci-1"}},
		Opener: "team-a/ci",
	})
	s.applyOpsAt(yesterday(), &machine.OpenSession{Nonce: sessions.Nonce{2}, TTL: 3600_000, Opener: "team-b/ci"})
	return s
}

// yesterday returns the time at which the state machine starts.
func yesterday() time.Time { return time.Now().Add(-20 * time.Hour) }

// applyOps applies the commands as one log entry.
func (s *pageHarness) applyOps(ops ...machine.Op) { s.applyOpsAt(time.Now(), ops...) }

func (s *pageHarness) applyOpsAt(now time.Time, ops ...machine.Op) {
	s.t.Helper()
	s.applyEntry(now, time.Millisecond, ops...)
}

// advance lets cluster time pass.
func (s *pageHarness) advance(d time.Duration) { s.applyEntry(time.Now(), d) }

func (s *pageHarness) applyEntry(now time.Time, elapsed time.Duration, ops ...machine.Op) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	b := (&machine.Header{Level: machine.Newest, Elapsed: sessions.Duration(elapsed.Microseconds()), Millis: now.UnixMilli()}).Append(nil)
	for i, op := range ops {
		b = machine.Command{Origin: 1, Request: uint64(i + 1), Op: op}.Append(b)
	}
	index, term := s.m.Applied()
	s.m.Begin()
	if err := s.m.Apply(index+1, term, b); err != nil {
		s.t.Fatal(err)
	}
	out := s.m.Commit()
	s.Changed(out.Changes)
	for _, r := range out.Results {
		if r.Reply.Code != machine.OK {
			s.t.Fatalf("a command was rejected with code %v (%s), want OK", r.Reply.Code, r.Reply.Message)
		}
	}
}

func acquireOp(session, sequence int, names ...string) *machine.Acquire {
	a := &machine.Acquire{
		Session:  sessions.ID(session),
		Sequence: sessions.Sequence(sequence),
		Acked:    sessions.Sequence(sequence - 1),
	}
	a.Labels = sessions.Labels{{Key: "host", Value: fmt.Sprint("host-", session)}, {Key: "team", Value: "data"}}
	for _, n := range names {
		a.Items = append(a.Items, locks.Item{Name: locks.Name(n)})
	}
	return a
}

// nextFrame returns the next frame that a browser tab with the request q receives.
func (s *pageHarness) nextFrame(q Request) *frame {
	s.t.Helper()
	if q.Rows == 0 {
		q.Rows = 100
	}
	q.visiblePart = s.part
	t := &tab{
		request: q, lists: q.neededLists(), mayPerform: func(a Action, name string) bool { return s.cfg.May(nil, a, name) },
		maySeeSession: func(id sessions.ID) bool { return id == 1 },
	}
	for range 10_000 {
		s.mu.Lock()
		p, whole := s.renderFrame(t, false)
		s.mu.Unlock()
		if whole {
			return p
		}
	}
	s.t.Fatal("the lists are still incomplete after 10000 calls of renderFrame")
	return nil
}

// TestUserWithLimitedPermissionsSeesOnlyPermittedLocksAndSessions checks that a reader with limited permissions sees only the permitted
// items, in all lists and counts.
func TestUserWithLimitedPermissionsSeesOnlyPermittedLocksAndSessions(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "a/x"), acquireOp(1, 2, "b/x"), acquireOp(2, 1, "b/y"), acquireOp(2, 2, "a/x"))
	under := Among{Has: func(name string) bool { return strings.HasPrefix(name, "a/") }}
	s.part = &Part{Version: 1, Locks: under, Elections: under, Sessions: Among{Has: func(name string) bool { return SessionOf(name) == 1 }}}
	for _, q := range []Request{{View: "overview"}, {View: "locks"}, {View: "locks", Search: "x"}, {View: "sessions"}} {
		p := s.nextFrame(q)
		c := p.objects["cell"].(cellSummary)
		if !c.Restricted {
			t.Errorf("request %+v: the summary has Restricted = false, want true", q)
		}
		if c.Locks != 1 || c.Elections != 0 {
			t.Errorf("request %+v: the summary counts %d locks and %d elections, want 1 and 0", q, c.Locks, c.Elections)
		}
		if q.Search == "" && c.Sessions != 1 {
			t.Errorf("request %+v: the summary counts %d sessions, want 1", q, c.Sessions)
		}
		if l := p.tables["locks"]; l != nil && !slices.Equal(l.keys, []string{"a/x"}) {
			t.Errorf("request %+v lists the locks %q, want only a/x", q, l.keys)
		}
		if l := p.tables["sessions"]; l != nil && !slices.Equal(l.keys, []string{"1"}) {
			t.Errorf("request %+v lists the sessions %q, want only session 1", q, l.keys)
		}
		if p.tables[KeyLocks] != nil {
			t.Errorf("request %+v has a table of key-based locks, want none for a restricted reader", q)
		}
	}
	s.part = nil
	if c := s.nextFrame(Request{View: "locks"}).objects["cell"].(cellSummary); c.Restricted || c.Locks != 3 {
		t.Errorf("an unrestricted reader's summary has Restricted = %t and Locks = %d, want false and 3", c.Restricted, c.Locks)
	}
}

// TestViewUpdateReadsOnlyChangedLocksUnlessSearchIsNew checks that with 100,000 locks, an update reads only the locks that
// changed. Only a new search reads all locks.
func TestViewUpdateReadsOnlyChangedLocksUnlessSearchIsNew(t *testing.T) {
	tier.Require(t, tier.CI, "takes thousands of locks")
	const many = 100_000
	s := newPageHarness(t)
	for i := 0; i < many; i += 50 {
		var names []string
		for j := range 50 {
			names = append(names, fmt.Sprintf("job/%06d", i+j))
		}
		s.applyOps(acquireOp(1, i/50+1, names...))
	}
	q := Request{View: "locks", Rows: 100}
	s.mu.Lock()
	soon, whole := s.renderFrame(&tab{request: q, lists: q.neededLists(), mayPerform: func(Action, string) bool { return true }}, true)
	s.mu.Unlock()
	if whole {
		t.Error("the first frame is complete, want it sent before all locks are read")
	}
	if !soon.objects["cell"].(cellSummary).Loading {
		t.Error("the first frame has Loading = false, want true")
	}
	if len(soon.tables["locks"].keys) == 0 {
		t.Error("the first frame has no rows, want the locks that were read so far")
	}
	if s.nextFrame(q).objects["cell"].(cellSummary).Loading {
		t.Error("Loading = true after all locks were read, want false")
	}
	reads := 0
	read := s.catalog.locks.read
	s.catalog.locks.read = func(name string) (Entry, func() string, bool) {
		reads++
		return read(name)
	}
	for _, x := range []struct {
		what  string
		do    func() *frame
		reads int
		total int
		first string
	}{
		{"nothing has changed", func() *frame { return s.nextFrame(Request{View: "locks"}) }, 0, many, ""},
		{"another client waits", func() *frame {
			s.applyOps(acquireOp(2, 1, "job/077777"))
			return s.nextFrame(Request{View: "locks"})
		}, 1, many, "job/077777"},
		{"another tab", func() *frame { return s.nextFrame(Request{View: "locks", First: 50_000, Rows: 20}) }, 0, many, ""},
		{"a search", func() *frame { return s.nextFrame(Request{View: "locks", Search: " JOB/0777 team=data"}) }, many, 100, "job/077777"},
		{
			"the same search", func() *frame { return s.nextFrame(Request{View: "locks", Search: "job/0777 team=data"}) },
			0, 100, "job/077777",
		},
		{"the waiter cancels", func() *frame {
			s.applyOps(&machine.Cancel{Session: 2, Sequence: 2, Claim: 1})
			return s.nextFrame(Request{View: "locks"})
		}, 1, many, ""},
	} {
		reads = 0
		locks := x.do().tables["locks"]
		if reads != x.reads {
			t.Errorf("%s: %d locks were read, want %d", x.what, reads, x.reads)
		}
		if locks.total != x.total {
			t.Errorf("%s: the table has a total of %d locks, want %d", x.what, locks.total, x.total)
		}
		if len(locks.keys) > 100 {
			t.Errorf("%s: %d rows are shown, want at most 100", x.what, len(locks.keys))
		}
		if x.first != "" && locks.keys[0] != x.first {
			t.Errorf("%s: the first row is %s, want %s", x.what, locks.keys[0], x.first)
		}
	}
}

// BenchmarkOpen measures the first frame of a view that no other tab has open, with 100,000 locks and as many sessions.
func BenchmarkOpen(b *testing.B) {
	s := newPageHarness(b)
	for i := 0; i < 100_000; i += 100 {
		var open, take []machine.Op
		for j := i; j < i+100; j++ {
			nonce := sessions.Nonce{9}
			binary.BigEndian.PutUint32(nonce[4:], uint32(j))
			open = append(open, &machine.OpenSession{Nonce: nonce, TTL: 3600_000})
			take = append(take, acquireOp(j+3, 1, fmt.Sprintf("job/%06d", j*7919%100_000)))
		}
		s.applyOps(open...)
		s.applyOps(take...)
	}
	for _, q := range []Request{{View: "overview"}, {View: "locks"}, {View: "sessions"}, {View: "locks", Search: "job/0777"}} {
		b.Run(q.View+q.Search, func(b *testing.B) {
			for b.Loop() {
				s.Restored()
				s.nextFrame(q)
			}
		})
	}
}

// TestLockViewShowsHolderAndQueue checks that a lock's view shows its holder, the other locks of the holder's claim, and a part of the
// queue. Identities are shown only if the user may see their sessions.
func TestLockViewShowsHolderAndQueue(t *testing.T) {
	s := newPageHarness(t)
	taken := acquireOp(1, 1, "deploy", "stage")
	taken.Delay = 5500
	s.applyOps(taken)
	for i := range 150 {
		s.applyOps(acquireOp(2, i+1, "deploy"))
	}
	p := s.nextFrame(Request{View: "lock", Name: "deploy", First: 100, Rows: 20})
	l, holders, queue := p.objects["lock"].(lockDetails), p.tables["holders"], p.tables["queue"]
	if !l.Found || !l.MayBreak {
		t.Errorf("the lock has Found = %t and MayBreak = %t, want both true", l.Found, l.MayBreak)
	}
	if l.Waiting != 150 || l.NextHost != "host-2" {
		t.Errorf("the lock has %d waiters and next host %q, want 150 and host-2", l.Waiting, l.NextHost)
	}
	if len(holders.rows) != 1 {
		t.Errorf("the view shows %d holders, want 1", len(holders.rows))
	}
	if queue.total != 150 {
		t.Errorf("the queue has a total of %d waiters, want 150", queue.total)
	}
	if queue.firstRow != 100 || len(queue.rows) != 20 {
		t.Errorf("the queue shows %d rows from row %d, want 20 from row 100", len(queue.rows), queue.firstRow)
	}
	h := holders.rows[0].(holderRow)
	if !slices.Equal(h.OtherLocks, []string{"stage"}) {
		t.Errorf("the holder's other locks are %q, want only stage", h.OtherLocks)
	}
	if h.Token != 1 || h.Delay != 5500 {
		t.Errorf("the holder has token %d and a lock delay of %d ms, want 1 and 5500 ms", h.Token, h.Delay)
	}
	if h.Identity != "team-a/ci" {
		t.Errorf("the holder's identity is %q, want team-a/ci", h.Identity)
	}
	if w := queue.rows[0].(waiterRow); w.Sequence != 101 || w.Identity != "" {
		t.Errorf("the first waiter shown has Sequence = %d and Identity = %q, want 101 and no identity", w.Sequence, w.Identity)
	}
	if l := s.nextFrame(Request{View: "lock", Name: "secret"}).objects["lock"].(lockDetails); l.Found || l.MayBreak {
		t.Errorf("the free lock named secret has Found = %t and MayBreak = %t, want both false", l.Found, l.MayBreak)
	}
}

// TestLockViewShowsWhatHolderWaitsFor checks that a lock's view shows what its holder is waiting for, without the names that the reader may
// not see.
func TestLockViewShowsWhatHolderWaitsFor(t *testing.T) {
	s := newPageHarness(t)
	again, under := acquireOp(1, 3, "a/x"), acquireOp(1, 4, "a/y", "b")
	again.Cache, under.Under = true, []locks.Token{3}
	s.applyOps(acquireOp(2, 1, "b"), acquireOp(1, 1, "a/x"), &machine.Release{
		Session: 1, Sequence: 2, Name: "a/x", Token: 2,
	}, again, under)
	all := Among{Has: func(string) bool { return true }}
	some := &Part{Locks: Among{Has: func(name string) bool { return name != "b" }}, Elections: all, Sessions: all}
	for part, want := range map[*Part][]string{nil: {"a/y", "b"}, some: {"a/y", ""}} {
		s.part = part
		h := s.nextFrame(Request{View: "lock", Name: "a/x"}).tables["holders"].rows[0].(holderRow)
		if !h.Cached {
			t.Error("the holder has Cached = false, want true")
		}
		if len(h.Waits) != 1 {
			t.Fatalf("the holder's row lists the pending lock requests %+v, want exactly one", h.Waits)
		}
		if w := h.Waits[0]; !w.Nested || !slices.Equal(w.Names, want) {
			t.Errorf("the holder's pending lock request has Nested = %t and Names = %q, want true and %q", w.Nested, w.Names, want)
		}
	}
}

// TestSearchMatchesNamesAndLabels checks that a search finds the names and labels of all holders and waiters, and reports matches in other
// views.
func TestSearchMatchesNamesAndLabels(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "deploy"), acquireOp(2, 1, "deploy"), acquireOp(1, 2, "Backup/main"))
	for i := range 2 {
		s.applyOps(&machine.Campaign{
			Session: sessions.ID(i + 1), Sequence: 10,
			Name:   "primary",
			Labels: sessions.LabelsOf(map[string]string{"host": fmt.Sprint("db-", i+1)}),
		})
	}
	for search, want := range map[string][3]int{
		"": {2, 1, 2}, "backup": {1, 0, 0}, "HOST-2": {1, 0, 1}, "team=data deploy": {1, 0, 0}, "db-2": {0, 1, 0},
		"ci-1": {0, 0, 1}, "deploy main": {0, 0, 0}, "team=dat": {0, 0, 0}, "eam=data": {0, 0, 0}, "team=": {2, 0, 1},
	} {
		p := s.nextFrame(Request{View: "locks", Search: search})
		f := p.objects["cell"].(cellSummary)
		if got := [3]int{f.Locks, f.Elections, f.Sessions}; got != want || p.tables["locks"].total != want[0] {
			t.Errorf("search %q finds %v locks, elections and sessions, and %d rows, want %v and %d rows",
				search, got, p.tables["locks"].total, want, want[0])
		}
	}
}

// TestWarningsAreOrderedByImportance checks that warnings are collected from all locks, and are ordered by importance.
func TestWarningsAreOrderedByImportance(t *testing.T) {
	s := newPageHarness(t)
	at := yesterday()
	for i, minutes := range []int{5, 7, 6} {
		s.applyOpsAt(at, acquireOp(1, 2*i+1, "deploy"))
		at = at.Add(time.Duration(minutes) * time.Minute)
		s.applyOpsAt(at, &machine.Release{
			Session: 1, Sequence: sessions.Sequence(2*i + 2),
			Name:  "deploy",
			Token: locks.Token(i + 1),
		})
	}
	s.applyOpsAt(time.Now().Add(-14*time.Hour), acquireOp(1, 7, "deploy"))
	s.applyOps(acquireOp(2, 1, "deploy"), acquireOp(2, 2, "fresh"))
	s.applyOps(&machine.OpenSession{Nonce: sessions.Nonce{3}, TTL: 60_000})
	s.applyOps(&machine.Campaign{Session: 3, Sequence: 1, Name: "primary"})
	s.applyOps(&machine.EndSession{Session: 3, Why: locks.Ended})
	p := s.nextFrame(Request{View: "overview"})
	if got := p.tables["look"].keys; !slices.Equal(got, []string{"node/n2", "held/deploy", "lost/primary"}) {
		t.Fatalf("the warnings are %v, want [node/n2 held/deploy lost/primary]", got)
	}
	held := p.tables["look"].rows[1].(warnings.Warning)
	if held.TypicalHold != 6*60_000 {
		t.Errorf("the warning about deploy has a typical hold time of %d ms, want 360000", held.TypicalHold)
	}
	if held.Waiting != 1 || held.Host != "host-1" {
		t.Errorf("the warning about deploy has %d waiters and host %q, want 1 and host-1", held.Waiting, held.Host)
	}
	if r := p.tables["look"].rows[2].(warnings.Warning); time.Since(time.UnixMilli(r.Since)).Abs() > time.Minute || r.Term != 1 {
		t.Errorf("the warning about the lost leader has Term = %d and Since = %v, want 1 and a time within a minute of now",
			r.Term, time.UnixMilli(r.Since))
	}
	// conch status gets the same warnings. With limited permissions, it gets only the warnings about permitted items.
	names := func(part *Part) (list []string) {
		for _, l := range s.Warnings(t.Context(), part) {
			list = append(list, l.GetWhat()+"/"+l.GetName())
		}
		return list
	}
	if got := names(nil); !slices.Equal(got, p.tables["look"].keys) {
		t.Errorf("Look returns the warnings %v, want those of the overview, %v", got, p.tables["look"].keys)
	}
	only := func(name string) Among { return Among{Has: func(n string) bool { return n == name }} }
	got := names(&Part{Version: 1, Locks: only("deploy"), Elections: only(""), Sessions: only("")})
	if !slices.Equal(got, []string{"node/n2", "held/deploy"}) {
		t.Errorf("Look returns the warnings %v to a restricted reader, want [node/n2 held/deploy]", got)
	}
	if r := p.tables["look"].rows[0].(warnings.Warning); r.FailureTolerance != 0 {
		t.Errorf("the failure tolerance with two of three nodes up is %d, want 0", r.FailureTolerance)
	}
}

// TestUpdateStreamSendsAllRowsThenOnlyChanges checks that a browser receives all rows first, and then only changes.
func TestUpdateStreamSendsAllRowsThenOnlyChanges(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "a"), acquireOp(1, 2, "b"))
	mux := http.NewServeMux()
	s.Register(mux)
	server := httptest.NewServer(mux)
	defer server.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, server.URL+"/page/stream",
		strings.NewReader(`{"view":"locks","order":"name"}`))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	type changes struct {
		Facts  map[string]json.RawMessage
		Tables map[string]*tableEvent
	}
	next := func() (e changes) {
		for lines.Scan() {
			if data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: ")); ok {
				if err := json.Unmarshal(data, &e); err != nil {
					t.Fatal(err)
				}
				return e
			}
		}
		t.Fatalf("the stream ended with the read error %v, want another event", lines.Err())
		return e
	}
	first := next()
	if l := first.Tables["locks"]; !slices.Equal(l.Keys, []string{"a", "b"}) || len(l.Rows) != 2 {
		t.Fatalf("the first event has the keys %q and %d rows, want a and b with 2 rows", l.Keys, len(l.Rows))
	}
	if first.Facts["cell"] == nil {
		t.Fatal("the stream's first event has no Facts[\"cell\"], want the cell summary")
	}
	s.applyOps(acquireOp(2, 1, "b"))
	e := next()
	for len(e.Tables) == 0 {
		e = next()
	}
	l := e.Tables["locks"]
	if l.Keys != nil {
		t.Errorf("the update has the keys %q, want none because the order is unchanged", l.Keys)
	}
	if len(l.Rows) != 1 || !strings.Contains(string(l.Rows["b"]), `"waiting":1`) {
		t.Errorf("the update has the rows %s, want only b with 1 waiter", l.Rows)
	}
	cancel()
	for deadline := time.Now().Add(testenv.Timeout); s.tabs.Load() != 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d streams are still open %v after the browser disconnected, want 0", s.tabs.Load(), testenv.Timeout)
		}
	}
}

// TestStreamEndsWhenPermissionsChange checks that a tab's stream ends when the tab's permissions shrink or grow.
func TestStreamEndsWhenPermissionsChange(t *testing.T) {
	s := newPageHarness(t)
	mux := http.NewServeMux()
	s.Register(mux)
	server := httptest.NewServer(mux)
	defer server.Close()
	for _, hidden := range []string{KeyLocks, "sessions", "locks", ""} {
		resp, err := http.Post(server.URL+"/page/stream", "application/json", strings.NewReader(`{"view":"locks"}`))
		if err != nil {
			t.Fatal(err)
		}
		body := bufio.NewReader(resp.Body)
		if _, err := body.ReadString('\n'); err != nil {
			t.Fatalf("reading the stream before view %q is hidden: %v", hidden, err)
		}
		s.hidden.Store(hidden)
		if _, err := io.Copy(io.Discard, body); err != nil {
			t.Errorf("after view %q was hidden, the stream failed with %v, want a clean end", hidden, err)
		}
		_ = resp.Body.Close()
		if hidden == "locks" { // otherwise the next tab could not be opened
			s.hidden.Store(KeyLocks)
		}
	}
}

// TestViewShowsNewStateAfterSnapshotRestore checks that an open tab continues with the new state when the state is replaced by a snapshot.
func TestViewShowsNewStateAfterSnapshotRestore(t *testing.T) {
	s, other := newPageHarness(t), newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "old"))
	s.nextFrame(Request{View: "locks"})
	other.applyOps(acquireOp(1, 1, "new"))
	var snapshot bytes.Buffer
	state := other.m.Snapshot()
	for done := false; !done; {
		var piece []byte
		piece, done = state.Next(nil)
		snapshot.Write(piece)
	}
	state.Close()
	s.mu.Lock()
	index, term := other.m.Applied()
	if err := s.m.Restore(&snapshot, index, term); err != nil {
		t.Fatal(err)
	}
	s.Restored()
	s.mu.Unlock()
	if got := s.nextFrame(Request{View: "locks"}).tables["locks"].keys; !slices.Equal(got, []string{"new"}) {
		t.Errorf("the locks after the restore are %v, want [new]", got)
	}
	s.applyOps(acquireOp(1, 2, "newer"))
	if got := s.nextFrame(Request{View: "locks"}).tables["locks"].keys; len(got) != 2 {
		t.Errorf("the locks after a grant in the restored state are %v, want 2 locks", got)
	}
}

func TestInvalidStreamRequestsAreRejected(t *testing.T) {
	for body, says := range map[string]string{
		``: "invalid JSON", `{"view":"locks","more":1}`: "unknown field", `{"view":"other"}`: "locks",
		`{"view":"locks","order":"up"}`: "waiting",
		`{"view":"locks","rows":201}`:   "between 1 and 200", `{"view":"locks","first":-1}`: "must not be negative",
		`{"view":"lock"}`:     "name is empty",
		`{"view":"election"}`: "name is empty", `{"view":"session","name":"-1"}`: "a positive integer",
		`{"view":"host"}`: "between 1 and 256",
		`{"view":"locks","search":"` + strings.Repeat("x", 1025) + `"}`: "at most 1024",
	} {
		if _, err := readRequest(strings.NewReader(body)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("readRequest(%.40s) returned %v, want an error that contains %q", body, err, says)
		}
	}
}

// TestAssetsHaveCSPAndETagAndStayWithinSizeLimits checks that static files are served with a content security policy that allows no
// third-party code, and are not sent again if the browser's copy is current.
func TestAssetsHaveCSPAndETagAndStayWithinSizeLimits(t *testing.T) {
	get := func(path, tag string) *http.Response {
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.Header.Set("Accept-Encoding", "gzip")
		r.Header.Set("If-None-Match", tag)
		w := httptest.NewRecorder()
		assetHandler(w, r)
		return w.Result()
	}
	// The first load has the files that index.html names. The other scripts are loaded on demand.
	const maxFirstLoadBytes, maxOnDemandBytes = 80_000, 35_000
	inFirstLoad := func(name string) bool {
		return name == "index.html" || bytes.Contains(readAssets()["index.html"].plain, []byte("/page/"+name))
	}
	staticImport := regexp.MustCompile(`(?m)^(?:import|export) .* from '\./(.*)';`)
	var firstLoad, onDemand int64
	for name, file := range readAssets() {
		r := get("/page/"+name, "")
		if r.StatusCode != 200 {
			t.Errorf("GET %s responds with HTTP status %d, want 200", name, r.StatusCode)
		}
		if r.Header.Get("Content-Type") == "" {
			t.Errorf("GET %s responds without a Content-Type header, want one", name)
		}
		if policy := r.Header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'") {
			t.Errorf("%s has the content security policy %q, want it to start with default-src 'none'", name, policy)
		}
		if inFirstLoad(name) {
			firstLoad += r.ContentLength
		} else {
			onDemand += r.ContentLength
		}
		for _, match := range staticImport.FindAllSubmatch(file.plain, -1) {
			if inFirstLoad(name) && !inFirstLoad(string(match[1])) {
				t.Errorf("%s statically imports %s, which index.html does not preload, want every such import preloaded", name, match[1])
			}
		}
		if again := get("/page/"+name, r.Header.Get("ETag")); again.StatusCode != http.StatusNotModified {
			t.Errorf("GET %s with its current ETag responds with HTTP status %d, want 304", name, again.StatusCode)
		}
	}
	t.Logf("first load: %d bytes; on demand: %d bytes", firstLoad, onDemand)
	if firstLoad > maxFirstLoadBytes || onDemand > maxOnDemandBytes {
		t.Errorf("the compressed files have %d bytes in the first load and %d on demand, want at most %d and %d",
			firstLoad, onDemand, maxFirstLoadBytes, maxOnDemandBytes)
	}
	if got, want := get("/", "").Header.Get("Content-Type"), "text/html; charset=utf-8"; got != want {
		t.Errorf("GET / has Content-Type %q, want %q", got, want)
	}
	if got := get("/page/none.js", "").StatusCode; got != 404 {
		t.Errorf("GET of a missing file responds with HTTP status %d, want 404", got)
	}
}

// TestLocksViewShowsEtcdLocks checks that the locks view also shows the key-based locks of etcd clients, both those that existed when the
// page was opened and later ones.
func TestLocksViewShowsEtcdLocks(t *testing.T) {
	s := newPageHarness(t)
	put := func(key, value string, session uint64) store.Op {
		return store.Op{Put: &store.PutOp{Key: key, Value: []byte(value), Session: session}}
	}
	change := func(ops ...store.Op) { s.applyOps(&machine.Txn{Txn: store.Txn{Success: ops}}) }
	shows := func(search string, want ...keyLockRow) {
		t.Helper()
		var rows []keyLockRow
		for _, r := range s.nextFrame(Request{View: "locks", Search: search}).tables[KeyLocks].rows {
			rows = append(rows, r.(keyLockRow))
		}
		if !slices.Equal(rows, want) {
			t.Errorf("the key-based locks for search %q are %+v, want %+v", search, rows, want)
		}
	}
	change(put("jobs/other", "", 2), put("jobs/1", "", 0))
	shows("")
	change(put("night/2", "two", 2))
	change(put("night/1", "one", 1), put("day/1", "", 1))
	night, day := keyLockRow{Name: "night", Session: 2, Value: "two", Waiting: 1}, keyLockRow{Name: "day", Session: 1}
	shows("", night, day)
	shows("two", night)
	s.Restored() // the page is opened again
	shows("", night, day)
	change(store.Op{Delete: &store.DeleteOp{Key: "night/2"}}, store.Op{Delete: &store.DeleteOp{Key: "day/1"}})
	shows("", keyLockRow{Name: "night", Session: 1, Value: "one"})
	var many []store.Op
	for i := range 100 {
		many = append(many, put(fmt.Sprintf("night/x%d", i), "", 0))
	}
	for i := range maxQueueKeys / 100 {
		for j := range many {
			many[j].Put.Key = fmt.Sprintf("night/%d-%d", i, j)
		}
		change(many...)
	}
	change(put("night/1", "one", 1))
	shows("", keyLockRow{Name: "night", Waiting: maxQueueKeys})
}

// TestOnlyOneBrowserTabAtATimeQueuesWorkOnEventLoop checks that only one tab at a time has work queued on the event loop, however many
// tabs are open.
func TestOnlyOneBrowserTabAtATimeQueuesWorkOnEventLoop(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var waiting atomic.Int64
		p := New(Config{Do: func(ctx context.Context, _ func()) bool {
			waiting.Add(1)
			<-ctx.Done()
			return false
		}})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 5 {
			go p.sendUpdates(ctx, &tab{permissionsUnchanged: func() bool { return true }}, nil)
		}
		synctest.Wait()
		if waiting.Load() != 1 {
			t.Errorf("%d tabs have work queued on the event loop, want 1", waiting.Load())
		}
	})
}
