package raftnode

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/conch-lock/conch/internal/record"
)

// ChangeKind is the type of a membership change.
type ChangeKind int

const (
	// AddLearner adds a non-voting member, which then receives the log. Every new node starts as a learner.
	AddLearner ChangeKind = iota + 1
	// Promote turns a learner that has caught up into a voter. The replaced member, if any, is removed in the same change.
	Promote
	// Remove removes a member, whose ID can never be used again. Shut the node down and delete its data only after the change is
	// complete. A leader that removes itself cannot observe the completion: send the request again to the next leader, which
	// confirms the removal of an already removed member.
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

// ChangeRequest requests a membership change. Only one change is in progress at a time, and every change uses joint consensus.
type ChangeRequest struct {
	Kind ChangeKind
	// Member is the member to change. Name and Address are only used by AddLearner.
	Member Member
	// Replaces is the member that a Promote removes in the same change, or 0.
	Replaces NodeID
	// Force allows a change after which one more failed voter would lose quorum.
	Force bool
	// Done is called with nil when the change is complete. After ErrUnknownOutcome, the change may or may not have happened.
	Done func(error)
}

// memberChanges proposes membership changes, and applies the committed ones.
type memberChanges struct {
	cfg        *ReplicaConfig
	node       *raft.RawNode
	log        *raftLog
	applied    *appliedState
	leadership *leadership // read only

	lastResponses    responseTimes  // when each member last responded to this node as leader
	leaderSince      time.Duration  // when this node last became leader
	pending          *pendingChange // the change that this replica proposed, or nil
	configPropagated bool           // a majority of the members knows that the current membership is committed
	// propagationIndex is the index of the entry whose commit proves that a majority knows the current membership, or 0 if the
	// index is not known yet.
	propagationIndex uint64
}

// pendingChange is a membership change that this replica has proposed and that is not complete yet.
type pendingChange struct {
	id           uint64 // a random number that identifies the change's log entry
	applied      bool   // the change is applied; it is complete when a majority knows the new members
	noopProposed bool   // an empty entry was proposed, whose commit proves that a majority knows the new members
	done         func(error)
	deadline     time.Duration
}

// startChange proposes a membership change, or rejects the request.
func (c *memberChanges) startChange(now time.Duration, req ChangeRequest) {
	if err := c.checkAllowed(now, req); err != nil {
		req.Done(err)
		return
	}
	c.pending = &pendingChange{done: req.Done, deadline: now + c.cfg.Tuning.ChangeTimeout}
	if req.Kind == Remove && c.applied.members.wasRemoved(req.Member.ID) {
		c.pending.applied = true
		return
	}
	if err := c.propose(req); err != nil {
		c.finishPending(err)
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
		cc.Changes = append(cc.Changes, &raftpb.ConfChangeSingle{
			Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(req.Replaces)),
		})
	}
	if err := checkConfChange(c.applied.members.conf, cc); err != nil {
		return fmt.Errorf("%w: %v %v: %w", ErrBadChange, req.Kind, req.Member.ID, err)
	}
	if err := c.node.ProposeConfChange(cc); err != nil {
		return fmt.Errorf("%w: %v %v: %w", ErrBusy, req.Kind, req.Member.ID, err)
	}
	c.pending.id = number
	return nil
}

