package raftnode

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// TestRoutes: a message of a group with stays arrives whole, and only at the stay that it is for.
func TestRoutes(t *testing.T) {
	const a, b NodeID = 0xa0001234, 0xb0005678
	replicaOn := func(node, other NodeID, stay uint16) *Group {
		h := &Host{cfg: HostConfig{Identity: Identity{Node: node}}, groups: map[GroupID]*Group{}}
		h.noteNodes(map[NodeID][]string{other: nil})
		h.groups[maxStayGroup] = &Group{id: maxStayGroup, host: h, self: ReplicaID(node, stay), cfg: GroupConfig{Stay: stay}}
		return h.groups[maxStayGroup]
	}
	from, to := replicaOn(a, b, 65535), replicaOn(b, a, 4)
	m := &raftpb.Message{}
	for fields, i := m.ProtoReflect().Descriptor().Fields(), 0; i < fields.Len(); i++ { // also those that raft may get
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

	group, sent := stayOutbox{from}.between(m)
	if NodeID(sent.GetFrom()) != a || NodeID(sent.GetTo()) != b {
		t.Fatalf("it travels from %x to %x", sent.GetFrom(), sent.GetTo())
	}
	if g, id := from.host.recipient(group, b); g != from || id != to.self {
		t.Errorf("its loss is reported for %v", id)
	}
	g, id := to.host.sender(group, a)
	if g != to {
		t.Fatal("it does not arrive")
	}
	if g.readdress(id, sent); !proto.Equal(sent, m) {
		t.Errorf("%v arrives as %v", m, sent)
	}
	if g, _ := replicaOn(b, a, 5).host.sender(group, a); g != nil {
		t.Error("it arrives at a later stay")
	}
	if g, _ := to.host.sender(maxStayGroup, a); g != nil {
		t.Error("a message without stays arrives")
	}
}
