package peers

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// trio is three voters, and perhaps learners, with a clock that the test moves. The first one leads. Entries and messages reach all at
// once.
type trio struct {
	now   time.Duration
	index uint64
	nodes []*node
	todo  []func()
	sent  int // messages

	leader raftnode.NodeID // only for the Raft status
	term   uint64
}

// node is all that the peers of one have around them.
type node struct {
	*Peers
	of          *trio
	ahead       time.Duration // of its wall clock
	divergedAt  uint64
	down        bool                         // it has no ticks
	cut         raftnode.NodeID              // what it sends there is lost
	changing    func(raftnode.Member, error) // ends the change that it makes
	site        testSite
	slowDiskAt  time.Duration     // see [raftnode.Status.SlowDiskAt]
	handedTo    []raftnode.NodeID // the targets of its leadership transfers
	unreachable raftnode.NodeID   // it has no connection to this node
}

func newTrio(t *testing.T) *trio { return newTrioWith(t, 0) }

func newTrioWith(t *testing.T, learners raftnode.NodeID) *trio {
	c := newSilentTrio(t, learners, machine.Newest)
	c.pass(time.Second)
	return c
}

// newSilentTrio returns nodes that have a leader, but have not exchanged reports yet.
func newSilentTrio(t *testing.T, learners raftnode.NodeID, level machine.Level) *trio {
	c := &trio{now: time.Second}
	for id := raftnode.NodeID(1); id <= 3+learners; id++ {
		n := &node{of: c, site: testSite{now: &c.now}}
		wall := func() int64 { return 1_800_000_000_000 + (c.now + n.ahead).Milliseconds() }
		own := cell.New(cell.Config{
			Self: id, Boot: 1, Wall: wall, Send: func(raftnode.NodeID, []byte) bool { return true },
			Output: func(out machine.Output) { n.HashSnapshots(out.Hashes) }, Leadership: func(raftnode.NodeID) {}, Restored: func() {},
		})
		t.Cleanup(own.Machine().Close)
		n.Peers = New(Config{
			Cell: own, Self: raftnode.AdvertisedAddress{Node: id, Name: fmt.Sprint("n", uint64(id))}, Endpoint: "h:1", Version: "test",
			Now: func() time.Duration { return c.now }, Wall: wall, Node: process{}, Background: background{n: n}, Log: process{},
			Replicas: func() []*api.CellReplica { return []*api.CellReplica{{}} }, Site: &n.site,
			Connected: func(id raftnode.NodeID) bool { return id != n.unreachable },
		})
		n.Join(n)
		c.nodes = append(c.nodes, n)
	}
	c.apply((&machine.Header{Level: level}).Append(nil))
	c.nodes[0].cell.Lead(1)
	for _, n := range c.nodes[1:] {
		n.cell.StepDown(1)
	}
	return c
}

func (c *trio) apply(entry []byte) {
	c.index++
	for _, n := range c.nodes {
		_ = n.cell.Apply([]raftnode.Entry{{Index: c.index, Term: 1, Data: entry}})
	}
}

// pass lets time pass at once, and gives all a tick.
func (c *trio) pass(d time.Duration) {
	c.now += d
	for _, n := range c.nodes {
		if !n.down {
			n.Tick()
		}
	}
	c.run()
}

func (c *trio) run() {
	if leader := c.nodes[0].cell; leader.Leading() {
		entries, _ := leader.Propose(c.now, 1<<20)
		for _, e := range entries {
			c.apply(e)
		}
	}
	for ; len(c.todo) > 0; c.todo = c.todo[1:] {
		c.todo[0]()
	}
}

func (n *node) Status() (s raftnode.Status) {
	s.SlowDiskAt, s.Leader, s.Term = n.slowDiskAt, n.of.leader, n.of.term
	for _, m := range n.of.nodes {
		s.Members = append(s.Members, raftnode.Member{ID: m.self, Name: m.cfg.Self.Name, Learner: m.self > 3})
	}
	return s
}

func (n *node) Send(to raftnode.NodeID, payload []byte) bool {
	if to == n.unreachable {
		return false
	}
	n.of.sent++
	if to != n.cut {
		n.of.todo = append(n.of.todo, func() { n.of.nodes[to-1].Receive(n.self, payload) })
	}
	return true
}

func (n *node) ReadIndex(done func(error)) error {
	n.of.todo = append(n.of.todo, func() { done(nil) })
	return nil
}

type process struct {
	Node
	losses map[raftnode.NodeID]uint64
}

func (process) Facts() Facts                           { return Facts{} }
func (process) Memory() (needed, unread, limit uint64) { return 1, 0, 0 }
func (p process) Losses(id raftnode.NodeID) uint64     { return p.losses[id] }
func (process) AddressOf(m raftnode.Member) string     { return m.Address }
func (process) Became(State)                           {}
func (process) Hint(*api.LeaderHint)                   {}
func (process) Info(string, ...any)                    {}
func (process) Warn(string, ...any)                    {}
func (process) Error(string, ...any)                   {}

type background struct {
	Background
	n *node
}