// checkAllowed returns an error if the membership change cannot start now.
func (c *memberChanges) checkAllowed(now time.Duration, req ChangeRequest) error {
	id, voters := req.Member.ID, nodeIDs(c.applied.members.conf.GetVoters())
	switch {
	case !c.leadership.leading:
		return ErrNotLeader
	case c.pending != nil || c.applied.members.isJoint():
		return ErrChangeInProgress
	case c.leadership.transfer != nil:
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
			return fmt.Errorf(
				"%w: %v was removed from the cluster, and its id cannot be reused: add the node again with an empty data directory",
				ErrBadChange, id)
		}
		if len(c.applied.members.nodes) >= maxMembers || len(c.applied.members.removed) >= maxRemovedMembers {
			return fmt.Errorf("%w: too many members: %d current and %d former (limits %d and %d)", ErrBadChange,
				len(c.applied.members.nodes), len(c.applied.members.removed), maxMembers, maxRemovedMembers)
		}
	case Promote:
		if !c.applied.members.isLearner(id) {
			return fmt.Errorf("%w: %v is not a learner", ErrBadChange, id)
		}
		if req.Replaces != 0 && !c.applied.members.has(req.Replaces) {
			return fmt.Errorf("%w: cannot replace %v: it is not a member", ErrBadChange, req.Replaces)
		}
		if err := c.leadership.checkCaughtUp(id); err != nil {
			return err
		}
		return c.checkQuorumAfterChange(voters, votersAfter(voters, id, req.Replaces), now, req.Force)
	case Remove:
		if !c.applied.members.has(id) && !c.applied.members.wasRemoved(id) {
			return fmt.Errorf("%w: %v is not a member", ErrBadChange, id)
		}
		if c.applied.members.isVoter(id) {
			return c.checkQuorumAfterChange(voters, votersAfter(voters, 0, id), now, req.Force)
		}
	default:
		return fmt.Errorf("%w: unknown kind %d", ErrBadChange, req.Kind)
	}
	return nil
}

// checkQuorumAfterChange returns an error if a change of the voters would put quorum at risk. A new leader first gives every
// voter time to respond. Otherwise the leader could mistake a live voter for a failed voter, and remove it without Force.
func (c *memberChanges) checkQuorumAfterChange(before, after []NodeID, now time.Duration, force bool) error {
	if q := c.lastResponses.countQuorum(before, c.cfg.Node, now); q.reachable < q.voters && now-c.leaderSince < livenessWindow {
		return fmt.Errorf("%w: the new leader has not heard from all voters yet", ErrChangeInProgress)
	}
	return c.lastResponses.checkQuorumAfterChange(before, after, c.cfg.Node, now, force)
}

// apply applies a committed membership change. An invalid change is skipped, identically on every replica.
func (c *memberChanges) apply(e *raftpb.Entry) {
	cc, err := parseChange(e)
	if err == nil {
		err = checkConfChange(c.applied.members.conf, cc)
	}
	if err != nil {
		c.cfg.Logger.Warn().Uint64("index", e.GetIndex()).Err(err).Msg("skipped an invalid membership change")
		return
	}
	number, added := decodeChangeContext(cc.GetContext())
	conf := c.node.ApplyConfChange(cc)
	c.applied.members = c.applied.members.afterChange(cc, added, conf)
	c.resetPropagation()
	c.log.checkMembers(c.applied.members)
	if c.pending != nil && number == c.pending.id {
		c.pending.applied = true
	}
	c.applied.members.log(c.cfg.Logger.Info().Uint64("index", e.GetIndex())).Msg("membership changed")
	if c.cfg.MembersChanged != nil {
		c.cfg.MembersChanged(c.applied.members.members(), c.applied.members.removed)
	}
}

// checkPending finishes the pending membership change when its outcome is known, or when this replica can no longer learn the
// outcome.
func (c *memberChanges) checkPending(now time.Duration) {
	c.checkPropagation()
	p := c.pending
	switch {
	case p == nil:
	case p.applied && c.configPropagated:
		c.finishPending(nil)
	case c.leadership.role != Leader:
		c.finishPending(fmt.Errorf("%w: this node lost leadership during the change", ErrUnknownOutcome))
	case now >= p.deadline:
		c.finishPending(fmt.Errorf("%w: the change did not complete within %v", ErrUnknownOutcome, c.cfg.Tuning.ChangeTimeout))
	}
}

func (c *memberChanges) finishPending(err error) {
	done := c.pending.done
	c.pending = nil
	done(err)
}

