package raftnode

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// TestMessageReachesAddressedReplicaButNotItsRecreatedSuccessor checks that a message of a group with incarnation numbers arrives
// unchanged, and only at the incarnation that it is addressed to.
func TestMessageReachesAddressedReplicaButNotItsRecreatedSuccessor(t *testing.T) {
	const a, b NodeID = 0xa0001234, 0xb0005678
	replicaOn := func(node, other NodeID, incarnation uint16) *Group {
		h := &Host{cfg: HostConfig{Identity: Identity{Node: node}}, groups: map[GroupID]*Group{}}
		h.indexNodeIDs(map[NodeID][]string{other: nil})
		h.groups[maxIncarnationGroupID] = &Group{
			id: maxIncarnationGroupID, host: h, self: ReplicaID(node, incarnation), cfg: GroupConfig{Incarnation: incarnation},
		}
		return h.groups[maxIncarnationGroupID]
	}
	from, to := replicaOn(a, b, 65535), replicaOn(b, a, 4)
	m := &raftpb.Message{}
	// Set every field, including fields that Raft may add later.
	for fields, i := m.ProtoReflect().Descriptor().Fields(), 0; i < fields.Len(); i++ {
		switch f := fields.Get(i); {
		case f.IsList():
			m.ProtoReflect().Mutable(f).List().AppendMutable()
		case f.Kind() == protoreflect.BytesKind:
			m.ProtoReflect().Set(f, protoreflect.ValueOfBytes([]byte{1}))
		default:
			m.ProtoReflect().Set(f, m.ProtoReflect().NewField(f))
		}
	}
	m.From, m.To = new(uint64(from.self)), new(uint64(to.self))

	group, sent := incarnationOutbox{from}.toNodeMessage(m)
	if NodeID(sent.GetFrom()) != a || NodeID(sent.GetTo()) != b {
		t.Fatalf("the message is sent from %x to %x, want the node IDs %v and %v", sent.GetFrom(), sent.GetTo(), a, b)
	}
	if g, id := from.host.resolveRecipient(group, b); g != from || id != to.self {
		t.Errorf("resolveRecipient returned the replica ID %v and the group %p, want %v and the sender's group %p", id, g, to.self, from)
	}
	g, id := to.host.resolveSender(group, a)
	if g != to {
		t.Fatalf("resolveSender returned the group %p, want the addressed group %p", g, to)
	}
	g.restoreReplicaIDs(id, sent)
	if !proto.Equal(sent, m) {
		t.Errorf("the message arrives as %v, want %v", sent, m)
	}
	if g, _ := replicaOn(b, a, 5).host.resolveSender(group, a); g != nil {
		t.Error("resolveSender returned a recreated replica for a message to its predecessor, want nil")
	}
	if g, _ := to.host.resolveSender(maxIncarnationGroupID, a); g != nil {
		t.Error("resolveSender returned a group with replica numbers for a message without replica numbers, want nil")
	}
}
