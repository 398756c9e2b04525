package coordinator

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/peers"
)

func TestForwardingAndReattaching(t *testing.T) {
	c := newCluster(t, 3, nil)
	leader, follower := c.leader(), c.follower()
	a, b := connect(t, c.address(follower)), connect(t, c.address(leader))
	// A session opened at a follower: its requests are forwarded.
	nonce := newNonce()
	first, second := a.openNonce(nonce, 30*time.Second), b.open(30*time.Second)
	if again := b.openNonce(nonce, 30*time.Second); again != first {
		t.Errorf("the same nonce opened session %d and then %d", first, again)
	}
	grant := a.granted(first, 1, "x", "y")
	if again := b.granted(first, 1, "y", "x"); again.GetToken() != grant.GetToken() {
		t.Errorf("the same sequence was granted with token %d and then %d", grant.GetToken(), again.GetToken())
	}
	// A keep-alive taken by a follower reaches the leader.
	a.beat(first, 1)
	a.event("alive", func(r *api.Response) bool { return len(r.GetAlive().GetSessions()) > 0 })
	// A grant is pushed to a follower's stream.
	if q := b.acquire(acquire(second, 1, "x")).GetAcquire(); q.GetState() != api.ClaimState_CLAIM_QUEUED {
		t.Fatalf("claim: %v", q)
	}
	other := 3 - leader - follower
	d := connect(t, c.address(other))
	attach := &api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: second}}}
	at := d.must(attach).GetAttachSession()
	if l := at.GetClaims(); at.GetTtlMs() != 30_000 || len(l) != 1 || l[0].GetSequence() != 1 || l[0].GetState() != api.ClaimState_CLAIM_QUEUED {
		t.Errorf("attached: %v", at)
	}
	if e := a.release(first, 2, "x", grant.GetToken()).GetError(); e != nil {
		t.Fatal(e)
	}
	e := d.claimEvent(second, 1)
	if e.GetGranted().GetToken() <= grant.GetToken() {
		t.Errorf("event: %v", e)
	}
	// Reads at any node see everything.
	list := d.must(&api.Request{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{}}}).GetListLocks()
	if len(list.GetLocks()) != 1 || list.GetLocks()[0].GetName() != "x" {
		t.Errorf("locks: %v", list)
	}
	// An unknown session is refused by all of them.
	r := d.call(&api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: 99}}})
	if r.GetError().GetCode() != api.Code_SESSION_NOT_FOUND {
		t.Errorf("attach of nothing: %v", r)
	}
}

// TestLeaderKilled checks that a waiter and a candidate at a follower get their grants although the Raft leader is killed.
func TestLeaderKilled(t *testing.T) {
	c := newCluster(t, 3, nil)
	leader, follower := c.leader(), c.follower()
	a := connect(t, c.address(follower))
	session := a.open(30 * time.Second)
	grant := a.granted(session, 1, "x")
	waiter := a.open(30 * time.Second)
	a.acquire(acquire(waiter, 1, "x"))
	watched := a.watch(watchElections("e", "", 0))
	elected := a.leads(session, 2, "e", "one")
	a.stands(waiter, 2, "e", "two")
	c.kill(leader)
	// What is asked while there is no leader is answered by the next one.
	resigned := a.send(resign(session, 3, "e", elected.GetToken()))
	if e := a.release(session, 4, "x", grant.GetToken()).GetError(); e != nil {
		t.Fatalf("release over a change of the leader: %v", e)
	}
	if e := a.claimEvent(waiter, 1); e.GetGranted().GetToken() <= grant.GetToken() {
		t.Errorf("event: %v", e)
	}
	if e := a.answer(resigned).GetError(); e != nil {
		t.Fatalf("resign over a change of the leader: %v", e)
	}
	if two := a.claimEvent(waiter, 2).GetLeads(); two.GetTerm() != 2 {
		t.Errorf("next: %v", two)
	}
	list := a.events(watched, 2)
	if one, two := infoOf(t, list[0].GetKv()), infoOf(t, list[1].GetKv()); one.GetTerm() != 1 || two.GetTerm() != 2 || len(two.GetEnded()) != 1 {
		t.Errorf("watched: %v, %v", one, two)
	}
	next := c.leader()
	hint := a.event("the new leader", func(r *api.Response) bool {
		return r.GetLeader().GetEndpoint() == c.address(next)
	}).GetLeader()
	if hint.GetNode() != c.nodes[next].Name() {
		t.Errorf("hint %v, want node %s", hint, c.nodes[next].Name())
	}
	// The node that comes back catches up and serves.
	back := c.start(leader, nil)
	waitReady(t, back)
	d := connect(t, back.ClientAddress())
	show := d.must(&api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}}).GetShowLock()
	if l := show.GetLock().GetHolders(); len(l) != 1 || l[0].GetSession() != waiter {
		t.Errorf("the node that came back shows %v", show)
	}
}

