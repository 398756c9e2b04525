package raftnode

import (
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// The members of a managed group have replica IDs, but connections are between nodes. A message therefore travels with node IDs,
// and its group ID also encodes the incarnation numbers of the sender and the recipient:
//
//	1 flag bit, 31 bits group, 16 bits sender, 16 bits recipient
//
// A message addressed to any incarnation but the current one is dropped. A message from an earlier incarnation has the ID of a
// removed member.

const (
	incarnationBits       = 16
	maxIncarnationGroupID = 1<<31 - 1
	incarnationFlag       = 1 << 63
)

// ReplicaID returns a node's member ID in a managed group: the node ID with the incarnation number in its low 16 bits. Raft
// therefore never confuses a replica with an earlier replica on the same node.
func ReplicaID(node NodeID, incarnation uint16) NodeID {
	return node>>incarnationBits<<incarnationBits | NodeID(incarnation)
}

// Incarnation returns the incarnation number that is encoded in a replica ID.
func (id NodeID) Incarnation() uint16 { return uint16(id) }

// SameNode reports whether two ids, of replicas or nodes, belong to one node.
func SameNode(a, b NodeID) bool { return a>>incarnationBits == b>>incarnationBits }

// NodeOf returns the ID of the node that hosts a replica. For an unknown node, it returns an ID that matches no connection.
func (h *Host) NodeOf(replica NodeID) NodeID {
	if nodes := h.nodeByReplicaPrefix.Load(); nodes != nil {
		if id, ok := (*nodes)[ReplicaID(replica, 0)]; ok {
			return id
		}
	}
	return replica
}

// indexNodeIDs rebuilds the table with which NodeOf maps replica IDs to node IDs.
func (h *Host) indexNodeIDs(others map[NodeID][]string) {
	nodes := map[NodeID]NodeID{ReplicaID(h.cfg.Identity.Node, 0): h.cfg.Identity.Node}
	for id := range others {
		nodes[ReplicaID(id, 0)] = id
	}
	h.nodeByReplicaPrefix.Store(&nodes)
}

// route returns the group ID and node ID with which the transport addresses a message to a member.
func (g *Group) route(to NodeID) (GroupID, NodeID) {
	if g.cfg.Incarnation == 0 {
		return g.id, to
	}
	incarnations := GroupID(g.cfg.Incarnation)<<incarnationBits | GroupID(to.Incarnation())
	return incarnationFlag | g.id<<(2*incarnationBits) | incarnations, g.host.NodeOf(to)
}

// roundTripMeter is a Transport that measures the distance to its peers.
type roundTripMeter interface {
	RoundTrip(NodeID) time.Duration
}

// roundTrip returns the round-trip time to a member, or 0 if it is unknown.
func (g *Group) roundTrip(member NodeID) time.Duration {
	meter, ok := g.host.transport.(roundTripMeter)
	if !ok {
		return 0
	}
	_, node := g.route(member)
	return meter.RoundTrip(node)
}

// resolveSender returns the local group for an incoming message, and the sender's member ID. The group is nil if the message is
// not for a replica on this node.
func (h *Host) resolveSender(group GroupID, from NodeID) (*Group, NodeID) {
	if h.dropIncoming.Load() {
		return nil, 0
	}
	return h.resolveRoute(group, from, uint16(group), uint16(group>>incarnationBits))
}

// resolveRecipient returns the local group for a message that this node has sent, and the recipient's member ID.
func (h *Host) resolveRecipient(group GroupID, to NodeID) (*Group, NodeID) {
	return h.resolveRoute(group, to, uint16(group>>incarnationBits), uint16(group))
}

func (h *Host) resolveRoute(group GroupID, other NodeID, localIncarnation, remoteIncarnation uint16) (*Group, NodeID) {
	if group&incarnationFlag == 0 {
		localIncarnation = 0
	} else {
		group, other = group>>(2*incarnationBits)&maxIncarnationGroupID, ReplicaID(other, remoteIncarnation)
	}
	if g := h.Group(group); g != nil && g.cfg.Incarnation == localIncarnation {
		return g, other
	}
	return nil, 0
}

// restoreReplicaIDs replaces the node IDs in an incoming message of a managed group with replica IDs.
func (g *Group) restoreReplicaIDs(from NodeID, m *raftpb.Message) {
	if g.cfg.Incarnation != 0 {
		m.From, m.To = new(uint64(from)), new(uint64(g.self))
	}
}

// memberIDsOnNode returns the IDs of the group's members that run on the given node.
func (g *Group) memberIDsOnNode(node NodeID) (list []NodeID) {
	if g.cfg.Incarnation == 0 {
		return []NodeID{node}
	}
	for _, m := range g.Status().Members {
		if SameNode(m.ID, node) {
			list = append(list, m.ID)
		}
	}
	return list
}

// incarnationOutbox sends the messages of a managed group over the host's transport, translating replica IDs to node IDs.
type incarnationOutbox struct{ g *Group }

func (o incarnationOutbox) Send(m *raftpb.Message) { o.g.host.transport.Send(o.toNodeMessage(m)) }

func (o incarnationOutbox) Flush() { o.g.host.transport.Flush() }

func (o incarnationOutbox) SendSnapshot(m *raftpb.Message, open func() (io.ReadCloser, error)) {
	group, m := o.toNodeMessage(m)
	o.g.host.transport.SendSnapshot(group, m, open)
}

// toNodeMessage returns a shallow copy of m that is addressed with node IDs. The copy shares all other fields with m, which must
// not change.
func (o incarnationOutbox) toNodeMessage(m *raftpb.Message) (GroupID, *raftpb.Message) {
	group, to := o.g.route(NodeID(m.GetTo()))
	return group, &raftpb.Message{
		From: new(uint64(o.g.host.cfg.Identity.Node)), To: new(uint64(to)),
		Type: m.Type, Term: m.Term, LogTerm: m.LogTerm, Index: m.Index, Entries: m.Entries, Commit: m.Commit, Vote: m.Vote,
		Snapshot: m.Snapshot, Reject: m.Reject, RejectHint: m.RejectHint, Context: m.Context, Responses: m.Responses,
	}
}
