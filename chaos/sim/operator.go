package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// operator changes the cell's membership. It sends one change at a time to the leader, and then reads the resulting members.
type operator struct {
	w              *world
	rng            *rand.Rand
	goals          []membershipGoal
	changePending  bool           // a change is under way
	asked          int            // changes so far
	outcomeUnknown bool           // whether the outcome of the last change is unknown
	led            map[*node]bool // leaders that were asked to remove themselves
	before         uint64         // operations that had been done when the last change was asked for
}

// membershipGoal names a node to add, a node to remove, or both.
type membershipGoal struct {
	add    bool          // a node joins first
	node   *node         // the joining node; nil until it is created
	remove *node         // the node to remove afterwards, or nil
	vote   time.Duration // when the node that joins gets its vote at the earliest
}

// promotionLoad is how many client operations must complete during a promotion for it to count as a promotion under load.
const promotionLoad = 10

// maxVoters is the size up to which the operator grows the cell.
const maxVoters = 6

func newOperator(w *world) *operator {
	o := &operator{w: w, led: map[*node]bool{}, rng: w.newRNG(rngOperator, 0)}
	w.after(time.Second, o.reconcile)
	return o
}

// addGoal gives the operator a new goal for a membership fault.
func (o *operator) addGoal(kind Fault, rng *rand.Rand, n *node) bool {
	switch kind {
	case faultAdd:
		if len(o.w.knownVoters()) < maxVoters && len(o.goals) < 2 {
			o.goals = append(o.goals, membershipGoal{add: true})
		}
	case faultRemove:
		if len(o.goals) < 2 {
			o.goals = append(o.goals, membershipGoal{remove: n})
		}
	case faultReplace:
		if len(o.goals) < 2 {
			o.goals = append(o.goals, membershipGoal{add: true, remove: n})
		}
	case faultCrashInJoint:
		for _, n := range o.w.runningNodes() {
			n.joint = rng.IntN(2) == 0
		}
		if len(o.goals) == 0 {
			o.goals = append(o.goals, membershipGoal{add: true, remove: n})
		}
	default:
		return false
	}
	return true
}

// replaceNode replaces a node whose data are lost.
func (o *operator) replaceNode(n *node) {
	o.goals = append([]membershipGoal{{add: true, remove: n}}, o.goals...)
}

// reconcile takes the next step toward the current goal.
func (o *operator) reconcile() {
	o.w.after(randomDuration(o.rng, 50*time.Millisecond, 500*time.Millisecond), o.reconcile)
	l := o.w.currentLeader()
	if l == nil || o.w.now < l.paused {
		return
	}
	st := o.readMembers(l)
	if st.Joint || o.changePending {
		return
	}
	if st.Settled {
		o.outcomeUnknown = false // the members show the outcome
		o.stopRemovedNodes()
	}
	if len(o.goals) == 0 || (o.w.healed != 0 && !o.hasLostData()) {
		return // the cell does not need it any more
	}
	g := &o.goals[0]
	if g.add && g.node == nil {
		g.node = o.newJoiningNode()
		g.node.start()
		if o.rng.IntN(3) == 0 {
			g.vote = o.w.now + randomDuration(o.rng, 0, 5*time.Second)
		}
	}
	if g.add && o.w.witness.raft.removed[g.node.id] {
		g.add = false // it was lost, and another one has taken its place
	}
	switch {
	case g.add && !hasMember(st.Members, g.node.id, true) && !hasMember(st.Members, g.node.id, false):
		if g.node.mayJoin(l.cell.Level()) {
			o.requestChange(l, raftnode.AddLearner, g.node, nil)
		}
	case g.add && hasMember(st.Members, g.node.id, true):
		if o.w.now >= g.vote || o.w.healed != 0 {
			o.requestChange(l, raftnode.Promote, g.node, o.leavesWith(g, st.Members))
		}
	case g.remove != nil && hasMember(st.Members, g.remove.id, false) && o.mayLeave(g.remove, st.Members):
		o.requestChange(l, raftnode.Remove, g.remove, nil)
	default:
		if g.add && g.remove != nil && g.remove.refused {
			o.w.cover(memberReplaced)
		}
		o.goals = o.goals[1:]
	}
}

// mayLeave reports whether a node may be removed: the cell stays as large as it began, and no other member is lost.
func (o *operator) mayLeave(n *node, members []raftnode.Member) bool {
	voters := 0
	for _, m := range members {
		if !m.Learner {
			voters++
		}
		if x := o.w.nodeByID(m.ID); x != n && (x.refused || x.corruptedSinceStart) && !n.refused {
			return false
		}
	}
	return voters > 3 || (n.refused && voters > 2)
}

// leavesWith returns the node that is removed in the same change that promotes the new node, or nil. A leader does not replace
// itself.
func (o *operator) leavesWith(g *membershipGoal, members []raftnode.Member) *node {
	if g.remove == nil || g.remove == o.w.currentLeader() || !hasMember(members, g.remove.id, false) || o.rng.IntN(4) == 0 {
		return nil
	}
	return g.remove
}

