package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// An entry that a quorum cannot store blocks all later entries, including those that keep sessions alive. Three rules prevent
// such an entry:
//
//  1. A replica that acknowledges an entry either has the reserve of its log left, or marks the acknowledgement as "disk full".
//  2. A leader never proposes more than the proposal window beyond the entries that a quorum has acknowledged without the mark.
//  3. From there on, and while its own disk is full, the leader has the state machine propose only what must not wait.
//
// The mark travels in the acknowledgement because a status report would come too late: a leader can commit more than the
// reserve in a few milliseconds.

// diskFullMark is the context of a MsgAppResp from a replica whose disk is full. Raft ignores it.
const diskFullMark = "disk full"

// reserveUser is a [Machine] that can restrict its proposals while disks are full.
type reserveUser interface {
	// SetDisksFull is called before Propose. While full is set, Propose must return only small payloads that cannot wait.
	SetDisksFull(full bool)
}

// reserveGuard decides whether a leader's next entries go into the reserves of the logs.
type reserveGuard struct {
	self    NodeID
	node    *raft.RawNode
	log     *raftLog
	applied *appliedState

	fullFollowers map[NodeID]struct{} // the members whose last acknowledgement to this leader had the mark
	inUse         bool                // the next entries go into the reserve, as of the last update
}

// markIfFull returns an acknowledgement as it must be sent.
func (g *reserveGuard) markIfFull(ack *raftpb.Message) *raftpb.Message {
	if !g.log.disk.Full() {
		return ack
	}
	marked := proto.Clone(ack).(*raftpb.Message)
	marked.Context = []byte(diskFullMark)
	return marked
}

// recordResponse records the state of a follower's disk, if the message is an acknowledgement.
func (g *reserveGuard) recordResponse(from NodeID, m *raftpb.Message) {
	switch {
	case m.GetType() != raftpb.MsgAppResp:
	case string(m.GetContext()) == diskFullMark:
		g.fullFollowers[from] = struct{}{}
	default:
		delete(g.fullFollowers, from)
	}
}

// update recomputes inUse on a leader, and tells the state machine.
func (g *reserveGuard) update() {
	g.inUse = g.log.disk.Full() || (len(g.fullFollowers) > 0 && !g.quorumHasSpace())
	if m, ok := g.applied.machine.(reserveUser); ok {
		m.SetDisksFull(g.inUse)
	}
}

// quorumHasSpace reports whether the leader and the followers that have disk space and keep up with the log form a quorum.
func (g *reserveGuard) quorumHasSpace() bool {
	hasSpace := map[uint64]bool{}
	g.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		_, full := g.fullFollowers[NodeID(id)]
		hasSpace[id] = NodeID(id) == g.self || (!full && g.log.withinWindow(p.Match))
	})
	conf := g.applied.members.conf
	for _, voters := range [][]uint64{conf.GetVoters(), conf.GetVotersOutgoing()} {
		n := 0
		for _, id := range voters {
			if hasSpace[id] {
				n++
			}
		}
		if len(voters) > 0 && 2*n <= len(voters) {
			return false
		}
	}
	return true
}
