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
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestSessionsWorkThroughFollowersAndCanReattachToAnotherNode(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader, follower := c.waitForLeader(), c.anyFollower()
		a, b := connectClient(t, c.addressOf(follower)), connectClient(t, c.addressOf(leader))
		// A follower forwards the requests of a session that was opened there.
		nonce := newNonce()
		first, second := a.openNonce(nonce, 30*time.Second), b.openSession(30*time.Second)
		if again := b.openNonce(nonce, 30*time.Second); again != first {
			t.Errorf("a repeated OpenSession with the same nonce returned session %d, want the original session %d", again, first)
		}
		grant := a.mustAcquire(first, 1, "x", "y")
		if again := b.mustAcquire(first, 1, "y", "x"); again.GetToken() != grant.GetToken() {
			t.Errorf("a repeated acquire with the same sequence number got token %d, want the original token %d",
				again.GetToken(), grant.GetToken())
		}
		// A keep-alive that a follower receives reaches the leader.
		a.sendKeepAlive(first, 1)
		a.awaitEvent("the keep-alive acknowledgement", func(r *api.Response) bool { return len(r.GetAlive().GetSessions()) > 0 })
		// A grant is pushed to a follower's stream.
		if q := b.callAcquire(acquireRequest(second, 1, "x")).GetAcquire(); q.GetState() != api.ClaimState_CLAIM_QUEUED {
			t.Fatalf("the acquire of a held lock got %v, want CLAIM_QUEUED", q)
		}
		other := 3 - leader - follower
		d := connectClient(t, c.addressOf(other))
		attach := &api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: second}}}
		at := d.mustCall(attach).GetAttachSession()
		l := at.GetClaims()
		if at.GetTtlMs() != 30_000 {
			t.Errorf("the attached session has a TTL of %d ms, want 30000", at.GetTtlMs())
		}
		if len(l) != 1 {
			t.Errorf("the attached session has the lock requests %v, want exactly 1", l)
		} else if l[0].GetSequence() != 1 || l[0].GetState() != api.ClaimState_CLAIM_QUEUED {
			t.Errorf("the attached session has the lock request {%v}, want sequence 1 and CLAIM_QUEUED", l[0])
		}
		if e := a.callRelease(first, 2, "x", grant.GetToken()).GetError(); e != nil {
			t.Fatalf("the release at a follower failed: %v", e)
		}
		e := d.claimEvent(second, 1)
		if e.GetGranted().GetToken() <= grant.GetToken() {
			t.Errorf("the waiter got the event %v, want a grant with a token above %d", e, grant.GetToken())
		}
		// Reads at any node see everything.
		list := d.mustCall(&api.Request{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{}}}).GetListLocks()
		if len(list.GetLocks()) != 1 || list.GetLocks()[0].GetName() != "x" {
			t.Errorf("ListLocks at the other follower got %v, want only the lock x", list)
		}
		// All nodes reject an unknown session.
		r := d.callAndWait(&api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: 99}}})
		if r.GetError().GetCode() != api.Code_SESSION_NOT_FOUND {
			t.Errorf("attaching an unknown session got %v, want SESSION_NOT_FOUND", r)
		}
	})
}