func (background) NotePlaces([]raftnode.AdvertisedAddress) {}
func (b background) StopDiverged(index uint64)             { b.n.divergedAt = index }

func (b background) Change(_ *api.ChangeMemberRequest, done func(raftnode.Member, error)) {
	b.n.changing = done
}

func (b background) HandOver(to raftnode.NodeID, failed func(error)) {
	b.n.handedTo = append(b.n.handedTo, to)
	b.n.of.todo = append(b.n.of.todo, func() { failed(errors.New("it is behind")) })
}

func (b background) Hash(next func([]byte) ([]byte, bool, bool), took func([sha256.Size]byte)) {
	b.n.of.todo = append(b.n.of.todo, func() {
		sum := sha256.New()
		for last := false; !last; {
			var piece []byte
			piece, last, _ = next(nil)
			sum.Write(piece)
		}
		took([sha256.Size]byte(sum.Sum(nil)))
	})
}

// TestStatusFlagsOnlyTheNodeWhoseClockIsWrong checks that a node whose clock differs from the majority reports a wrong clock, and
// that the other nodes do not.
func TestStatusFlagsOnlyTheNodeWhoseClockIsWrong(t *testing.T) {
	for _, ahead := range []time.Duration{time.Minute, -time.Hour, 100 * 365 * 24 * time.Hour} {
		c := newTrio(t)
		c.nodes[1].ahead = ahead
		c.pass(time.Second)
		c.pass(time.Second)
		for i, n := range c.nodes[0].Overview().GetNodes() {
			if want := []State{Serving, WrongClock, Serving}[i]; n.GetState() != string(want) || !n.GetHealthy() {
				t.Errorf("with n2's clock %v ahead, %s has the state %q and healthy = %t, want %q and true",
					ahead, n.GetName(), n.GetState(), n.GetHealthy(), want)
			}
		}
	}
}

func TestReportInFlightDoesNotMakeDisconnectedNodeHealthy(t *testing.T) {
	for _, tc := range []struct {
		name        string
		unreachable raftnode.NodeID
		reports     int
		wantHealthy bool
	}{
		{"report in flight", 2, 1, false},
		{"two reports in flight", 2, 2, false},
		{"connection restored", 0, 1, true},
		{"node keeps reporting", 2, 5, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newTrio(t)
			c.pass(time.Second)
			here := c.nodes[0]
			here.cfg.Node, here.unreachable = process{losses: map[raftnode.NodeID]uint64{2: 1}}, tc.unreachable
			c.nodes[1].cfg.Endpoint = "moved:1"
			for range tc.reports {
				c.pass(reportInterval)
			}
			got := here.Overview().GetNodes()[1]
			if got.GetEndpoint() != "moved:1" {
				t.Errorf("the endpoint is %q, want moved:1 from the last report", got.GetEndpoint())
			}
			if got.GetHealthy() != tc.wantHealthy {
				t.Errorf("after a lost connection, the status is {%v}, want healthy = %t", got, tc.wantHealthy)
			}
		})
	}
}

// TestStatusReportsFromNewerVersionsAreAccepted checks that a node accepts status reports from a later version, which may have
// unknown states and further fields.
func TestStatusReportsFromNewerVersionsAreAccepted(t *testing.T) {
	c := newTrio(t)
	here, later := c.nodes[0], c.nodes[1].localReport()
	later.healthy, later.state, later.frontends = false, "a-later-word", "frontends"
	later.plainText = &api.PlainText{ClientsIdleMs: 5, PeersIdleMs: 7} // the later version's additions follow all current fields
	here.Receive(2, append(later.appendEncoded([]byte{messageReport}), "and more"...))
	got := here.Overview().GetNodes()[1]
	if got.GetHealthy() {
		t.Error("an unhealthy node of a later version is shown as healthy, want unhealthy")
	}
	if got.GetState() != later.state {
		t.Errorf("a node of a later version is shown in the state %q, want %q", got.GetState(), later.state)
	}
	if got.GetRole() == "unknown" {
		t.Error("a node of a later version is shown with the role unknown, want its reported role")
	}
	if got := here.Overview().GetNodes()[1].GetPlainText(); got.GetClientsIdleMs() != 5 || got.GetPeersIdleMs() != 7 {
		t.Errorf("the idle times of the plaintext ports are %v, want %v", got, later.plainText)
	}
}

