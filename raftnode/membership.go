package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/conch-lock/conch/internal/record"
)

// Limits of a membership, far beyond what a group needs.
const (
	maxMembers        = 128
	maxRemovedMembers = 1 << 16
	maxNameBytes      = 64
	maxAddressBytes   = 255
)

// membership lists the members of the group as of some log index. It is the only record of the members: every snapshot contains
// it, and only applied entries change it.
type membership struct {
	// conf is raft's configuration: voters, learners, and the old voters while a change is in progress.
	conf *raftpb.ConfState
	// nodes has the name and address of every node in conf, sorted by id.
	nodes []Member
	// removed has the ids of removed members, sorted. They can never be used again.
	removed []NodeID
}

// newMembership returns the membership with which a group begins.
func newMembership(initial []Member) (membership, error) {
	m := membership{conf: &raftpb.ConfState{AutoLeave: new(bool)}, nodes: slices.Clone(initial)}
	slices.SortFunc(m.nodes, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	for _, n := range m.nodes {
		if n.Learner {
			return membership{}, fmt.Errorf("raftnode: initial member %q (%v) is a learner: all initial members must be voters",
				n.Name, n.ID)
		}
		if err := n.validate(); err != nil {
			return membership{}, err
		}
		m.conf.Voters = append(m.conf.Voters, uint64(n.ID))
	}
	return m, m.validate()
}

// validate reports which field of a member is out of range.
func (m Member) validate() error {
	switch {
	case m.ID == 0 || m.ID >= maxNodeID:
		return fmt.Errorf("raftnode: member %q has id %v: it must be between 1 and %x", m.Name, m.ID, uint64(maxNodeID-1))
	case len(m.Name) > maxNameBytes:
		return fmt.Errorf("raftnode: the name of member %v is too long: %d bytes (limit %d)", m.ID, len(m.Name), maxNameBytes)
	case len(m.Address) > maxAddressBytes:
		return fmt.Errorf("raftnode: the address of member %v is too long: %d bytes (limit %d)", m.ID, len(m.Address), maxAddressBytes)
	}
	return nil
}

// validate reports why raft could not use the membership.
func (m membership) validate() error {
	for i := 1; i < len(m.nodes); i++ {
		if m.nodes[i].ID == m.nodes[i-1].ID {
			return fmt.Errorf("raftnode: duplicate member id %v (%q and %q)", m.nodes[i].ID, m.nodes[i-1].Name, m.nodes[i].Name)
		}
	}
	return validateConf(m.conf)
}

// afterChange returns the membership after the change cc, which resulted in the configuration conf. Nodes that are no longer in
// conf are removed permanently. An outgoing voter remains in conf until the change is complete.
func (m membership) afterChange(cc *raftpb.ConfChangeV2, added Member, conf *raftpb.ConfState) membership {
	next := membership{conf: conf, removed: slices.Clone(m.removed)}
	for _, n := range m.nodes {
		if next.has(n.ID) {
			next.nodes = append(next.nodes, n)
		} else if i, found := slices.BinarySearch(next.removed, n.ID); !found && len(next.removed) < maxRemovedMembers {
			next.removed = slices.Insert(next.removed, i, n.ID)
		}
	}
	for _, c := range cc.GetChanges() {
		id := NodeID(c.GetNodeId())
		at, found := next.find(id)
		if !found && next.has(id) {
			next.nodes = slices.Insert(next.nodes, at, Member{ID: id, Name: added.Name, Address: added.Address})
		}
	}
	return next
}

// members returns the members, with Learner set for those without a vote.
func (m membership) members() []Member {
	list := slices.Clone(m.nodes)
	for i := range list {
		list[i].Learner = slices.Contains(m.conf.GetLearners(), uint64(list[i].ID))
	}
	return list
}

// log adds the names of the members to a log event.
func (m membership) log(line *zerolog.Event) *zerolog.Event {
	for _, kind := range [...]struct {
		name string
		ids  []uint64
	}{
		{"voters", m.conf.GetVoters()}, {"outgoing", m.conf.GetVotersOutgoing()}, {"learners", m.conf.GetLearners()},
		{"learners_next", m.conf.GetLearnersNext()},
	} {
		if len(kind.ids) == 0 {
			continue
		}
		names := zerolog.Arr()
		for _, id := range kind.ids {
			if at, found := m.find(NodeID(id)); found {
				names.Str(m.nodes[at].Name)
			}
		}
		line.Array(kind.name, names)
	}
	return line
}

// find returns the position of a member in names, or where it would be inserted.
func (m membership) find(id NodeID) (at int, found bool) {
	return slices.BinarySearchFunc(m.nodes, id, func(m Member, id NodeID) int { return cmp.Compare(m.ID, id) })
}

// name returns a member's name, or "" if the node is not a member.
func (m membership) name(id NodeID) string {
	if at, found := m.find(id); found {
		return m.nodes[at].Name
	}
	return ""
}

func (m membership) has(id NodeID) bool {
	return m.isVoter(id) || slices.Contains(m.conf.GetLearners(), uint64(id)) || slices.Contains(m.conf.GetLearnersNext(), uint64(id))
}

func (m membership) isVoter(id NodeID) bool {
	return slices.Contains(m.conf.GetVoters(), uint64(id)) || slices.Contains(m.conf.GetVotersOutgoing(), uint64(id))
}

// hasOtherVoter reports whether any node other than self is a voter.
func (m membership) hasOtherVoter(self NodeID) bool {
	return slices.ContainsFunc(m.conf.GetVoters(), func(id uint64) bool { return id != uint64(self) })
}

// isQuorum reports whether the given nodes are a majority of the voters. In a joint configuration, the nodes must be a majority
// of both the old and the new voters.
func (m membership) isQuorum(nodes map[NodeID]bool) bool {
	of := func(voters []uint64) bool {
		n := 0
		for _, id := range voters {
			if nodes[NodeID(id)] {
				n++
			}
		}
		return n > len(voters)/2
	}
	return of(m.conf.GetVoters()) && (!m.isJoint() || of(m.conf.GetVotersOutgoing()))
}

func (m membership) isLearner(id NodeID) bool {
	return slices.Contains(m.conf.GetLearners(), uint64(id))
}

func (m membership) wasRemoved(id NodeID) bool {
	_, found := slices.BinarySearch(m.removed, id)
	return found
}

// isJoint reports whether the group is in a joint configuration, in the middle of a membership change.
func (m membership) isJoint() bool { return len(m.conf.GetVotersOutgoing()) > 0 }

// membershipVersion is the first byte of an encoded membership.
const membershipVersion = 1

// encode returns the membership as bytes, which are the same for equal memberships: counts and ids as variable-length
// numbers, and strings after their length.
func (m membership) encode() []byte {
	b := []byte{membershipVersion}
	for _, ids := range [][]uint64{m.conf.GetVoters(), m.conf.GetLearners(), m.conf.GetVotersOutgoing(), m.conf.GetLearnersNext()} {
		ids = slices.Clone(ids)
		slices.Sort(ids)
		b = record.AppendUint(b, uint64(len(ids)))
		for _, id := range ids {
			b = record.AppendUint(b, id)
		}
	}
	b = record.AppendBool(b, m.conf.GetAutoLeave())
	b = record.AppendUint(b, uint64(len(m.nodes)))
	for _, n := range m.nodes {
		b = record.AppendUint(b, n.ID)
		b = record.AppendString(b, n.Name)
		b = record.AppendString(b, n.Address)
	}
	b = record.AppendUint(b, uint64(len(m.removed)))
	for _, id := range m.removed {
		b = record.AppendUint(b, id)
	}
	return b
}

// decodeMembership is the inverse of encode. It rejects malformed input, and configurations that Raft cannot use.
func decodeMembership(b []byte) (membership, error) {
	if len(b) == 0 || b[0] != membershipVersion {
		return membership{}, fmt.Errorf("raftnode: membership record of %d bytes has an unknown version, and this binary reads version %d: use the binary that wrote it, or a newer one",
			len(b), membershipVersion)
	}
	r := record.NewReader(b[1:])
	count := func(limit int) int {
		n := r.Count()
		if n > limit {
			r.Fail("too many elements: %d (limit %d)", n, limit)
			return 0
		}
		return n
	}
	m := membership{conf: &raftpb.ConfState{}}
	for _, ids := range []*[]uint64{&m.conf.Voters, &m.conf.Learners, &m.conf.VotersOutgoing, &m.conf.LearnersNext} {
		for range count(maxMembers) {
			*ids = append(*ids, r.Uint())
		}
	}
	m.conf.AutoLeave = new(r.Bool())
	for range count(2 * maxMembers) {
		n := Member{ID: NodeID(r.Uint()), Name: r.String(), Address: r.String()}
		if err := n.validate(); err != nil {
			r.Fail("%v", err)
		}
		m.nodes = append(m.nodes, n)
	}
	for range count(maxRemovedMembers) {
		m.removed = append(m.removed, NodeID(r.Uint()))
	}
	if err := r.Done(); err != nil {
		return membership{}, fmt.Errorf("raftnode: membership record of %d bytes is corrupt: %w", len(b), err)
	}
	return m, m.validate()
}

// validateConf returns an error for an invalid configuration, on which the Raft library would panic.
func validateConf(cs *raftpb.ConfState) error {
	if len(cs.GetVoters()) == 0 {
		return errors.New("raftnode: the configuration has no voters")
	}
	for _, ids := range [][]uint64{cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing(), cs.GetLearnersNext()} {
		if len(ids) > maxMembers {
			return fmt.Errorf("raftnode: the configuration has too many voters or learners: %d (limit %d)", len(ids), maxMembers)
		}
		for _, id := range ids {
			if id == 0 || NodeID(id) >= maxNodeID {
				return fmt.Errorf("raftnode: the configuration has node id %x: it must be between 1 and %x", id, uint64(maxNodeID-1))
			}
		}
	}
	t := tracker.MakeProgressTracker(1, 0)
	cfg, _, err := confchange.Restore(confchange.Changer{Tracker: t, LastIndex: 1}, cs)
	if err != nil {
		return fmt.Errorf("raftnode: inconsistent configuration (%v): %w", cs, err)
	}
	t.Config = cfg
	if err := cs.Equivalent(t.ConfState()); err != nil {
		return fmt.Errorf("raftnode: inconsistent configuration: %w", err)
	}
	return nil
}

// changerOf builds a confchange.Changer directly from a valid configuration. confchange.Restore would add and check the nodes
// one by one, which is many times slower, and a restart replays every membership change in the log.
func changerOf(cs *raftpb.ConfState) confchange.Changer {
	t := tracker.MakeProgressTracker(1, 0)
	add := func(to *map[uint64]struct{}, ids []uint64, learner bool) {
		for _, id := range ids {
			if *to == nil {
				*to = map[uint64]struct{}{}
			}
			(*to)[id] = struct{}{}
			t.Progress[id] = &tracker.Progress{Next: 1, IsLearner: learner}
		}
	}
	add(&t.Learners, cs.GetLearners(), true)
	add(&t.LearnersNext, cs.GetLearnersNext(), false)
	add((*map[uint64]struct{})(&t.Voters[0]), cs.GetVoters(), false)
	add((*map[uint64]struct{})(&t.Voters[1]), cs.GetVotersOutgoing(), false)
	t.AutoLeave = cs.GetAutoLeave()
	return confchange.Changer{Tracker: t, LastIndex: 1}
}

// checkConfChange returns an error if the change cc cannot be applied to the valid configuration cs. The result depends only on
// the arguments, so every replica skips the same changes.
func checkConfChange(cs *raftpb.ConfState, cc *raftpb.ConfChangeV2) error {
	if err := validateChange(cc); err != nil {
		return err
	}
	changer, cfg, err := changerOf(cs), tracker.Config{}, error(nil)
	if cc.LeaveJoint() {
		cfg, _, err = changer.LeaveJoint()
	} else if autoLeave, ok := cc.EnterJoint(); ok {
		cfg, _, err = changer.EnterJoint(autoLeave, cc.Changes...)
	} else {
		cfg, _, err = changer.Simple(cc.Changes...)
	}
	if err != nil {
		return err
	}
	if len(cfg.Voters[0]) == 0 {
		return errors.New("no voter would remain")
	}
	return nil
}

// validateChange reports which part of a change raft does not support.
func validateChange(cc *raftpb.ConfChangeV2) error {
	if t := cc.GetTransition(); t < raftpb.ConfChangeTransitionAuto || t > raftpb.ConfChangeTransitionJointExplicit {
		return fmt.Errorf("a Raft membership change has the unknown transition type %d", t)
	}
	for _, c := range cc.GetChanges() {
		if c == nil || c.GetNodeId() == 0 || NodeID(c.GetNodeId()) >= maxNodeID {
			return fmt.Errorf("invalid node id %x in a change: it must be between 1 and %x", c.GetNodeId(), uint64(maxNodeID-1))
		}
		switch c.GetType() {
		case raftpb.ConfChangeAddNode, raftpb.ConfChangeAddLearnerNode, raftpb.ConfChangeRemoveNode:
		default:
			return fmt.Errorf("unknown change type %d", c.GetType())
		}
	}
	return nil
}
