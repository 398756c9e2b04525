package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode"
)

// network holds the links between nodes, and between clients and nodes.
type network struct {
	rng                *rand.Rand
	loss, tail, double float64
	steady             bool                                 // whether randomDelay is constant
	geography          *geography                           // nil if the nodes are near
	cut                map[[2]raftnode.NodeID]time.Duration // until when each directed link is cut
	arriving           []arrival                            // of stale messages, the last ten seconds' at least
	spare              []*raftMessage                       // processed messages whose memory can be reused
}

func newNetwork(rng *rand.Rand) network {
	n := network{rng: rng, cut: map[[2]raftnode.NodeID]time.Duration{}}
	n.resetFaults()
	return n
}

// staleAfter is the delay above which a message counts as stale. Only messages that can delay an election or a write count. That
// includes a leader's messages, because a node that hears from a leader does not vote for one election timeout.
const staleAfter = 100 * time.Millisecond

// arrival is the time at which a stale message was due, or at which it arrives.
type arrival struct {
	at     time.Duration
	leader raftnode.NodeID // the leader that sent the message; 0 if any node can send it
}

// recordStale records when a stale message was due, and when it arrives. Without a delay, the message would arrive at the time due.
func (n *network) recordStale(due, after time.Duration, m *raftpb.Message) {
	if after < staleAfter {
		return
	}
	leader := raftnode.NodeID(0)
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		leader = raftnode.NodeID(m.GetFrom())
	case raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
	default:
		return
	}
	if len(n.arriving)+2 > cap(n.arriving) {
		n.arriving = slices.DeleteFunc(n.arriving, func(a arrival) bool { return a.at < due-10*time.Second })
	}
	// Its absence does harm from the first moment on, and its arrival at the second.
	n.arriving = append(n.arriving, arrival{due + staleAfter, 0}, arrival{due + after, leader})
}

// lastStale returns when the last stale message arrived before a given time, but not a time before since. A leader's message does
// not count while its sender is healthy, because the sender then still leads or campaigns.
func (n *network) lastStale(since, before time.Duration, well func(raftnode.NodeID) bool) time.Duration {
	for _, a := range n.arriving {
		if a.at > since && a.at <= before && (a.leader == 0 || !well(a.leader)) {
			since = a.at
		}
	}
	return since
}

func (n *network) resetFaults() { n.loss, n.tail, n.double = 0.001, 0.001, 0.001 }

// stopNoise ends the loss, duplication and reordering that even a healed network has.
func (n *network) stopNoise() { n.steady, n.loss, n.double = true, 0, 0 }

func (n *network) withProbability(p float64) bool { return n.rng.Float64() < p }

// peerDelay returns what a message between nodes takes in addition to its link's queue and latency. Between distant nodes, only a
// slow message has such a delay, so that the other messages stay in order.
func (n *network) peerDelay() time.Duration {
	d := n.randomDelay()
	if n.geography != nil && d <= maxUsualDelay {
		return 0
	}
	return d
}

// maxUsualDelay is the largest random delay of a message that is not slow.
const maxUsualDelay = 2 * time.Millisecond

// randomDelay returns a random latency for a message. Some messages are slow, so later messages overtake them.
func (n *network) randomDelay() time.Duration {
	if n.steady {
		return time.Millisecond
	}
	if n.withProbability(n.tail) {
		return randomDuration(n.rng, time.Millisecond, 3*time.Second)
	}
	return randomDuration(n.rng, 50*time.Microsecond, maxUsualDelay)
}

func (w *world) isCut(from, to raftnode.NodeID) bool {
	return len(w.net.cut) > 0 && w.now < w.net.cut[[2]raftnode.NodeID{from, to}]
}

// cutFor cuts a link one way.
func (w *world) cutFor(from, to raftnode.NodeID, d time.Duration) {
	link := [2]raftnode.NodeID{from, to}
	w.net.cut[link] = max(w.net.cut[link], w.now+d)
}

// maxQueuedMessages is how many messages can wait at a node before its socket buffers are full.
const maxQueuedMessages = 4096