// TestHourlyHashCheckStopsADivergedNode checks that all nodes hash their states automatically once an hour, and that a node with a
// diverged state stops.
func TestHourlyHashCheckStopsADivergedNode(t *testing.T) {
	c := newTrio(t)
	c.pass(consistencyCheckInterval / 2)
	if len(c.nodes[0].hashes.localHashes) != 0 {
		t.Fatalf("the leader has %d state hashes after half the check interval, want 0", len(c.nodes[0].hashes.localHashes))
	}
	c.pass(consistencyCheckInterval / 2)
	for _, n := range c.nodes {
		hs, name := n.hashes, n.cfg.Self.Name
		if len(hs.localHashes) != 1 {
			t.Fatalf("%s has %d hashes of its own state after one interval, want 1", name, len(hs.localHashes))
		}
		if got := len(hs.peerHashes[hs.localHashes[0].index]); got != 2 {
			t.Fatalf("%s has the hashes of %d peers, want 2", name, got)
		}
		if len(hs.divergedAt) != 0 {
			t.Fatalf("%s reports the diverged nodes %v, want none", name, hs.divergedAt)
		}
	}
	tx := c.nodes[2].machine().Store().Begin()
	tx.Set('x', []byte("k"), []byte("spoilt"))
	tx.Commit()
	c.pass(consistencyCheckInterval)
	for i, n := range c.nodes {
		if (n.divergedAt != 0) != (i == 2) || n.Overview().GetNodes()[2].GetDiffersIndex() == 0 {
			t.Errorf("%s stopped at entry %d and reports n3 as diverged at entry %d (0 means never), "+
				"want only n3 to stop and every node to report n3 as diverged",
				n.cfg.Self.Name, n.divergedAt, n.Overview().GetNodes()[2].GetDiffersIndex())
		}
	}
}

// TestFailedLeadershipTransferReportsItsReason checks that the node that received a leadership transfer request learns why the
// transfer failed.
func TestFailedLeadershipTransferReportsItsReason(t *testing.T) {
	c := newTrio(t)
	poll, e := c.nodes[1].Transfer("n3")
	if e != nil {
		t.Fatalf("the leadership transfer was rejected: %v", e)
	}
	if r := poll(false); r != nil {
		t.Fatalf("the leadership transfer finished immediately with %v, want it pending", r)
	}
	c.run()
	if e := poll(false).GetError(); e.GetMessage() != `leadership transfer to "n3" failed: it is behind` ||
		len(c.nodes[1].transfers.pending) != 0 {
		t.Errorf("the transfer returned %v and left %d pending transfers, want the leader's reason \"it is behind\" and 0",
			e, len(c.nodes[1].transfers.pending))
	}
}

// TestMembershipChangeIsForwardedToTheLeader checks that a membership change is forwarded to the leader, and that the response
// comes back. A stopping node rejects the change only if it has not forwarded it to a leader. Otherwise a client would retry the
// removal of that same node, and be told that there is no such member.
func TestMembershipChangeIsForwardedToTheLeader(t *testing.T) {
	c := newTrio(t)
	asked, q := c.nodes[1], &api.ChangeMemberRequest{Change: api.MemberChange_REMOVE_MEMBER, Node: "n3"}
	if e := asked.Change(q)(true).GetError(); e.GetCode() != api.Code_UNAVAILABLE || !e.GetDefinite() {
		t.Errorf("a change that was stopped before it was forwarded returned code %v with definite = %t, want UNAVAILABLE and true",
			e.GetCode(), e.GetDefinite())
	}
	stopped, answered := asked.Change(q), asked.Change(q)
	if stopped(false) != nil || answered(false) != nil {
		t.Fatal("a membership change has a response before the leader has responded, want it pending")
	}
	c.run()
	if e := stopped(true).GetError(); e.GetCode() != api.Code_UNKNOWN_OUTCOME || e.GetDefinite() {
		t.Errorf("a change that was stopped after it was forwarded returned code %v with definite = %t, want UNKNOWN_OUTCOME and false",
			e.GetCode(), e.GetDefinite())
	}
	c.nodes[0].changing(raftnode.Member{ID: 3}, nil)
	c.run()
	if r := answered(false); r.GetChangeMember().GetId() != IDText(3) || len(asked.changes.pending) != 0 {
		t.Errorf("the change returned %v and left %d pending changes, want member %s and 0", r, len(asked.changes.pending), IDText(3))
	}
}

func TestAbandonedReplicaStatusQueriesAreEvicted(t *testing.T) {
	c := newTrio(t)
	n := c.nodes[0]
	for range 2 * maxSurveys {
		n.Survey()
	}
	if open := len(n.surveys.responses); open > maxSurveys {
		t.Errorf("%d replica status queries are open, want at most %d", open, maxSurveys)
	}
	survey := n.Survey()
	survey(false)
	c.run()
	if replicas, done := survey(false); !done || len(replicas) != 3 {
		t.Errorf("the next replica status query returned %d replicas and done = %t, want 3 and true", len(replicas), done)
	}
}

// TestReplicaStatusQueryWaitsLongerIfSilentNodeIsConnected checks that a distant node whose reports are late still counts, and that a node
// without a connection delays a survey only briefly.
func TestReplicaStatusQueryWaitsLongerIfSilentNodeIsConnected(t *testing.T) {
	for connected, want := range map[bool]time.Duration{true: time.Second, false: 250 * time.Millisecond} {
		c := newTrio(t)
		here := c.nodes[0]
		c.nodes[2].cut = here.self
		if !connected {
			here.unreachable = 3
		}
		c.pass(2 * MaxReportAge)
		began, survey := c.now, here.Survey()
		for _, done := survey(false); !done; _, done = survey(false) {
			c.pass(50 * time.Millisecond)
		}
		if got := c.now - began; got != want {
			t.Errorf("with one unresponsive node (connected: %t), the replica status query took %v, want %v", connected, got, want)
		}
	}
}
