package raftnode

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/record"
)

// ChangeKind is what a change does with a member.
type ChangeKind int

const (
	// AddLearner adds a node without a vote, which then receives the log. The first step for every new node.
	AddLearner ChangeKind = iota + 1
	// Promote gives a learner that has caught up its vote. The member that it replaces, if any, leaves in the same change.
	Promote
	// Remove removes a member. Its id can never be used again. Switch the node off and delete its data only when the
	// change is complete. A leader that removes itself cannot know when that is: send the request again to the next
	// leader, which confirms it for a member that is already removed.
	Remove
)

// String names the kind.
func (k ChangeKind) String() string {
	switch k {
	case AddLearner:
		return "add learner"
	case Promote:
		return "promote"
	case Remove:
		return "remove"
	}
	return fmt.Sprintf("change %d", int(k))
}

// ChangeRequest asks for one change of members. One is under way at a time; every change goes through joint consensus.
type ChangeRequest struct {
	Kind ChangeKind
	// Member is the member to change. Name and Address are only used by AddLearner.
	Member Member
	// Replaces is the member that leaves with a Promote; 0: none.
	Replaces NodeID
	// Force allows a change after which no voter is to spare.
	Force bool
	// Done is called with nil when the change is complete. ErrUnknownOutcome leaves open whether it happened.
	Done func(error)
}

// memberChanges proposes changes of members, and applies those in the log.
type memberChanges struct {
	cfg     *ReplicaConfig
	node    *raft.RawNode
	log     *raftLog
	applied *applied
	lead    *leadership // read only

	answers  answers       // of the members, to this node while it leads
	ledSince time.Duration // when this node last began to lead
	pending  *change       // proposed here; nil: none
	settled  bool          // a majority of the members knows the current members
	// settledBy is the entry whose commit shows that; 0: not known yet.
	settledBy uint64
}

// change is a change that this replica proposed and waits for.
type change struct {
	number   uint64 // identifies the entry
	applied  bool   // the change is applied; it is complete when a majority knows the new members
	asked    bool   // an empty entry was proposed, whose commit shows that
	done     func(error)
	deadline time.Duration
}

// begin proposes a change of members, or refuses the request.
func (c *memberChanges) begin(now time.Duration, req ChangeRequest) {
	if err := c.mayChange(now, req); err != nil {
		req.Done(err)
		return
	}
	c.pending = &change{done: req.Done, deadline: now + c.cfg.Tuning.ChangeTimeout}
	if req.Kind == Remove && c.applied.members.wasRemoved(req.Member.ID) {
		c.pending.applied = true
		return
	}
	if err := c.propose(req); err != nil {
		c.end(err)
	}
}

func (c *memberChanges) propose(req ChangeRequest) error {
	kind := raftpb.ConfChangeAddLearnerNode
	switch req.Kind {
	case Promote:
		kind = raftpb.ConfChangeAddNode
	case Remove:
		kind = raftpb.ConfChangeRemoveNode
	}
	number := c.cfg.Rand.Uint64()
	cc := &raftpb.ConfChangeV2{
		Transition: raftpb.ConfChangeTransitionJointImplicit.Enum(),
		Changes:    []*raftpb.ConfChangeSingle{{Type: kind.Enum(), NodeId: new(uint64(req.Member.ID))}},
		Context:    encodeChangeContext(number, req.Member),
	}
	if req.Replaces != 0 {
		cc.Changes = append(cc.Changes, &raftpb.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(req.Replaces))})
	}
	if err := possible(c.applied.members.conf, cc); err != nil {
		return fmt.Errorf("%w: %v %v: %w", ErrBadChange, req.Kind, req.Member.ID, err)
	}
	if err := c.node.ProposeConfChange(cc); err != nil {
		return fmt.Errorf("%w: %v %v: %w", ErrBusy, req.Kind, req.Member.ID, err)
	}
	c.pending.number = number
	return nil
}

// mayChange returns why a change cannot begin; nil: it can.
func (c *memberChanges) mayChange(now time.Duration, req ChangeRequest) error {
	id, voters := req.Member.ID, nodeIDs(c.applied.members.conf.GetVoters())
	switch {
	case !c.lead.leading:
		return ErrNotLeader
	case c.pending != nil || c.applied.members.joint():
		return ErrChangeInProgress
	case c.lead.transfer != nil:
		return ErrTransferInProgress
	}
	switch req.Kind {
	case AddLearner:
		if err := req.Member.validate(); err != nil {
			return fmt.Errorf("%w: %w", ErrBadChange, err)
		}
		if c.applied.members.has(id) {
			return fmt.Errorf("%w: %v is already a member", ErrBadChange, id)
		}
		if c.applied.members.wasRemoved(id) {
			return fmt.Errorf("%w: %v was removed from the cluster, and its id cannot be reused: add the node again with an empty data directory", ErrBadChange, id)
		}
		if len(c.applied.members.names) >= maxMembers || len(c.applied.members.removed) >= maxRemoved {
			return fmt.Errorf("%w: too many members: %d current and %d former (limits %d and %d)", ErrBadChange,
				len(c.applied.members.names), len(c.applied.members.removed), maxMembers, maxRemoved)
		}
	case Promote:
		if !c.applied.members.learner(id) {
			return fmt.Errorf("%w: %v is not a learner", ErrBadChange, id)
		}
		if req.Replaces != 0 && !c.applied.members.has(req.Replaces) {
			return fmt.Errorf("%w: cannot replace %v: it is not a member", ErrBadChange, req.Replaces)
		}
		if err := c.lead.caughtUp(id); err != nil {
			return err
		}
		return c.endangers(voters, votersAfter(voters, id, req.Replaces), now, req.Force)
	case Remove:
		if !c.applied.members.has(id) && !c.applied.members.wasRemoved(id) {
			return fmt.Errorf("%w: %v is not a member", ErrBadChange, id)
		}
		if c.applied.members.voter(id) {
			return c.endangers(voters, votersAfter(voters, 0, id), now, req.Force)
		}
	default:
		return fmt.Errorf("%w: unknown kind %d", ErrBadChange, req.Kind)
	}
	return nil
}

