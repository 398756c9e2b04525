package raftnode

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// badMessages returns messages that no correct peer sends, from node 2 to a node 1 with a short log.
func badMessages() map[string]*raftpb.Message {
	msg := func(kind raftpb.MessageType, change func(*raftpb.Message)) *raftpb.Message {
		m := &raftpb.Message{Type: kind.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(50))}
		if change != nil {
			change(m)
		}
		return m
	}
	entry := func(index, term uint64, kind raftpb.EntryType, data string) *raftpb.Entry {
		return &raftpb.Entry{Index: &index, Term: &term, Type: &kind, Data: []byte(data)}
	}
	conf := func(change func(*raftpb.ConfState)) *raftpb.Message {
		cs := &raftpb.ConfState{Voters: []uint64{1, 2, 3}, AutoLeave: new(bool)}
		change(cs)
		return msg(raftpb.MsgSnap, func(m *raftpb.Message) {
			m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(900)), Term: new(uint64(2)), ConfState: cs}}
		})
	}
	return map[string]*raftpb.Message{
		"nothing":                    nil,
		"heartbeat beyond the log":   msg(raftpb.MsgHeartbeat, func(m *raftpb.Message) { m.Commit = new(uint64(1000)) }),
		"heartbeat of short context": msg(raftpb.MsgHeartbeat, func(m *raftpb.Message) { m.Context = []byte("abc") }),
		"answer of short context":    msg(raftpb.MsgHeartbeatResp, func(m *raftpb.Message) { m.Context = []byte("abc") }),
		"proposal":                   msg(raftpb.MsgProp, nil),
		"proposal without term":      msg(raftpb.MsgProp, func(m *raftpb.Message) { m.Term = nil }),
		"read without entries":       msg(raftpb.MsgReadIndex, func(m *raftpb.Message) { m.Term = nil }),
		"read answer, no entries":    msg(raftpb.MsgReadIndexResp, nil),
		"vote without term":          msg(raftpb.MsgVote, func(m *raftpb.Message) { m.Term = nil }),
		"vote of absurd term":        msg(raftpb.MsgVote, func(m *raftpb.Message) { m.Term = new(^uint64(0)) }),
		"vote for a made up reason":  msg(raftpb.MsgVote, func(m *raftpb.Message) { m.Context = []byte("please") }),
		"append with a gap": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Index, m.LogTerm = new(uint64(1)), new(uint64(1))
			m.Entries = []*raftpb.Entry{entry(2, 2, raftpb.EntryNormal, "x"), entry(5, 2, raftpb.EntryNormal, "y")}
		}),
		"append that goes back in terms": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Index, m.LogTerm = new(uint64(1)), new(uint64(3))
			m.Entries = []*raftpb.Entry{entry(2, 2, raftpb.EntryNormal, "x")}
		}),
		"append of a nil entry": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Index, m.LogTerm, m.Entries = new(uint64(1)), new(uint64(1)), []*raftpb.Entry{nil}
		}),
		"append of garbage as a change": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Index, m.LogTerm = new(uint64(1)), new(uint64(1))
			m.Entries = []*raftpb.Entry{entry(2, 2, raftpb.EntryConfChangeV2, "garbage")}
		}),
		"append of an unknown kind": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Index, m.LogTerm = new(uint64(1)), new(uint64(1))
			m.Entries = []*raftpb.Entry{entry(2, 2, 77, "x")}
		}),
		"answer for entries not sent": msg(raftpb.MsgAppResp, func(m *raftpb.Message) { m.Index, m.Term = new(uint64(1000)), nil }),
		"snapshot without anything":   msg(raftpb.MsgSnap, nil),
		"snapshot without voters":     conf(func(cs *raftpb.ConfState) { cs.Voters = nil }),
		"snapshot with a voter twice": conf(func(cs *raftpb.ConfState) { cs.Voters = []uint64{1, 1, 2} }),
		"snapshot with node 0":        conf(func(cs *raftpb.ConfState) { cs.Voters = []uint64{0, 1, 2} }),
		"snapshot, voter and learner": conf(func(cs *raftpb.ConfState) { cs.Learners = []uint64{2} }),
		"snapshot, leaving nothing":   conf(func(cs *raftpb.ConfState) { cs.AutoLeave = new(true) }),
		"hup":                         msg(raftpb.MsgHup, nil),
		"beat":                        msg(raftpb.MsgBeat, nil),
		"transfer":                    msg(raftpb.MsgTransferLeader, nil),
		"unreachable":                 msg(raftpb.MsgUnreachable, nil),
		"snapshot status":             msg(raftpb.MsgSnapStatus, nil),
		"storage append":              msg(raftpb.MsgStorageAppend, nil),
		"storage answer":              msg(raftpb.MsgStorageAppendResp, nil),
		"forget leader":               msg(raftpb.MsgForgetLeader, nil),
		"unknown type":                msg(99, nil),
		"from nobody":                 msg(raftpb.MsgApp, func(m *raftpb.Message) { m.From = nil }),
		"from myself":                 msg(raftpb.MsgApp, func(m *raftpb.Message) { m.From = new(uint64(1)) }),
		"from a local thread":         msg(raftpb.MsgApp, func(m *raftpb.Message) { m.From = new(raft.LocalAppendThread) }),
		"to another":                  msg(raftpb.MsgApp, func(m *raftpb.Message) { m.To = new(uint64(3)) }),
		"answer of a stranger":        msg(raftpb.MsgVoteResp, func(m *raftpb.Message) { m.From = new(uint64(8)) }),
		"entries in a vote": msg(raftpb.MsgVote, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{entry(2, 2, raftpb.EntryNormal, "x")}
		}),
		"messages inside": msg(raftpb.MsgVote, func(m *raftpb.Message) { m.Responses = []*raftpb.Message{{}} }),
	}
}