func TestStatusHashAndTransfer(t *testing.T) {
	c := newCluster(t, 3, nil)
	a := connect(t, c.address(c.follower()))
	session := a.open(30 * time.Second)
	a.granted(session, 1, "x")
	status := &api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}
	var s *api.StatusResponse
	eventually(t, "a status with three healthy nodes", func() bool {
		s = a.must(status).GetStatus()
		healthy := 0
		for _, n := range s.GetNodes() {
			if n.GetHealthy() && n.GetEndpoint() != "" && n.GetVersion() == "test" && n.GetPeer() != "" && len(n.GetId()) == 16 {
				healthy++
			}
		}
		return healthy == 3 && s.GetLocks() == 1
	})
	if s.GetSessions() != 1 || s.GetLeader() != c.nodes[c.leader()].Name() || s.GetStateBytes() == 0 || s.GetNode() != a.hello.GetNode() {
		t.Errorf("status: %v", s)
	}
	a.leads(session, 2, "e", "")
	a.stands(a.open(30*time.Second), 1, "e", "")
	if s := a.must(status).GetStatus(); s.GetElections() != 1 || s.GetCandidates() != 1 {
		t.Errorf("status: %v", s)
	}
	h := a.must(&api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{}}}).GetHash()
	if !h.GetEqual() || len(h.GetNodes()) != 3 || h.GetNodes()[0].GetHash() == "" || h.GetNodes()[0].GetIndex() != h.GetNodes()[2].GetIndex() {
		t.Errorf("hash: %v", h)
	}
	// Leadership goes where it is asked to, whoever is asked.
	for range 2 {
		to := c.nodes[c.follower()].Name()
		r := a.must(&api.Request{Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{Node: to}}}).GetTransferLeader()
		if r.GetLeader() != to || c.nodes[c.leader()].Name() != to {
			t.Errorf("asked for %s, answered %v, %s leads", to, r, c.nodes[c.leader()].Name())
		}
	}
	r := a.call(&api.Request{Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{Node: "nobody"}}})
	if r.GetError().GetCode() != api.Code_NOT_FOUND {
		t.Errorf("transfer to nobody: %v", r)
	}
}

// A node that is gone is not healthy as soon as its connections break, and it is said how
// long ago it was heard. A comparison of the state hashes names the missing node.
func TestStatusOfADeadNode(t *testing.T) {
	c := newCluster(t, 3, nil)
	gone := c.follower()
	name := c.nodes[gone].Name()
	a := connect(t, c.address(c.leader()))
	c.kill(gone)
	eventually(t, "the dead node is not healthy", func() bool {
		for _, n := range a.must(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().GetNodes() {
			if heard := time.Duration(n.GetHeardMs()) * time.Millisecond; n.GetName() == name && n.GetRole() == "unknown" {
				if heard > peers.MaxReportAge+2*time.Second || n.GetHealthy() {
					t.Errorf("the dead node: %v", n)
				}
				return true
			}
		}
		return false
	})
	h := a.must(&api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{}}}).GetHash()
	for _, n := range h.GetNodes() {
		if (n.GetError() != "") != (n.GetName() == name) {
			t.Errorf("node %v, %s is gone", n, name)
		}
	}
	if h.GetEqual() {
		t.Error("equal, although one node did not answer")
	}
}

func TestNoLeader(t *testing.T) {
	c := newCluster(t, 3, func(cfg *Config) {
		cfg.Patience = time.Second
		cfg.Tuning.ReadTimeout = time.Second
	})
	follower := c.follower()
	a := connect(t, c.address(follower))
	session := a.open(time.Minute)
	for i := range c.nodes {
		if i != follower {
			c.kill(i)
		}
	}
	eventually(t, "the loss of the leader", func() bool { return c.nodes[follower].Leader() == "" })
	r := a.acquire(acquire(session, 1, "x"))
	if e := r.GetError(); e.GetCode() != api.Code_NO_LEADER || !e.GetDefinite() || e.GetRetryAfterMs() == 0 {
		t.Errorf("acquire: %v", r)
	}
	a = connect(t, c.address(follower)) // a stale node keeps only connections without sessions and watches
	r = a.call(&api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}})
	if e := r.GetError(); e.GetCode() != api.Code_NO_LEADER {
		t.Errorf("show: %v", r)
	}
	// What needs no leader works.
	a.must(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}})
	a.must(&api.Request{Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("k"), Serializable: true}}})
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if err := c.nodes[follower].CheckReady(ctx); !strings.Contains(fmt.Sprint(err), "leaderless") {
		t.Errorf("readiness without a leader: got the error %v", err)
	}
}

