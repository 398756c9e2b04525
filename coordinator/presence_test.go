package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/testnet"
)

// longTTL keeps the tests' sessions alive without a keep-alive, which would clear a mark.
const longTTL = time.Hour

func (c *testClient) describeLock(name string) *api.LockInfo {
	c.t.Helper()
	return c.mustCall(&api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: name}}}).GetShowLock().GetLock()
}

func (c *testClient) mustAttach(session uint64) {
	c.t.Helper()
	c.mustCall(&api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: session}}})
}

// queueFor opens a session that waits for a lock.
func (c *testClient) queueFor(name string) (session uint64) {
	c.t.Helper()
	session = c.openSession(longTTL)
	if r := c.callAcquire(acquireRequest(session, 1, name)); r.GetAcquire().GetState() != api.ClaimState_CLAIM_QUEUED {
		c.t.Fatalf("the request for %q got %v, want CLAIM_QUEUED", name, r)
	}
	return session
}

// openWaitingFor returns a request that opens a session together with a claim.
func openWaitingFor(names ...string) *api.Request {
	return &api.Request{Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{
		Nonce: newNonce(), TtlMs: uint64(longTTL.Milliseconds()), CreatedUnixMs: time.Now().UnixMilli(),
		Acquire: acquireRequest(0, 0, names...),
	}}}
}

// lastApplied returns the index of the last entry that a node has applied.
func (c *testCluster) lastApplied(i int) uint64 {
	return c.nodes[i].defaultCell.loop.Group.Status().Applied
}

func TestWaiterIsPassedOverOnlyWhileNoNodeHasItsStream(t *testing.T) {
	type scene struct {
		*testCluster
		waiter  *testClient
		node    int // the waiter's node
		session uint64
	}
	move := func(s scene) { connectClient(s.t, s.addressOf((s.node+1)%3)).mustAttach(s.session) }
	leave := func(s scene) { _ = s.waiter.conn.Close() }
	stopNode := func(s scene) {
		stopServer(s.t, s.nodes[s.node])
		s.nodes[s.node] = nil
	}
	for name, test := range map[string]struct {
		steps      []func(scene) // each is followed by a pause of one second
		passedOver bool
	}{
		"the client closes its stream":      {[]func(scene){leave}, true},
		"the client moves, and then closes": {[]func(scene){move, leave}, false},
		"the client closes, and then moves": {[]func(scene){leave, move}, false},
		"the client's node is killed":       {[]func(scene){func(s scene) { s.killNode(s.node) }}, false},
		"the client's node stops":           {[]func(scene){stopNode}, false},
	} {
		t.Run(name, func(t *testing.T) {
			testnet.Run(t, func(t *testing.T) {
				c := newTestCluster(t, 3, nil)
				leader, follower := c.waitForLeader(), c.anyFollower()
				other, waiter := connectClient(t, c.addressOf(leader)), connectClient(t, c.addressOf(follower))
				holder := other.openSession(longTTL)
				token := other.mustAcquire(holder, 1, "x").GetToken()
				first, second := waiter.queueFor("x"), other.queueFor("x")
				for _, step := range test.steps {
					step(scene{c, waiter, follower, first})
					time.Sleep(time.Second)
				}
				other.callRelease(holder, 2, "x", token)
				want := first
				if test.passedOver {
					want = second
				}
				if got := other.describeLock("x").GetHolders()[0].GetSession(); got != want {
					t.Errorf("session %d has the lock, want %d; the first waiter was %d", got, want, first)
				}
			})
		})
	}
}

// TestRequestsInFlightAtCloseAreSetAside closes a stream before its session and its claims exist.
func TestRequestsInFlightAtCloseAreSetAside(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		other := connectClient(t, c.addressOf(c.waitForLeader()))
		other.mustAcquire(other.openSession(longTTL), 1, "x")
		a, b := connectClient(t, c.addressOf(c.anyFollower())), connectClient(t, c.addressOf(c.anyFollower()))
		session := a.openSession(longTTL)
		a.sendRequest(&api.Request{Op: &api.Request_Acquire{Acquire: acquireRequest(session, 1, "x")}})
		a.sendKeepAlive(session, 1)
		_ = a.conn.Close()
		b.sendRequest(openWaitingFor("x"))
		_ = b.conn.Close()
		time.Sleep(2 * time.Second)
		if l := other.describeLock("x"); l.GetWaiterCount() == 0 || l.GetDisconnectedCount() != l.GetWaiterCount() {
			t.Errorf("%d of %d waiters are disconnected, want all of at least one", l.GetDisconnectedCount(), l.GetWaiterCount())
		}
	})
}

