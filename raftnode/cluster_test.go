package raftnode

import (
	"cmp"
	crand "crypto/rand"
	"errors"
	"fmt"
	"hash"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// simCluster runs replicas in virtual time on one goroutine. Messages take time, and can be blocked, lost and duplicated.
// The seed determines the whole run.
type simCluster struct {
	t        testing.TB
	now      time.Duration
	rng      *rand.Rand
	tuning   Tuning
	nodes    []*simNode
	inFlight []delivery // the messages in flight, by arrival time
	sent     uint64

	onSend    func(from *simNode, m *raftpb.Message) // if set, called first with every message
	blocked   map[[2]NodeID]bool                     // the blocked links, as from and to
	loss      float64
	roundTrip func(a, b NodeID) time.Duration // if set, the distance between two nodes, which adds to the usual delay
	committed map[uint64]string               // the entry that the first replica applied at each index
	trace     hash.Hash64
}

type simNode struct {
	c       *simCluster
	id      NodeID
	initial []Member
	fs      *memdisk.Disk
	machine *recordingMachine
	replica *Replica
	in      Inputs
	due     time.Duration
	err     error // the reason why the node is down
	members []Member
	paused  bool
	slow    time.Duration // the extra duration of a log write
	write   func()        // the write in progress
	ends    time.Duration // when the write in progress ends
	busy    time.Duration // until when the last turn waits for that write

	failSnapshots int // the number of outgoing snapshots to drop
}

type delivery struct {
	at      time.Duration
	order   uint64
	to      NodeID
	deliver func(*simNode)
}

func smallTuning() Tuning {
	return Tuning{SegmentBytes: 16 << 10, SnapshotEntries: 1 << 40, SnapshotBytes: 1 << 40}
}

// seededReader returns deterministic random bytes, from which raft draws its election timeouts.
type seededReader struct{ r *rand.Rand }

func (s seededReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(s.r.Uint32())
	}
	return len(p), nil
}

func newSimCluster(t testing.TB, seed uint64, n int, tuning Tuning) *simCluster {
	old := crand.Reader
	crand.Reader = seededReader{rand.New(rand.NewPCG(seed, 99))}
	t.Cleanup(func() { crand.Reader = old })
	c := &simCluster{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)), tuning: tuning,
		blocked: map[[2]NodeID]bool{}, committed: map[uint64]string{}, trace: fnv.New64a(),
	}
	var initial []Member
	for i := range n {
		initial = append(initial, Member{ID: NodeID(i + 1), Name: fmt.Sprintf("n%d", i+1), Address: fmt.Sprintf("n%d:1", i+1)})
	}
	for i := range n {
		c.addNode(NodeID(i+1), initial)
	}
	return c
}

// addNode creates and starts a node.
func (c *simCluster) addNode(id NodeID, initial []Member) *simNode {
	n := &simNode{c: c, id: id, initial: initial, fs: memdisk.New()}
	c.nodes = append(c.nodes, n)
	n.startReplica()
	if n.err != nil {
		c.t.Fatalf("node %v failed to start: %v", id, n.err)
	}
	return n
}

func (c *simCluster) nodeByID(id NodeID) *simNode {
	for _, n := range c.nodes {
		if n.id == id {
			return n
		}
	}
	return nil
}

func (n *simNode) startReplica() {
	n.machine = &recordingMachine{onApply: n.checkApplied}
	n.in, n.write = Inputs{}, nil
	n.replica, n.err = NewReplica(ReplicaConfig{
		Cluster: 7, Group: 1, Node: n.id, FS: n.fs, Dir: "/data/g", Initial: n.initial, Machine: n.machine, Outbox: n, Writer: n,
		MembersChanged: func(m []Member, _ []NodeID) { n.members = m },
		RoundTrip:      func(to NodeID) time.Duration { return n.c.roundTripBetween(n.id, to) },
		Tuning:         n.c.tuning, Rand: rand.New(rand.NewPCG(n.c.rng.Uint64(), 2)), Logger: zerolog.Nop(),
	})
	n.due = n.c.now
	if n.err != nil {
		n.replica = nil
	}
}

// checkApplied checks that all replicas apply the same entry at every index.
func (n *simNode) checkApplied(e Entry) {
	what := fmt.Sprintf("%d:%s", e.Term, e.Data)
	if first, ok := n.c.committed[e.Index]; !ok {
		n.c.committed[e.Index] = what
	} else if first != what {
		n.c.t.Fatalf("node %v applied %q at index %d, want %q, which another node applied there", n.id, what, e.Index, first)
	}
	fmt.Fprintf(n.c.trace, "%v/%v/%d/%s\n", n.c.now, n.id, e.Index, what)
}

func (n *simNode) isUp() bool { return n.replica != nil }