func TestStopHandsOver(t *testing.T) {
	c := newCluster(t, 3, nil)
	leader, follower := c.leader(), c.follower()
	a, b := connect(t, c.address(leader)), connect(t, c.address(follower))
	session := b.open(time.Minute)
	b.granted(session, 1, "x")
	waiter := a.open(time.Minute)
	a.acquire(acquire(waiter, 1, "x"))
	term := c.nodes[follower].defaultCell.loop.Group.Status().Term
	stop(t, c.nodes[leader])
	c.nodes[leader] = nil
	if err := a.over(); !strings.Contains(fmt.Sprint(err), "the node is stopping") {
		t.Errorf("the end of the stream: got the error %v", err)
	}
	last := a.event("the reason", func(r *api.Response) bool { return r.GetError() != nil }).GetError()
	if last.GetCode() != api.Code_UNAVAILABLE {
		t.Errorf("the stream ended with %v", last)
	}
	// The others have a leader already: one election, and no waiting for it.
	next := c.leader()
	if now := c.nodes[next].defaultCell.loop.Group.Status().Term; now != term+1 {
		t.Errorf("term %d after the hand-over, want %d", now, term+1)
	}
	b.granted(session, 2, "y")
}

// A session that was not connected when its lead, its lock and its candidacy
// ended is told how, whichever node it comes back to.
func TestEndedWhileAway(t *testing.T) {
	c := newCluster(t, 3, nil)
	a, operator := connect(t, c.address(0)), connect(t, c.address(1))
	away, heir := a.open(time.Minute), operator.open(time.Minute)
	one := a.leads(away, 1, "e", "one")
	lock := a.granted(away, 2, "l")
	if r := a.campaign(&api.CampaignRequest{Session: heir, Sequence: 1, Name: "e"}); r.GetCampaign().GetState() != api.ClaimState_CLAIM_QUEUED {
		t.Fatalf("heir: %v", r)
	}
	a.must(&api.Request{Op: &api.Request_Acquire{Acquire: &api.AcquireRequest{Session: heir, Sequence: 2, Items: []*api.ClaimItem{{Name: "other"}}}}})
	q := campaign(away, 3, "e", "again")
	q.WaitMs = 1
	a.campaign(q)
	_ = a.conn.Close()
	operator.must(transferTo(0, 0, "e", one.GetToken(), heir))
	operator.must(&api.Request{Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{Name: "l", Token: lock.GetToken(), Reason: "it hung"}}})
	b := connect(t, c.address(2))
	want := map[uint64]api.Code{1: api.Code_CLAIM_TRANSFERRED, 2: api.Code_CLAIM_BROKEN, 3: api.Code_WAIT_TIMED_OUT}
	eventually(t, "the three ends", func() bool {
		r := b.must(&api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: away}}}).GetAttachSession()
		for _, e := range r.GetEnded() {
			if want[e.GetSequence()] != e.GetError().GetCode() || e.GetRevision() == 0 || e.GetSession() != away {
				t.Fatalf("told %v", e)
			}
		}
		return len(r.GetEnded()) == 3 && len(r.GetClaims())+len(r.GetCandidacies()) == 0
	})
}

// TestWatchOverLeaderChange watches at a follower while the leader is killed:
// nothing is missing and nothing comes twice.
func TestWatchOverLeaderChange(t *testing.T) {
	c := newCluster(t, 3, nil)
	leader, follower := c.leader(), c.follower()
	a := connect(t, c.address(follower))
	w := a.watch(watchKeys("k", "", 1))
	const n = 60
	for i := range n {
		if i == n/2 {
			c.kill(leader)
		}
		for {
			r := a.call(putRequest("k", fmt.Sprint(i)))
			if r.GetError() == nil {
				break
			}
			// It may have happened: the same value once more would be seen twice.
			got := a.must(&api.Request{Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("k")}}}).GetRange().GetKvs()
			if len(got) == 1 && string(got[0].GetValue()) == fmt.Sprint(i) {
				break
			}
		}
	}
	checkValues(t, a.events(w, n), 0)
}

// TestContendedAfterAFailover: the next node tells of the queue, too.
func TestContendedAfterAFailover(t *testing.T) {
	c := newCluster(t, 3, nil)
	all := []string{c.address(0), c.address(1), c.address(2)}
	s, err := dialSDK(t, all).NewSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l, err := s.Lock(t.Context(), "job")
	if err != nil {
		t.Fatal(err)
	}
	contended := l.Contended()
	c.kill(c.leader()) // which the client is connected to
	other, err := dialSDK(t, all).NewSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		_, err := other.Lock(t.Context(), "job")
		done <- err
	}()
	<-contended
	if err := errors.Join(l.Unlock(t.Context()), <-done); err != nil {
		t.Error(err)
	}
}

// A replica that starts on a node with a long uptime must keep its timers running after it has been the leader.
func TestFormerLeaderTimesOutRequestsAfterLongUptime(t *testing.T) {
	c := newCluster(t, 3, func(cfg *Config) { cfg.initialUptime, cfg.Patience = time.Hour, 3*time.Second })
	leader := c.leader()
	a := connect(t, c.address(leader))
	a.put("k", "v")
	c.kill((leader + 1) % 3)
	c.kill((leader + 2) % 3)
	if r := a.call(putRequest("k", "w")); r.GetError() == nil {
		t.Errorf("without a quorum, a write got %v", r)
	}
	if code := a.call(putRequest("k", "x")).GetError().GetCode(); code != api.Code_NO_LEADER && code != api.Code_UNKNOWN_OUTCOME {
		t.Errorf("on the former leader, a write got %v", code)
	}
}
