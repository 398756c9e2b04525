package webui

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/sessions"
)

func campaignOp(session, sequence int, value, host string) *machine.Campaign {
	return &machine.Campaign{
		Session: sessions.ID(session), Sequence: sessions.Sequence(sequence), Name: "primary",
		Value: []byte(value), Labels: sessions.LabelsOf(map[string]string{"host": host}),
	}
}

// TestHostViewListsOnlyItemsWhoseWholeHostLabelMatches checks that a host's view lists the items whose host label matches the whole name,
// even if only their session has the label.
func TestHostViewListsOnlyItemsWhoseWholeHostLabelMatches(t *testing.T) {
	s := newPageHarness(t)
	bare, longer := acquireOp(1, 2, "bare"), acquireOp(1, 3, "other")
	bare.Labels, longer.Labels = nil, sessions.Labels{{Key: "host", Value: "host-20"}}
	s.applyOps(acquireOp(1, 1, "deploy"), acquireOp(2, 1, "deploy"), bare, longer, campaignOp(2, 2, "a", "host-2"))
	for host, want := range map[string][3]string{"host-2": {"deploy", "primary", "2"}, "CI-1": {"bare", "", "1"}, "host": {}} {
		p := s.nextFrame(Request{View: "host", Name: host})
		var got [3]string
		for i, name := range []string{"locks", "elections", "sessions"} {
			got[i] = strings.Join(p.tables[name].keys, " ")
		}
		if c := p.objects["cell"].(cellSummary); got != want || c.Locks != 3 {
			t.Errorf("host %s lists the locks, elections and sessions %q and the header counts %d locks, want %q and 3",
				host, got, c.Locks, want)
		}
	}
	if got := s.nextFrame(Request{View: "locks", Search: "ci-1"}).tables["locks"].keys; !slices.Equal(got, []string{"bare"}) {
		t.Errorf("a search for the host of a session finds the locks %q, want only bare", got)
	}
}

// TestSessionAndElectionViewsShowHoldersAndWaiters checks that the views of a session and of an election show their claims, and that a
// session which the user may not see is reported as not found.
func TestSessionAndElectionViewsShowHoldersAndWaiters(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(acquireOp(2, 1, "deploy"), acquireOp(1, 1, "deploy"), campaignOp(1, 2, "a", "db-1"), campaignOp(2, 2, "b", "db-2"))
	p := s.nextFrame(Request{View: "session", Name: "1"})
	var claims []string
	for _, r := range p.tables["claims"].rows {
		claims = append(claims, r.(claimRow).Verb+" "+r.(claimRow).Name)
	}
	f := p.objects["session"].(sessionDetails)
	if !f.Found || f.Identity != "team-a/ci" {
		t.Errorf("the view of session 1 has Found = %t and Identity = %q, want true and team-a/ci", f.Found, f.Identity)
	}
	if want := []string{"waits for deploy", "leads primary"}; !slices.Equal(claims, want) {
		t.Errorf("the view of session 1 lists %q, want %q", claims, want)
	}
	for _, name := range []string{"2", "99"} {
		p = s.nextFrame(Request{View: "session", Name: name})
		if f := p.objects["session"].(sessionDetails); f.Found || f.Identity != "" {
			t.Errorf("the view of the hidden or unknown session %s has Found = %t and Identity = %q, want false and none",
				name, f.Found, f.Identity)
		}
		if rows := p.tables["claims"].rows; len(rows) > 0 {
			t.Errorf("the view of session %s lists the lock requests %+v, want none", name, rows)
		}
	}
	p = s.nextFrame(Request{View: "election", Name: "primary"})
	if f := p.objects["election"].(electionDetails); !f.Found || f.Value != "a" {
		t.Errorf("the view of the election has Found = %t and Value = %q, want true and a", f.Found, f.Value)
	}
	if got := p.tables["queue"].keys; !slices.Equal(got, []string{"2/2"}) {
		t.Errorf("the election's queue has the row keys %q, want only 2/2", got)
	}
	if f := s.nextFrame(Request{View: "election", Name: "none"}).objects["election"].(electionDetails); f.Found || f.Name != "none" {
		t.Errorf("the view of an unknown election has Found = %t and Name = %q, want false and \"none\"", f.Found, f.Name)
	}
}

// TestDetailViewsAreForbiddenWithoutPermission checks that the views of a lock, an election and a session need a permission.
func TestDetailViewsAreForbiddenWithoutPermission(t *testing.T) {
	s := newPageHarness(t)
	none := Among{Has: func(string) bool { return false }}
	s.part = &Part{Version: 1, Locks: none, Elections: none, Sessions: none}
	s.hidden.Store("sessions")
	for _, view := range []string{"lock", "election", "session"} {
		r := httptest.NewRequest(http.MethodPost, "/page/stream", strings.NewReader(`{"name":"1","view":"`+view+`"}`))
		w := httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer x")
		s.serveStream(w, r)
		if w.Code != http.StatusForbidden {
			t.Errorf("view %s responds with HTTP status %d, want 403", view, w.Code)
		}
	}
}

