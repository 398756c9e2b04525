package cell

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// cluster connects Cell instances without Raft. All nodes apply one shared log, and the test decides when messages arrive.
type cluster struct {
	t     *testing.T
	now   time.Duration
	cells map[raftnode.NodeID]*node
	log   []raftnode.Entry
	term  uint64
}

type node struct {
	*Cell
	id          raftnode.NodeID
	undelivered []message // messages that were sent but not yet delivered
	sendFails   bool      // makes every send fail
	out         []machine.Event
	leader      []raftnode.NodeID
	reset       int
}

type message struct {
	to      raftnode.NodeID
	payload []byte
}

// newEmptyCluster returns a cluster that has not applied any entry.
func newEmptyCluster(t *testing.T, n int, change func(*Config)) *cluster {
	c := &cluster{t: t, cells: map[raftnode.NodeID]*node{}, term: 1}
	for i := range n {
		id := raftnode.NodeID(i + 1)
		x := &node{id: id}
		cfg := Config{
			Self: id, Boot: 1,
			Wall: func() int64 { return 1_000_000 + c.now.Milliseconds() },
			Send: func(to raftnode.NodeID, payload []byte) bool {
				if to == id {
					t.Errorf("node %d sent a message to itself, want messages only to other nodes", id)
				}
				if x.sendFails {
					return false
				}
				x.undelivered = append(x.undelivered, message{to, slices.Clone(payload)})
				return true
			},
			Output:     func(out machine.Output) { x.out = append(x.out, out.Events...) },
			Leadership: func(leader raftnode.NodeID) { x.leader = append(x.leader, leader) },
			Restored:   func() { x.reset++ },
		}
		if change != nil {
			change(&cfg)
		}
		x.Cell = New(cfg)
		c.cells[id] = x
	}
	return c
}

// newCluster returns a cluster at the newest feature level.
func newCluster(t *testing.T, n int, change func(*Config)) *cluster {
	c := newEmptyCluster(t, n, change)
	c.commitEntries((&machine.Header{Level: machine.Newest, Millis: 1}).Append(nil))
	return c
}

// restoreSnapshot restores a snapshot of the node from into the Cell to.
func (c *cluster) restoreSnapshot(to *Cell, from raftnode.NodeID) {
	c.t.Helper()
	w := c.cells[from].Snapshot()
	defer w.Close()
	var all []byte
	for done := false; !done; {
		var piece []byte
		piece, done = w.Next(nil)
		all = append(all, piece...)
	}
	index, term := c.cells[from].Applied()
	if err := to.Restore(bytes.NewReader(all), index, term); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) nodeIDs() []raftnode.NodeID {
	var l []raftnode.NodeID
	for id := range c.cells {
		l = append(l, id)
	}
	slices.Sort(l)
	return l
}

// electLeader makes a node the leader of a new term, and tells all nodes.
func (c *cluster) electLeader(leader raftnode.NodeID) {
	c.term++
	for _, id := range c.nodeIDs() {
		if id != leader {
			c.cells[id].StepDown(leader)
		}
	}
	c.commitEntries(nil)
	c.cells[leader].Lead(c.term)
}

// loseLeader makes all nodes forget the leader.
func (c *cluster) loseLeader() {
	for _, id := range c.nodeIDs() {
		c.cells[id].StepDown(0)
	}
}

// commitEntries appends entries to the log, and applies the entries on all nodes.
func (c *cluster) commitEntries(payloads ...[]byte) {
	var l []raftnode.Entry
	for _, p := range payloads {
		c.log = append(c.log, raftnode.Entry{Index: uint64(len(c.log) + 1), Term: c.term, Data: p})
		l = append(l, c.log[len(c.log)-1])
	}
	if payloads == nil {
		c.log = append(c.log, raftnode.Entry{Index: uint64(len(c.log) + 1), Term: c.term})
		l = c.log[len(c.log)-1:]
	}
	for _, id := range c.nodeIDs() {
		x := c.cells[id]
		if index, _ := x.Applied(); index+1 == l[0].Index {
			x.Apply(l)
		}
	}
}

// deliverMessages delivers each pending message of a node the given number of times.
func (c *cluster) deliverMessages(from raftnode.NodeID, times int) {
	x := c.cells[from]
	mail := x.undelivered
	x.undelivered = nil
	for _, m := range mail {
		for range times {
			c.cells[m.to].Receive(from, m.payload)
		}
	}
}

const maxBytes = 1 << 20

// takeProposals returns the payloads that the leader wants to propose.
func (c *cluster) takeProposals(leader raftnode.NodeID) [][]byte {
	payloads, _ := c.cells[leader].Propose(c.now, maxBytes)
	return payloads
}

// runRound advances the clock, delivers the messages in both directions, and commits one proposal.
func (c *cluster) runRound(leader raftnode.NodeID, d time.Duration) {
	c.now += d
	for _, id := range c.nodeIDs() {
		c.cells[id].Tick(c.now)
	}
	for _, id := range c.nodeIDs() {
		c.deliverMessages(id, 1)
	}
	if p := c.takeProposals(leader); p != nil {
		c.commitEntries(p...)
	}
	for _, id := range c.nodeIDs() {
		c.deliverMessages(id, 1)
	}
}

// outcome records the result of a request.
type outcome struct {
	n     int
	reply machine.Reply
	err   error
}

func (a *outcome) String() string {
	switch {
	case a.n == 0:
		return "waits"
	case a.n > 1:
		return fmt.Sprintf("answered %d times", a.n)
	case errors.Is(a.err, ErrUnknown) && errors.Is(a.err, ErrStopped):
		return "stopped, unknown"
	case a.err != nil:
		for name, err := range map[string]error{
			"unknown":    ErrUnknown,
			"no leader":  ErrNoLeader,
			"overloaded": ErrOverloaded,
			"stopped":    ErrStopped,
			"throttled":  ErrTxnThrottled,
		} {
			if errors.Is(a.err, err) {
				return name
			}
		}
		return a.err.Error()
	case a.reply.Code != machine.OK:
		return fmt.Sprintf("code %d", a.reply.Code)
	}
	return "ok"
}

func (c *cluster) submitOp(id raftnode.NodeID, op machine.Op) *outcome {
	a := &outcome{}
	x := c.cells[id]
	x.Submit(c.now, op, func(p machine.Reply, err error) {
		a.n++
		a.reply, a.err = p, err
	})
	x.Flush()
	return a
}

func expectOutcome(t *testing.T, a *outcome, s string) {
	t.Helper()
	if a.String() != s {
		t.Fatalf("the request's outcome is %q, want %q (reply %+v, error %v)", a, s, a.reply, a.err)
	}
}

func openSession(n byte, ttl uint64) *machine.OpenSession {
	return &machine.OpenSession{Nonce: sessions.Nonce{n}, TTL: ttl}
}

func acquireOp(id sessions.ID, q sessions.Sequence, n locks.Name) *machine.Acquire {
	return &machine.Acquire{Session: id, Sequence: q, Items: []locks.Item{{Name: n}}}
}

// putOp returns a transaction that writes a key and has no sequence number.
func putOp(key string) *machine.Txn {
	return &machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: key, Value: []byte("x")}}}}}
}

func breakLock(token locks.Token) *machine.Break { return &machine.Break{Name: "a", Token: token} }