// crashNode stops the node as a power cut does. If broken is set, the other nodes see their connections to the node break.
func (n *simNode) crashNode(s memdisk.Survival, broken bool) {
	n.fs.SetHook(nil)
	n.fs.Crash(s)
	n.replica, n.err = nil, errors.New("crashed")
	if !broken {
		return
	}
	for _, other := range n.c.nodes {
		if other.isUp() && other != n {
			n.c.sendDelayed(n.id, other.id, func(o *simNode) { o.in.Lost = append(o.in.Lost, n.id) })
		}
	}
}

// sendDelayed calls deliver at a node after a delay, unless the link is blocked by then or the message is lost.
func (c *simCluster) sendDelayed(from, to NodeID, deliver func(*simNode)) {
	if c.blocked[[2]NodeID{from, to}] || c.rng.Float64() < c.loss {
		return
	}
	copies := 1
	if c.loss > 0 && c.rng.IntN(50) == 0 {
		copies = 2
	}
	for range copies {
		delay := 200*time.Microsecond + time.Duration(c.rng.Int64N(int64(800*time.Microsecond)))
		if c.loss > 0 && c.rng.IntN(100) == 0 {
			delay += time.Duration(c.rng.Int64N(int64(300 * time.Millisecond)))
		}
		c.deliverAt(c.now+delay+c.roundTripBetween(from, to)/2, to, deliver)
	}
}

func (c *simCluster) roundTripBetween(a, b NodeID) time.Duration {
	if c.roundTrip == nil {
		return 0
	}
	return c.roundTrip(a, b)
}

// deliverAt calls deliver at a node at the given time.
func (c *simCluster) deliverAt(when time.Duration, to NodeID, deliver func(*simNode)) {
	c.sent++
	l := delivery{when, c.sent, to, deliver}
	at, _ := slices.BinarySearchFunc(c.inFlight, l, func(a, b delivery) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.order, b.order))
	})
	c.inFlight = slices.Insert(c.inFlight, at, l)
}

// writeDuration is how long a write of the log takes.
const writeDuration = 300 * time.Microsecond

// Start implements Writer. A write that follows an awaited write in the same turn starts when that write has ended.
func (n *simNode) Start(write func()) {
	n.write, n.ends = write, max(n.c.now, n.busy)+writeDuration+n.slow
	n.c.deliverAt(n.ends, n.id, func(*simNode) {
		if n.write != nil && n.ends <= n.c.now {
			n.Wait()
		}
	})
}

// Wait implements Writer.
func (n *simNode) Wait() {
	write := n.write
	n.write, n.busy = nil, n.ends
	write()
	n.in.Synced += writeDuration + n.slow
}

// Flush implements Outbox.
func (n *simNode) Flush() {}

// Send implements Outbox. Messages are encoded as on the wire, so that no memory is shared.
func (n *simNode) Send(m *raftpb.Message) {
	if from := NodeID(m.GetFrom()); from != n.id {
		n.c.t.Errorf("node %v sent a %v with node %v as its sender, want its own ID", n.id, m.GetType(), from)
	}
	if n.c.onSend != nil {
		n.c.onSend(n, m)
	}
	b, err := proto.Marshal(m)
	if err != nil {
		n.c.t.Fatal(err)
	}
	n.c.sendDelayed(n.id, NodeID(m.GetTo()), func(o *simNode) {
		m := &raftpb.Message{}
		if err := proto.Unmarshal(b, m); err != nil {
			n.c.t.Fatal(err)
		}
		o.in.Messages = append(o.in.Messages, PeerMessage{From: n.id, Message: m, At: n.c.now})
	})
}

// SendSnapshot implements Outbox. The outcome is always reported exactly once.
func (n *simNode) SendSnapshot(m *raftpb.Message, open func() (io.ReadCloser, error)) {
	c, to, index := n.c, NodeID(m.GetTo()), m.GetSnapshot().GetMetadata().GetIndex()
	reported := false
	result := func(err error) {
		if reported || !n.isUp() {
			return
		}
		reported = true
		n.in.SnapshotsSent = append(n.in.SnapshotsSent, SnapshotResult{to, index, err})
		n.due = c.now
	}
	if n.failSnapshots > 0 {
		n.failSnapshots--
		result(errors.New("the connection broke"))
		return
	}
	// This imitates the transport's timeout.
	c.deliverAt(c.now+time.Second, n.id, func(*simNode) { result(errors.New("no answer")) })
	r, err := open()
	if err != nil {
		return
	}
	content, err := io.ReadAll(r)
	_ = r.Close()
	if err != nil {
		return
	}
	b, _ := proto.Marshal(m)
	c.sendDelayed(n.id, to, func(o *simNode) {
		m := &raftpb.Message{}
		if err := proto.Unmarshal(b, m); err != nil {
			c.t.Fatal(err)
		}
		path, err := Spool(o.fs, "/data/g", 7, 1, m, strings.NewReader(string(content)))
		if err != nil {
			return
		}
		o.in.Snapshots = append(o.in.Snapshots, ReceivedSnapshot{From: n.id, Message: m, Path: path, Done: func(err error) {
			c.sendDelayed(o.id, n.id, func(*simNode) { result(err) })
		}})
	})
}