// deliveryDelays decides when a message arrives: once, never or twice. Each copy needs its own memory, because the receiver may
// modify a message, as Raft does when it forwards a read to the leader.
func (n *network) deliveryDelays() (after [2]time.Duration, times int) {
	sent := 1
	if n.withProbability(n.double) {
		sent = 2
	}
	for range sent {
		if !n.withProbability(n.loss) {
			after[times] = n.peerDelay()
			times++
		}
	}
	return after, times
}

// route is the path of a message to a particular process.
type route struct {
	from, to *node
	run      int
}

func routeTo(from, to *node) route { return route{from, to, to.run} }

// isDeliverable reports whether the message can still arrive.
func (y *route) isDeliverable() bool {
	to := y.to
	return to.run == y.run && to.up && !to.w.isCut(y.from.id, to.id) && len(to.in.Messages)+len(to.in.Payloads) <= maxQueuedMessages
}

// raftMessage is a Raft message in flight. Its numeric fields share one allocation.
type raftMessage struct {
	route
	m                                                        raftpb.Message
	kind                                                     raftpb.MessageType
	to, from, term, logTerm, index, commit, vote, rejectHint uint64
	reject                                                   bool
}

// execute delivers the message.
func (l *raftMessage) execute() {
	if !l.isDeliverable() {
		return
	}
	to := l.route.to
	to.in.Messages = append(to.in.Messages, raftnode.PeerMessage{From: l.route.from.id, Message: &l.m, At: to.clock.localTime(to.w.now)})
	switch l.kind {
	case raftpb.MsgHeartbeatResp, raftpb.MsgAppResp:
		// raft does not keep these; an answer to others points into them until it is synced
		to.reusableMessages = append(to.reusableMessages, l)
	}
	to.scheduleTurn(0)
}

// recycleMessages reuses the memory of the messages that a node has processed in a turn.
func (n *network) recycleMessages(l []*raftMessage) {
	n.spare = append(n.spare, l...)
	clear(l)
}

// copyMessage copies a message, so that the receiver shares no memory with the sender. Snapshots and responses are sent differently.
func (n *network) copyMessage(y route, m *raftpb.Message) *raftMessage {
	var c *raftMessage
	if last := len(n.spare) - 1; last >= 0 {
		c, n.spare = n.spare[last], n.spare[:last]
	} else {
		c = new(raftMessage)
	}
	*c = raftMessage{route: y}
	if m.Type != nil {
		c.kind = *m.Type
		c.m.Type = &c.kind
	}
	number := func(from *uint64, to **uint64, at *uint64) {
		if from != nil {
			*at = *from
			*to = at
		}
	}
	number(m.To, &c.m.To, &c.to)
	number(m.From, &c.m.From, &c.from)
	number(m.Term, &c.m.Term, &c.term)
	number(m.LogTerm, &c.m.LogTerm, &c.logTerm)
	number(m.Index, &c.m.Index, &c.index)
	number(m.Commit, &c.m.Commit, &c.commit)
	number(m.Vote, &c.m.Vote, &c.vote)
	number(m.RejectHint, &c.m.RejectHint, &c.rejectHint)
	if m.Reject != nil {
		c.reject = *m.Reject
		c.m.Reject = &c.reject
	}
	if len(m.Context) > 0 {
		c.m.Context = append([]byte(nil), m.Context...)
	}
	if len(m.Entries) > 0 {
		c.m.Entries = make([]*raftpb.Entry, len(m.Entries))
		for i, e := range m.Entries {
			c.m.Entries[i] = copyEntry(e)
		}
	}
	return c
}

func copyEntry(e *raftpb.Entry) *raftpb.Entry {
	c := &struct {
		e           raftpb.Entry
		term, index uint64
		kind        raftpb.EntryType
	}{term: e.GetTerm(), index: e.GetIndex(), kind: e.GetType()}
	if e.Term != nil {
		c.e.Term = &c.term
	}
	if e.Index != nil {
		c.e.Index = &c.index
	}
	if e.Type != nil {
		c.e.Type = &c.kind
	}
	if len(e.Data) > 0 {
		c.e.Data = append([]byte(nil), e.Data...)
	}
	return &c.e
}