// hasMember reports whether a node is a voter or, with learner set, a learner.
func hasMember(members []raftnode.Member, id raftnode.NodeID, learner bool) bool {
	return slices.ContainsFunc(members, func(m raftnode.Member) bool { return m.ID == id && m.Learner == learner })
}

// requestChange sends a membership change to the leader. leaves is an optional node that the same change removes.
func (o *operator) requestChange(l *node, kind raftnode.ChangeKind, about, leaves *node) {
	o.changePending = true
	o.asked++
	o.before = o.w.witness.checked
	if kind == raftnode.AddLearner && about.before != nil {
		about.before.replayLateMessages()
	}
	if kind == raftnode.Remove && about == l {
		o.led[about] = true
	}
	o.w.logf("operator asks node %v to %v %v, and another one leaves: %v", l.id, kind, about.id, leaves != nil)
	run, number := l.run, o.asked
	answered := func(err error) {
		if !o.changePending || o.asked != number {
			return // it has been answered
		}
		o.changePending = false
		o.outcomeUnknown = errors.Is(err, raftnode.ErrUnknownOutcome) || (o.outcomeUnknown && err != nil)
		o.w.logf("operator: %v %v: %v", kind, about.id, err)
		if err == nil {
			o.readMembers(l)
			o.finishGoal(kind, about)
		}
	}
	req := raftnode.ChangeRequest{Kind: kind, Member: memberOf(about.id), Force: true, Done: func(err error) {
		if l.run == run {
			answered(err)
		}
	}}
	if leaves != nil {
		req.Replaces = leaves.id
	}
	l.in.Changes = append(l.in.Changes, req)
	l.scheduleTurn(0)
	o.w.after(10*time.Second, func() {
		if l.run != run {
			answered(raftnode.ErrUnknownOutcome) // it crashed meanwhile
		}
	})
}

func (o *operator) finishGoal(kind raftnode.ChangeKind, about *node) {
	switch kind {
	case raftnode.AddLearner:
		o.w.cover(learnerAdded)
	case raftnode.Promote:
		o.w.cover(learnerPromoted)
		if about.before != nil {
			o.w.cover(cameBack)
		}
		if o.w.witness.checked-o.before >= promotionLoad {
			o.w.cover(learnerPromotedLoaded)
		}
	case raftnode.Remove:
		o.w.cover(memberRemoved)
	}
}

// stopRemovedNodes stops each removed node after a delay.
func (o *operator) stopRemovedNodes() {
	for _, n := range o.w.nodes {
		if n.retired || !o.w.witness.raft.removed[n.id] {
			continue
		}
		n.retired = true
		if n.up {
			o.w.cover(removedStillRuns)
		}
		if o.led[n] {
			o.w.cover(leaderRemoved)
		}
		o.w.after(randomDuration(o.rng, 0, 5*time.Second), n.stop)
	}
}

// membersChanged compares the quorums of new members with those before, and crashes a node that is to crash in a joint
// configuration.
func (n *node) membersChanged([]raftnode.Member, []raftnode.NodeID) {
	if n.replica != nil {
		now := quorumsOf(n.replica.Status())
		n.w.witness.durability.recordQuorums(n, now)
		if n.up && n.quorums != nil {
			n.w.check(Raft, n.quorums.checkOverlap(now))
			n.w.check(Durable, checkMembershipSynced(n))
			if len(now.voters) != len(n.quorums.voters) || len(now.outgoing) > 0 {
				n.w.cover(quorumsChanged)
			}
		}
		n.quorums = now
	}
	if n.joint && n.up && n.replica != nil && n.replica.Status().Joint {
		n.joint = false
		n.w.cover(crashedInJoint)
		n.crash("in a joint configuration")
	}
}

// readMembers reads the members from a leader.
func (o *operator) readMembers(l *node) raftnode.Status {
	st := l.replica.Status()
	if !st.Joint {
		o.w.check(Raft, o.w.witness.raft.checkMembers(st.Term, st.Applied, st.Members))
		o.w.check(Levels, o.w.witness.levels.checkMembers(st.Applied, st.Members))
	}
	o.w.check(Raft, o.w.checkFollowerProgress(st))
	return st
}

// knownVoters returns the voters that a leader reported last.
func (w *world) knownVoters() []*node {
	var l []*node
	for _, m := range w.witness.raft.newest {
		if !m.Learner {
			l = append(l, w.nodeByID(m.ID))
		}
	}
	return l
}

// hasLostData reports whether the data of a voter are lost.
func (o *operator) hasLostData() bool {
	return slices.ContainsFunc(o.w.knownVoters(), func(n *node) bool { return n.refused || n.corruptedSinceStart })
}

// canLoseData reports whether the cell can afford to lose a node's data: the node is a voter, a majority has intact data without it,
// and no membership change is in progress.
func (o *operator) canLoseData(n *node) bool {
	w := o.w
	if o.changePending || o.outcomeUnknown || len(w.witness.raft.newest) == 0 {
		return false
	}
	whole, voters := 0, w.knownVoters()
	for _, m := range w.witness.raft.newest {
		if m.Learner {
			return false
		}
	}
	for _, v := range voters {
		if v != n && !v.refused && !v.corruptedSinceStart {
			whole++
		}
	}
	return slices.Contains(voters, n) && whole > len(voters)/2
}