// runTurn runs one turn of the node's replica.
func (n *simNode) runTurn() {
	in := n.in
	n.in = Inputs{}
	out, err := n.replica.Turn(n.c.now, in)
	if err != nil {
		n.err, n.replica = err, nil
		return
	}
	n.due = out.Next
	if out.Busy {
		n.due = n.c.now
	}
	n.due = max(n.due, n.busy)
	for _, trouble := range n.machine.violations {
		n.c.t.Fatalf("node %v broke the state machine's contract: %s", n.id, trouble)
	}
	if n.due < n.c.now {
		n.c.t.Fatalf("node %v scheduled its next Turn call at %v, want no earlier than the current time %v", n.id, n.due, n.c.now)
	}
}

// runNextEvent advances to the next event, by at most a tick.
func (c *simCluster) runNextEvent() {
	next := c.now + 50*time.Millisecond
	if len(c.inFlight) > 0 {
		next = c.inFlight[0].at
	}
	for _, n := range c.nodes {
		if n.isUp() && !n.paused {
			next = min(next, n.due)
		}
	}
	c.now = max(c.now, next)
	for len(c.inFlight) > 0 && c.inFlight[0].at <= c.now {
		l := c.inFlight[0]
		c.inFlight = c.inFlight[1:]
		if n := c.nodeByID(l.to); n != nil && n.isUp() {
			l.deliver(n)
			n.due = max(c.now, n.busy)
		}
	}
	for _, n := range c.nodes {
		if n.isUp() && !n.paused && n.due <= c.now {
			n.runTurn()
		}
	}
}

// runFor lets time pass.
func (c *simCluster) runFor(d time.Duration) {
	for end := c.now + d; c.now < end; {
		c.runNextEvent()
	}
}

// runUntil lets time pass until a condition holds.
func (c *simCluster) runUntil(what string, limit time.Duration, holds func() bool) time.Duration {
	c.t.Helper()
	begin := c.now
	for !holds() {
		if c.now-begin > limit {
			for _, n := range c.nodes {
				if n.isUp() {
					s := n.replica.Status()
					c.t.Logf("node %v: %v term %d leader %v leading %v last %d commit %d applied %d followers %+v",
						n.id, s.Role, s.Term, s.Leader, s.Leading, s.Last, s.Commit, s.Applied, s.Followers)
				} else {
					c.t.Logf("node %v: down: %v", n.id, n.err)
				}
			}
			c.t.Fatalf("timed out after %v of simulated time waiting for %s", limit, what)
		}
		c.runNextEvent()
	}
	return c.now - begin
}

// waitForLeader waits until a node is the leader, and returns that node.
func (c *simCluster) waitForLeader() *simNode {
	c.t.Helper()
	var found *simNode
	c.runUntil("an election", 10*time.Second, func() bool {
		found = nil
		for _, n := range c.nodes {
			if n.isUp() && n.machine.leaderTerm != 0 && (found == nil || n.machine.leaderTerm > found.machine.leaderTerm) {
				found = n
			}
		}
		return found != nil
	})
	return found
}

// proposeValues has a node propose values.
func (n *simNode) proposeValues(values ...string) {
	for _, v := range values {
		n.machine.queue = append(n.machine.queue, []byte(v))
	}
	n.due = max(n.c.now, n.busy)
}

// waitAppliedEverywhere waits until all running nodes have applied a value.
func (c *simCluster) waitAppliedEverywhere(value string) {
	c.t.Helper()
	c.runUntil(fmt.Sprintf("all running nodes to apply %q", value), 10*time.Second, func() bool {
		for _, n := range c.nodes {
			if n.isUp() && !slices.Contains(n.machine.values, value) {
				return false
			}
		}
		return true
	})
}

func (c *simCluster) blockLinks(a NodeID, others ...NodeID) {
	for _, b := range others {
		c.blocked[[2]NodeID{a, b}], c.blocked[[2]NodeID{b, a}] = true, true
	}
}

func (c *simCluster) unblockLinks() { clear(c.blocked) }

func numberedValues(prefix string, n int) []string {
	var list []string
	for i := range n {
		list = append(list, fmt.Sprintf("%s%d", prefix, i))
	}
	return list
}

// snapshotStream returns the newest snapshot of a node, as the node would send the snapshot.
func (n *simNode) snapshotStream(t testing.TB) (*raftpb.Message, []byte) {
	s := n.replica.log.snapshot
	r, err := openStream(n.fs, n.replica.snapshots.files[0].path, metaOf(n.replica.cfg.Cluster, n.replica.cfg.Group, s))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	term := n.replica.log.hardState.GetTerm()
	return &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(n.id)), To: new(uint64(2)), Term: &term, Snapshot: s}, b
}

// errNoSpace is the error of a full disk.
var errNoSpace error = syscall.ENOSPC