// TestOverviewListsRecentlyReleasedLocks checks that the overview lists recently released locks, newest first, as far as the reader's
// permissions allow.
func TestOverviewListsRecentlyReleasedLocks(t *testing.T) {
	s := newPageHarness(t)
	at := time.Now().Add(-time.Hour)
	s.applyOpsAt(at, acquireOp(1, 1, "a/first"), acquireOp(1, 2, "b/second"), acquireOp(1, 3, "a/held"))
	s.applyOpsAt(at.Add(time.Minute), &machine.Release{Session: 1, Sequence: 4, Name: "a/first", Token: 1})
	s.applyOps(&machine.Break{Name: "b/second", Token: 2, Reason: "it hangs", Force: true})
	recent := s.nextFrame(Request{View: "overview"}).tables["recent"]
	if !slices.Equal(recent.keys, []string{"b/second", "a/first"}) {
		t.Fatalf("the recently released locks are %q, want b/second and a/first", recent.keys)
	}
	broken, released := recent.rows[0].(recentRow), recent.rows[1].(recentRow)
	if broken.Ended != "broken" || released.Until-released.Since != 60_000 {
		t.Errorf("the first recently released lock ended as %q and the second was held for %d ms, want broken and 60000 ms",
			broken.Ended, released.Until-released.Since)
	}
	under := Among{Has: func(name string) bool { return strings.HasPrefix(name, "a/") }}
	s.part = &Part{Version: 1, Locks: under, Elections: under, Sessions: under}
	if got := s.nextFrame(Request{View: "overview"}).tables["recent"].keys; !slices.Equal(got, []string{"a/first"}) {
		t.Errorf("a reader restricted to a/ sees the recent locks %q, want only a/first", got)
	}
}

func TestLockListFitsIntoSpareMemoryAndReportsOmittedLocks(t *testing.T) {
	for entries, want := range map[int][]string{1: {"a", "contended"}, 3: {"a", "b", "contended"}} {
		s := newPageHarness(t)
		s.cfg.SpareMemory = func() int { return entries * indexedEntryBytes }
		s.applyOps(acquireOp(1, 1, "a"), acquireOp(1, 2, "b"), acquireOp(1, 3, "contended"), acquireOp(2, 1, "contended"))
		p := s.nextFrame(Request{View: "locks"})
		if got := slices.Sorted(slices.Values(p.tables["locks"].keys)); !slices.Equal(got, want) {
			t.Errorf("with memory for %d locks, the view lists %q, want %q", entries, got, want)
		}
		if omitted := p.objects["cell"].(cellSummary).LocksOmitted; omitted != (entries < 3) {
			t.Errorf("with memory for %d of 3 locks, LocksOmitted = %t, want %t", entries, omitted, !omitted)
		}
	}
}

func TestLockViewNamesOnlyOtherLocksThatViewerMaySee(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "a/cache", "a/db", "b/payroll"), acquireOp(2, 1, "a/db", "a/queue", "b/merger"))
	teamA := Among{Has: func(name string) bool { return strings.HasPrefix(name, "a/") }}
	for _, c := range []struct {
		part           *Part
		holder, waiter []string
	}{
		{nil, []string{"a/cache", "b/payroll"}, []string{"a/queue", "b/merger"}},
		{&Part{Locks: teamA, Elections: teamA, Sessions: teamA}, []string{"a/cache", ""}, []string{"a/queue", ""}},
	} {
		s.part = c.part
		p := s.nextFrame(Request{View: "lock", Name: "a/db"})
		if got := p.tables["holders"].rows[0].(holderRow).OtherLocks; !slices.Equal(got, c.holder) {
			t.Errorf("the holder's other locks are %q, want %q", got, c.holder)
		}
		if got := p.tables["queue"].rows[0].(waiterRow).OtherLocks; !slices.Equal(got, c.waiter) {
			t.Errorf("the waiter's other locks are %q, want %q", got, c.waiter)
		}
		if got := p.objects["lock"].(lockDetails).FirstWaiter.OtherLocks; !slices.Equal(got, c.waiter) {
			t.Errorf("the other locks of the first waiter in the header are %q, want %q", got, c.waiter)
		}
	}
}

func TestWarningAboutNodeEndsInTheFrameInWhichTheNodeServes(t *testing.T) {
	s := newPageHarness(t)
	hasWarning := func() bool {
		return slices.ContainsFunc(s.nextFrame(Request{View: "overview"}).tables["look"].rows, func(row any) bool {
			return row.(warnings.Warning).Kind == "node"
		})
	}
	if !hasWarning() {
		t.Fatal("the overview has no warning about the node that is down, want one")
	}
	status := s.cfg.Status(false)
	status.Nodes[1] = &api.NodeStatus{Name: "n2", Healthy: true, Role: "follower", State: "serving"}
	s.cfg.Status = func(bool) *api.StatusResponse { return status }
	if hasWarning() {
		t.Error("the overview warns about a node that serves, want no warning")
	}
}