// TestFleetThatReconnectsKeepsItsPlacesWithFewEntries moves more waiters than one command can handle from one node to another.
func TestFleetThatReconnectsKeepsItsPlacesWithFewEntries(t *testing.T) {
	const streams, sessionsPerStream, maxEntries = 20, 60, 40
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader := c.waitForLeader()
		other := connectClient(t, c.addressOf(leader))
		other.mustAcquire(other.openSession(longTTL), 1, "x", "y", "z")
		var old []*testClient
		var fleet []uint64
		for range streams {
			client := connectClient(t, c.addressOf(c.anyFollower()))
			var ids []uint64
			for range sessionsPerStream {
				ids = append(ids, client.sendRequest(openWaitingFor("x", "y", "z")))
			}
			for _, id := range ids {
				fleet = append(fleet, client.awaitResponse(id).GetOpenSession().GetSession())
			}
			old = append(old, client)
		}
		moved := connectClient(t, c.addressOf(leader))
		for _, session := range fleet {
			moved.mustAttach(session)
		}
		time.Sleep(time.Second) // The node's status lags.
		before := c.lastApplied(leader)
		for _, client := range old {
			_ = client.conn.Close()
		}
		time.Sleep(time.Second)
		if entries := c.lastApplied(leader) - before; entries > maxEntries {
			t.Errorf("the move of %d sessions took %d entries, want at most %d", len(fleet), entries, maxEntries)
		}
		l := other.describeLock("x")
		if int(l.GetWaiterCount()) != len(fleet) || l.GetDisconnectedCount() != 0 {
			t.Fatalf("%d of %d waiters are disconnected, want 0 of %d", l.GetDisconnectedCount(), l.GetWaiterCount(), len(fleet))
		}
		for i, w := range l.GetWaiters() {
			if w.GetSession() != fleet[i] {
				t.Fatalf("session %d has place %d, want session %d", w.GetSession(), i+1, fleet[i])
			}
		}
		_ = moved.conn.Close()
		eventually(t, fmt.Sprint("all ", len(fleet), " waiters to be disconnected"), func() bool {
			return int(other.describeLock("x").GetDisconnectedCount()) == len(fleet)
		})
	})
}

// TestCellBelowLevel8MarksNobody checks what a cluster does while it can still be rolled back.
func TestCellBelowLevel8MarksNobody(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(cfg *Config) { cfg.MaxLevel = int(machine.PresenceLevel) - 1 })
		other, waiter, nonce := connectClient(t, c.addressOf(0)), connectClient(t, c.addressOf(0)), newNonce()
		holder := other.openNonce(nonce, longTTL)
		other.mustAcquire(holder, 1, "x")
		waiter.queueFor("x")
		_ = waiter.conn.Close()
		time.Sleep(time.Second)
		report := &api.ReportDeathRequest{Session: holder, Nonce: nonce}
		r := other.callAndWait(&api.Request{Op: &api.Request_ReportDeath{ReportDeath: report}})
		if code := r.GetError().GetCode(); code != api.Code_NOT_ENABLED {
			t.Errorf("the report of a death got %v, want NOT_ENABLED", code)
		}
		l := other.describeLock("x")
		if got := l.GetHolders()[0].GetSession(); got != holder {
			t.Errorf("session %d has the lock, want %d", got, holder)
		}
		if l.GetWaiterCount() != 1 || l.GetDisconnectedCount() != 0 {
			t.Errorf("%d of %d waiters are disconnected, want 0 of 1", l.GetDisconnectedCount(), l.GetWaiterCount())
		}
	})
}

// TestNodesOwnCommandsTakeEffectWithAuthentication covers the commands that no client has authorized.
func TestNodesOwnCommandsTakeEffectWithAuthentication(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	st, session := b.loginAs("other"), sessions.ID(b.openSession("me"))
	b.sendRequest(st, acquireOf(b.openSession("other"), 1, "x")) // gives the history a revision
	m := b.server.cell.Machine()
	for _, op := range []machine.Op{
		&machine.Presence{Sessions: []sessions.ID{session}},
		&machine.Compact{Revision: m.Store().Revision()},
	} {
		code := machine.NotEnabled
		_ = b.Do(func() {
			b.server.cell.Submit(b.server.loop.Now(), op, func(r machine.Reply, _ error) { code = r.Code })
		})
		if code != machine.OK {
			t.Errorf("the node's %T got the code %d, want OK", op, code)
		}
	}
	if !m.Sessions().IsDisconnected(session) {
		t.Error("the session is not marked as disconnected")
	}
	b.stopAndCheck(st)
}