// endangers says why a change of the voters is refused. A new leader first gives each voter the time to answer: it would
// otherwise take a live one for down, and remove it without Force.
func (c *memberChanges) endangers(before, after []NodeID, now time.Duration, force bool) error {
	if q := c.answers.quorum(before, c.cfg.Node, now); q.answer < q.voters && now-c.ledSince < answering {
		return fmt.Errorf("%w: the new leader has not heard from all voters yet", ErrChangeInProgress)
	}
	return c.answers.endangers(before, after, c.cfg.Node, now, force)
}

// apply applies a committed change of members. Every replica skips the same impossible changes.
func (c *memberChanges) apply(e *raftpb.Entry) {
	cc, err := parseChange(e)
	if err == nil {
		err = possible(c.applied.members.conf, cc)
	}
	if err != nil {
		c.cfg.Logger.Warn().Uint64("index", e.GetIndex()).Err(err).Msg("skipped an invalid membership change")
		return
	}
	number, about := decodeChangeContext(cc.GetContext())
	conf := c.node.ApplyConfChange(cc)
	c.applied.members = c.applied.members.applied(cc, about, conf)
	c.unsettle()
	c.log.checkMembers(c.applied.members)
	if c.pending != nil && number == c.pending.number {
		c.pending.applied = true
	}
	c.applied.members.log(c.cfg.Logger.Info().Uint64("index", e.GetIndex())).Msg("membership changed")
	if c.cfg.MembersChanged != nil {
		c.cfg.MembersChanged(c.applied.members.members(), c.applied.members.removed)
	}
}

// check ends the pending change when its outcome is known, or when this replica can no longer find it out.
func (c *memberChanges) check(now time.Duration) {
	c.settle()
	p := c.pending
	switch {
	case p == nil:
	case p.applied && c.settled:
		c.end(nil)
	case c.lead.role != Leader:
		c.end(fmt.Errorf("%w: this node lost leadership during the change", ErrUnknownOutcome))
	case now >= p.deadline:
		c.end(fmt.Errorf("%w: the change did not complete within %v", ErrUnknownOutcome, c.cfg.Tuning.ChangeTimeout))
	}
}

func (c *memberChanges) end(err error) {
	done := c.pending.done
	c.pending = nil
	done(err)
}

// unsettle is called after a change of members, and by a new leader, which cannot know which members know them.
func (c *memberChanges) unsettle() { c.settled, c.settledBy = false, 0 }

// settle finds out whether a majority of the members knows the current members. A member that has the entry which left
// a joint configuration, but does not know that it is committed, still needs votes from the old configuration. With the
// old nodes switched off, no leader could be elected. The next entry tells the members that the earlier one is
// committed, so the change is complete when that next entry is applied here.
func (c *memberChanges) settle() {
	switch {
	case c.settled || !c.lead.leading || c.applied.members.joint() || c.node.HasReady():
		return
	case c.settledBy == 0:
		c.settledBy = c.log.last() + 1
	case c.applied.index >= c.settledBy:
		c.settled = true
		return
	}
	if p := c.pending; p != nil && p.applied && !p.asked {
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(uint64(c.cfg.Node)), Entries: []*raftpb.Entry{{}}}
		p.asked = c.node.Step(m) == nil
	}
}

// encodeChangeContext encodes a change's number, and the name and address of a new member.
func encodeChangeContext(number uint64, m Member) []byte {
	return record.AppendString(record.AppendString(record.AppendUint(nil, number), m.Name), m.Address)
}

// decodeChangeContext is the inverse of encodeChangeContext. Raft's own entry that leaves a joint configuration has no
// context.
func decodeChangeContext(b []byte) (uint64, Member) {
	r := record.NewReader(b)
	number, m := r.Uint(), Member{Name: r.String(), Address: r.String()}
	if r.Err() != nil || len(m.Name) > maxName || len(m.Address) > maxAddress {
		return 0, Member{}
	}
	return number, m
}