// TestWaitersAreGrantedAfterRaftLeaderKill checks that a waiter and a candidate at a follower get their grants although the Raft
// leader is killed.
func TestWaitersAreGrantedAfterRaftLeaderKill(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader, follower := c.waitForLeader(), c.anyFollower()
		a := connectClient(t, c.addressOf(follower))
		session := a.openSession(30 * time.Second)
		grant := a.mustAcquire(session, 1, "x")
		waiter := a.openSession(30 * time.Second)
		a.callAcquire(acquireRequest(waiter, 1, "x"))
		watched := a.startWatch(watchElections("e", "", 0))
		elected := a.mustLead(session, 2, "e", "one")
		a.mustQueue(waiter, 2, "e", "two")
		c.killNode(leader)
		// A request that is sent while there is no leader is answered by the next leader.
		resigned := a.sendRequest(resignRequest(session, 3, "e", elected.GetToken()))
		if e := a.callRelease(session, 4, "x", grant.GetToken()).GetError(); e != nil {
			t.Fatalf("the release during the leader change failed: %v", e)
		}
		if e := a.claimEvent(waiter, 1); e.GetGranted().GetToken() <= grant.GetToken() {
			t.Errorf("the waiter got the event %v, want a grant with a token above %d", e, grant.GetToken())
		}
		if e := a.awaitResponse(resigned).GetError(); e != nil {
			t.Fatalf("the resignation during the leader change failed: %v", e)
		}
		if two := a.claimEvent(waiter, 2).GetLeads(); two.GetTerm() != 2 {
			t.Errorf("the next candidate was elected with {%v}, want term 2", two)
		}
		list := a.collectEvents(watched, 2)
		one, two := infoOf(t, list[0].GetKv()), infoOf(t, list[1].GetKv())
		if one.GetTerm() != 1 || two.GetTerm() != 2 {
			t.Errorf("the watch delivered the terms %d and %d, want 1 and 2", one.GetTerm(), two.GetTerm())
		}
		if len(two.GetEnded()) != 1 {
			t.Errorf("the second watch event lists the ended leaderships %v, want exactly 1", two.GetEnded())
		}
		next := c.waitForLeader()
		hint := a.awaitEvent("the new leader", func(r *api.Response) bool {
			return r.GetLeader().GetEndpoint() == c.addressOf(next)
		}).GetLeader()
		if hint.GetNode() != c.nodes[next].Name() {
			t.Errorf("the leader hint is %v, want node %s", hint, c.nodes[next].Name())
		}
		// The node that comes back catches up and serves.
		back := c.startNode(leader, nil)
		waitReady(t, back)
		d := connectClient(t, back.ClientAddress())
		show := d.mustCall(&api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}}).GetShowLock()
		if l := show.GetLock().GetHolders(); len(l) != 1 || l[0].GetSession() != waiter {
			t.Errorf("the restarted node shows the lock as %v, want session %d as its only holder", show, waiter)
		}
	})
}

func TestFollowerServesStatusHashAndLeadershipTransfer(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		a := connectClient(t, c.addressOf(c.anyFollower()))
		session := a.openSession(30 * time.Second)
		a.mustAcquire(session, 1, "x")
		status := &api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}
		var s *api.StatusResponse
		eventually(t, "a status with three healthy nodes", func() bool {
			s = a.mustCall(status).GetStatus()
			healthy := 0
			for _, n := range s.GetNodes() {
				if n.GetHealthy() && n.GetEndpoint() != "" && n.GetVersion() == "test" && n.GetPeer() != "" && len(n.GetId()) == 16 {
					healthy++
				}
			}
			return healthy == 3 && s.GetLocks() == 1
		})
		if s.GetSessions() != 1 {
			t.Errorf("the status counts %d sessions, want 1", s.GetSessions())
		}
		if want := c.nodes[c.waitForLeader()].Name(); s.GetLeader() != want {
			t.Errorf("the status names the leader %q, want %q", s.GetLeader(), want)
		}
		if s.GetStateBytes() == 0 {
			t.Error("the status has a state size of 0 bytes, want more")
		}
		if s.GetNode() != a.hello.GetNode() {
			t.Errorf("the status is from node %q, want %q", s.GetNode(), a.hello.GetNode())
		}
		a.mustLead(session, 2, "e", "")
		a.mustQueue(a.openSession(30*time.Second), 1, "e", "")
		if s := a.mustCall(status).GetStatus(); s.GetElections() != 1 || s.GetCandidates() != 1 {
			t.Errorf("the status counts %d elections and %d candidates, want 1 and 1", s.GetElections(), s.GetCandidates())
		}
		h := a.mustCall(&api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{}}}).GetHash()
		if !h.GetEqual() {
			t.Errorf("Hash got %v, want equal states", h)
		}
		if nodes := h.GetNodes(); len(nodes) != 3 {
			t.Errorf("Hash lists the nodes %v, want 3 nodes", nodes)
		} else if nodes[0].GetHash() == "" || nodes[0].GetIndex() != nodes[2].GetIndex() {
			t.Errorf("Hash lists the nodes %v, want a hash for the first, and the same index for the first and the last", nodes)
		}
		// Leadership moves to the requested node, whichever node receives the request.
		for range 2 {
			to := c.nodes[c.anyFollower()].Name()
			r := a.mustCall(&api.Request{Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{Node: to}}}).
				GetTransferLeader()
			if r.GetLeader() != to || c.nodes[c.waitForLeader()].Name() != to {
				t.Errorf("a leadership transfer to %s got the response {%v}, and the leader is %s, want %[1]s as the leader in both",
					to, r, c.nodes[c.waitForLeader()].Name())
			}
		}
		r := a.callAndWait(&api.Request{Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{Node: "nobody"}}})
		if r.GetError().GetCode() != api.Code_NOT_FOUND {
			t.Errorf("a leadership transfer to an unknown node got %v, want NOT_FOUND", r)
		}
	})
}