// TestInvalidMessagesAreRejected checks that leaders and followers reject every invalid message with a specific error, and that the message
// has no effect.
func TestInvalidMessagesAreRejected(t *testing.T) {
	for name, m := range badMessages() {
		for _, lead := range []bool{true, false} {
			c := newSimCluster(t, 30, 3, smallTuning())
			l := c.waitForLeader()
			n := l
			if !lead {
				n = c.nodeByID(l.id%3 + 1)
			}
			from := NodeID(2)
			if m != nil {
				from = NodeID(m.GetFrom())
				if m.GetTo() == 1 {
					m.To = new(uint64(n.id))
				}
				if (n.id == 2 && m.GetFrom() == 2) || name == "from myself" {
					m.From = new(uint64(n.id%3 + 1))
					if name == "from myself" {
						m.From = new(uint64(n.id))
					}
					from = NodeID(m.GetFrom())
				}
				if name == "to another" {
					m.To = new(uint64(n.id%3 + 1))
				}
				if name == "answer for entries not sent" {
					m.Term = new(n.replica.log.hardState.GetTerm())
				}
			}
			err := messageValidator{
				self:          n.id,
				term:          n.replica.log.hardState.GetTerm(),
				lastIndex:     n.replica.log.lastIndex(),
				lastHeartbeat: n.replica.lastHeartbeat,
				members:       n.replica.applied.members,
			}.check(from, m)
			if !errors.Is(err, ErrBadMessage) {
				t.Errorf("%s: validation returned the error %v, want %v", name, err, ErrBadMessage)
				continue
			}
			before := n.replica.Status()
			n.in.Messages = append(n.in.Messages, PeerMessage{From: from, Message: m})
			n.runTurn()
			after := n.replica.Status()
			if after.Term != before.Term {
				t.Errorf("%s: the term after the invalid message is %d, want still %d", name, after.Term, before.Term)
			}
			if after.Role != before.Role {
				t.Errorf("%s: the role after the invalid message is %v, want still %v", name, after.Role, before.Role)
			}
			if after.Last != before.Last {
				t.Errorf("%s: the last index after the invalid message is %d, want still %d", name, after.Last, before.Last)
			}
			if from == 0 || m.GetType() == raftpb.MsgSnap {
				continue
			}
			defect := !errors.Is(err, errNotMember) // A correct peer can cause errNotMember during a membership change.
			if counted := n.replica.invalidMessages > before.Rejected; counted != defect {
				t.Errorf("%s: the replica's counter of invalid messages increased: got %t, want %t", name, counted, defect)
			}
		}
	}
}

// TestMessagesBeforeBootstrapAreDroppedButNotCountedAsInvalid checks that a replica that is not bootstrapped yet, and so knows no members,
// drops their messages without counting them as invalid.
func TestMessagesBeforeBootstrapAreDroppedButNotCountedAsInvalid(t *testing.T) {
	l := newSimCluster(t, 5, 3, smallTuning()).waitForLeader()
	r, from := l.replica, l.id%3+1
	r.applied.members = membership{}
	for _, kind := range []raftpb.MessageType{raftpb.MsgTimeoutNow, raftpb.MsgPreVoteResp, raftpb.MsgAppResp, raftpb.MsgHeartbeatResp} {
		m := &raftpb.Message{Type: kind.Enum(), From: new(uint64(from)), To: new(uint64(l.id)), Term: new(r.log.hardState.GetTerm())}
		if accepted := r.validateMessage(from, m); accepted || r.invalidMessages != 0 {
			t.Errorf("validateMessage of a %v returned %t and counted %d messages as invalid, want false and 0",
				kind, accepted, r.invalidMessages)
		}
	}
}

// TestMessageWhoseSenderDiffersFromConnectionPeerIsRejected checks that the sender of a message is identified by its connection.
func TestMessageWhoseSenderDiffersFromConnectionPeerIsRejected(t *testing.T) {
	c := newSimCluster(t, 31, 3, smallTuning())
	m := &raftpb.Message{Type: raftpb.MsgVote.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2))}
	if c.nodes[0].replica.validateMessage(3, m) {
		t.Error("a message from node 2 was accepted on the connection of node 3, want it rejected")
	}
	if !c.nodes[0].replica.validateMessage(2, m) {
		t.Error("a message from node 2 was rejected on the connection of node 2, want it accepted")
	}
}

// TestValidationAcceptsEveryMessageThatRaftLibrarySends checks that validation accepts every message that Raft itself sends. All other
// tests depend on that.
func TestValidationAcceptsEveryMessageThatRaftLibrarySends(t *testing.T) {
	for seed := range uint64(5) {
		c := newSimCluster(t, seed, 3, snapshotTuning())
		c.loss = 0.1
		for range 30 {
			c.waitForLeader().proposeValues("x", "y")
			c.runFor(200e6)
			l := c.waitForLeader()
			l.in.Reads = append(l.in.Reads, func(error) {})
			l.in.Transfers = []TransferRequest{{Done: func(error) {}}}
		}
		for _, n := range c.nodes {
			if n.replica.invalidMessages > 0 {
				t.Errorf("seed %d: node %v counted %d messages as invalid, want 0", seed, n.id, n.replica.invalidMessages)
			}
		}
	}
}