// trimAppendsToLeavingVoters keeps a voter that is being removed from getting ahead of the remaining voters. Once it knows that its
// removal is committed, it no longer campaigns, but the others may still need its vote, which it refuses if its log is longer. Past
// the change itself, it therefore gets only entries that a majority of the remaining voters has on disk. Raft resends the rest, as
// after a lost message.
func (c *memberChanges) trimAppendsToLeavingVoters(messages []*raftpb.Message) {
	for _, m := range messages {
		if !c.isLeavingVoter(m.GetTo()) || m.GetType() != raftpb.MsgApp {
			continue
		}
		stored, n := c.indexOnMajority(c.applied.members.conf.GetVoters()), len(m.Entries)
		for n > 0 && m.Entries[n-1].GetIndex() > stored && m.Entries[n-1].GetType() == raftpb.EntryNormal {
			n--
		}
		m.Entries = m.Entries[:n]
	}
}

// awaitsOwnRemoval reports whether this leader is being removed and must propose nothing, so that its log does not get ahead of the
// remaining voters either. With nothing left to apply it may propose: Raft drops the entry that completes the change during a
// leadership transfer, and repeats that entry only after the next apply.
func (c *memberChanges) awaitsOwnRemoval() bool {
	return c.isLeavingVoter(uint64(c.cfg.Node)) && (c.applied.index < c.log.lastIndex() || c.node.HasReady())
}

// isLeavingVoter reports whether a node votes only in the old half of a joint configuration.
func (c *memberChanges) isLeavingVoter(id uint64) bool {
	conf := c.applied.members.conf
	return slices.Contains(conf.GetVotersOutgoing(), id) && !slices.Contains(conf.GetVoters(), id)
}

// indexOnMajority returns the highest index that a majority of the given voters has acknowledged.
func (c *memberChanges) indexOnMajority(voters []uint64) uint64 {
	matches := make([]uint64, len(voters))
	c.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if i := slices.Index(voters, id); i >= 0 {
			matches[i] = p.Match
		}
	})
	slices.Sort(matches)
	return matches[(len(matches)-1)/2]
}

// resetPropagation forgets that a majority knows the membership. It is called after a membership change, and on a new leader,
// which cannot know what its followers know.
func (c *memberChanges) resetPropagation() { c.configPropagated, c.propagationIndex = false, 0 }

// checkPropagation determines whether a majority of the members knows the current membership. A member that has the entry which
// left the joint configuration, but does not know that the entry is committed, still needs votes from the old configuration.
// With the old nodes shut down, no leader could be elected. The next entry tells the members that the earlier entry is
// committed, so the change is complete when that next entry is applied here.
func (c *memberChanges) checkPropagation() {
	switch {
	case c.configPropagated || !c.leadership.leading || c.applied.members.isJoint() || c.node.HasReady():
		return
	case c.propagationIndex == 0:
		c.propagationIndex = c.log.lastIndex() + 1
	case c.applied.index >= c.propagationIndex:
		c.configPropagated = true
		return
	}
	if p := c.pending; p != nil && p.applied && !p.noopProposed {
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(uint64(c.cfg.Node)), Entries: []*raftpb.Entry{{}}}
		p.noopProposed = c.node.Step(m) == nil
	}
}

// encodeChangeContext encodes the ID of a membership change, and the name and address of the new member.
func encodeChangeContext(number uint64, m Member) []byte {
	return record.AppendString(record.AppendString(record.AppendUint(nil, number), m.Name), m.Address)
}

// decodeChangeContext is the inverse of encodeChangeContext. Raft's own entry that leaves a joint configuration has no
// context.
func decodeChangeContext(b []byte) (uint64, Member) {
	r := record.NewReader(b)
	number, m := r.Uint(), Member{Name: r.String(), Address: r.String()}
	if r.Err() != nil || len(m.Name) > maxNameBytes || len(m.Address) > maxAddressBytes {
		return 0, Member{}
	}
	return number, m
}