// TestDeadNodeIsReportedAsUnhealthy checks that a dead node is reported as unhealthy as soon as its connections break, with the time
// since its last contact. A comparison of the state hashes names the missing node.
func TestDeadNodeIsReportedAsUnhealthy(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		gone := c.anyFollower()
		name := c.nodes[gone].Name()
		a := connectClient(t, c.addressOf(c.waitForLeader()))
		c.killNode(gone)
		eventually(t, "the dead node's role to be unknown", func() bool {
			for _, n := range a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().GetNodes() {
				if heard := time.Duration(n.GetHeardMs()) * time.Millisecond; n.GetName() == name && n.GetRole() == "unknown" {
					if heard > peers.MaxReportAge+2*time.Second || n.GetHealthy() {
						t.Errorf("the dead node has the status {%v}, want unhealthy and a last contact at most %v ago",
							n, peers.MaxReportAge+2*time.Second)
					}
					return true
				}
			}
			return false
		})
		h := a.mustCall(&api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{}}}).GetHash()
		for _, n := range h.GetNodes() {
			if (n.GetError() != "") != (n.GetName() == name) {
				t.Errorf("Hash has the entry {%v}, want an error for the dead node %s and for no other", n, name)
			}
		}
		if h.GetEqual() {
			t.Error("Hash reports equal = true while one node is dead, want false")
		}
	})
}

func TestLeaderlessNodeServesOnlyStatusAndSerializableReads(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.RequestTimeout = time.Second
			cfg.Tuning.ReadTimeout = time.Second
		})
		follower := c.anyFollower()
		a := connectClient(t, c.addressOf(follower))
		session := a.openSession(time.Minute)
		for i := range c.nodes {
			if i != follower {
				c.killNode(i)
			}
		}
		eventually(t, "the loss of the leader", func() bool { return c.nodes[follower].Leader() == "" })
		r := a.callAcquire(acquireRequest(session, 1, "x"))
		checkRetryableRejection(t, "an acquire without a leader", r.GetError(), api.Code_NO_LEADER)
		a = connectClient(t, c.addressOf(follower)) // a stale node keeps only connections without sessions and watches
		r = a.callAndWait(&api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}})
		if e := r.GetError(); e.GetCode() != api.Code_NO_LEADER {
			t.Errorf("ShowLock without a leader got %v, want NO_LEADER", r)
		}
		// Requests that need no leader still work.
		a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}})
		a.mustCall(&api.Request{Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("k"), Serializable: true}}})
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		if err := c.nodes[follower].CheckReady(ctx); !strings.Contains(fmt.Sprint(err), "leaderless") {
			t.Errorf("CheckReady without a leader = %v, want an error with \"leaderless\"", err)
		}
	})
}

func TestRaftLeaderTransfersLeadershipOnGracefulStop(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader, follower := c.waitForLeader(), c.anyFollower()
		a, b := connectClient(t, c.addressOf(leader)), connectClient(t, c.addressOf(follower))
		session := b.openSession(time.Minute)
		b.mustAcquire(session, 1, "x")
		waiter := a.openSession(time.Minute)
		a.callAcquire(acquireRequest(waiter, 1, "x"))
		term := c.nodes[follower].defaultCell.loop.Group.Status().Term
		stopServer(t, c.nodes[leader])
		c.nodes[leader] = nil
		if err := a.awaitStreamEnd(); !strings.Contains(fmt.Sprint(err), "the node is stopping") {
			t.Errorf("the stream ended with %v, want an error that says that the node is stopping", err)
		}
		last := a.awaitEvent("the stream's last error", func(r *api.Response) bool { return r.GetError() != nil }).GetError()
		if last.GetCode() != api.Code_UNAVAILABLE {
			t.Errorf("the stream's last error is %v, want UNAVAILABLE", last)
		}
		// The other nodes already have a new leader. It took one election, without waiting for an election timeout.
		next := c.waitForLeader()
		if now := c.nodes[next].defaultCell.loop.Group.Status().Term; now != term+1 {
			t.Errorf("the Raft term is %d after the leadership transfer, want %d", now, term+1)
		}
		b.mustAcquire(session, 2, "y")
	})
}

// TestReattachedSessionLearnsWhichLocksAndCampaignsEnded checks that a session that was disconnected when its leadership, its
// lock and its candidacy ended is told how they ended, whichever node it reconnects to.
func TestReattachedSessionLearnsWhichLocksAndCampaignsEnded(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		a, operator := connectClient(t, c.addressOf(0)), connectClient(t, c.addressOf(1))
		away, heir := a.openSession(time.Minute), operator.openSession(time.Minute)
		one := a.mustLead(away, 1, "e", "one")
		lock := a.mustAcquire(away, 2, "l")
		r := operator.callCampaign(&api.CampaignRequest{Session: heir, Sequence: 1, Name: "e"})
		if r.GetCampaign().GetState() != api.ClaimState_CLAIM_QUEUED {
			t.Fatalf("the successor's campaign got %v, want CLAIM_QUEUED", r)
		}
		operator.mustCall(&api.Request{
			Op: &api.Request_Acquire{Acquire: &api.AcquireRequest{Session: heir, Sequence: 2, Items: []*api.ClaimItem{{Name: "other"}}}},
		})
		q := campaignRequest(away, 3, "e", "again")
		q.WaitMs = 1
		a.callCampaign(q)
		_ = a.conn.Close()
		operator.mustCall(transferTo(0, 0, "e", one.GetToken(), heir))
		operator.mustCall(&api.Request{
			Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{Name: "l", Token: lock.GetToken(), Reason: "it hung"}},
		})
		b := connectClient(t, c.addressOf(2))
		want := map[uint64]api.Code{1: api.Code_CLAIM_TRANSFERRED, 2: api.Code_CLAIM_BROKEN, 3: api.Code_WAIT_TIMED_OUT}
		eventually(t, "the leadership, the lock and the campaign to be reported as ended", func() bool {
			r := b.mustCall(&api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: away}}}).
				GetAttachSession()
			for _, e := range r.GetEnded() {
				if want[e.GetSequence()] != e.GetError().GetCode() {
					t.Fatalf("the ended lock request or campaign is {%v}, want the code %v", e, want[e.GetSequence()])
				}
				if e.GetRevision() == 0 || e.GetSession() != away {
					t.Fatalf("the ended lock request or campaign is {%v}, want a revision and session %d", e, away)
				}
			}
			return len(r.GetEnded()) == 3 && len(r.GetClaims())+len(r.GetCandidacies()) == 0
		})
	})
}

// TestWatchMissesNothingWhenRaftLeaderIsKilled watches on a follower while the leader is killed. No event may be missing or
// duplicated.
func TestWatchMissesNothingWhenRaftLeaderIsKilled(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader, follower := c.waitForLeader(), c.anyFollower()
		a := connectClient(t, c.addressOf(follower))
		w := a.startWatch(watchKeys("k", "", 1))
		const n = 60
		for i := range n {
			if i == n/2 {
				c.killNode(leader)
			}
			for {
				r := a.callAndWait(putRequest("k", fmt.Sprint(i)))
				if r.GetError() == nil {
					break
				}
				// The write may have succeeded, in which case a retry would make the watch see the same value twice.
				got := a.mustCall(&api.Request{Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("k")}}}).GetRange().GetKvs()
				if len(got) == 1 && string(got[0].GetValue()) == fmt.Sprint(i) {
					break
				}
			}
		}
		checkValues(t, a.collectEvents(w, n), 0)
	})
}

// TestLockHolderIsToldOfWaiterAfterRaftLeaderKill checks that the node that a client fails over to also reports the lock's queue.
func TestLockHolderIsToldOfWaiterAfterRaftLeaderKill(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		all := []string{c.addressOf(0), c.addressOf(1), c.addressOf(2)}
		s, err := dialSDK(t, all).NewSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		l, err := s.Lock(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		contended := l.Contended()
		c.killNode(c.waitForLeader()) // the client is connected to the leader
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
	})
}

// A replica that starts on a node with a long uptime must keep its timers running after it has been the leader.
func TestLeaderWithLongUptimeFailsWritesAfterLosingQuorum(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.initialUptime, cfg.RequestTimeout = time.Hour, 3*time.Second })
		leader := c.waitForLeader()
		a := connectClient(t, c.addressOf(leader))
		a.mustPut("k", "v")
		c.killNode((leader + 1) % 3)
		c.killNode((leader + 2) % 3)
		if r := a.callAndWait(putRequest("k", "w")); r.GetError() == nil {
			t.Errorf("without a quorum, a write got %v, want an error", r)
		}
		code := a.callAndWait(putRequest("k", "x")).GetError().GetCode()
		if code != api.Code_NO_LEADER && code != api.Code_UNKNOWN_OUTCOME {
			t.Errorf("on the former leader, a write got %v, want NO_LEADER or UNKNOWN_OUTCOME", code)
		}
	})
}
