package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// operator changes the members of the cell. It sends one change after the other to the leader, and looks at the result.
type operator struct {
	w      *world
	rng    *rand.Rand
	goals  []goal
	asking bool           // a change is under way
	asked  int            // changes so far
	doubt  bool           // the outcome of the last one is unknown
	led    map[*node]bool // leaders that were asked to remove themselves
	before uint64         // operations that had been done when the last change was asked for
}

// goal is a node that joins, one that leaves, or both.
type goal struct {
	add    bool          // a node joins first
	node   *node         // that joins; nil: it is not made yet
	remove *node         // that leaves then; nil: none
	vote   time.Duration // when the node that joins gets its vote at the earliest
}

// loadOfPromotion is how many operations of clients are done while a learner is
// promoted under load.
const loadOfPromotion = 10

// mostVoters is up to how many the operator lets the cell grow.
const mostVoters = 6

func newOperator(w *world) *operator {
	o := &operator{w: w, led: map[*node]bool{}, rng: w.stream(streamOperator, 0)}
	w.after(time.Second, o.look)
	return o
}

// fault gives the operator a goal.
func (o *operator) fault(kind Fault, rng *rand.Rand, n *node) bool {
	switch kind {
	case faultAdd:
		if len(o.w.voters()) < mostVoters && len(o.goals) < 2 {
			o.goals = append(o.goals, goal{add: true})
		}
	case faultRemove:
		if len(o.goals) < 2 {
			o.goals = append(o.goals, goal{remove: n})
		}
	case faultReplace:
		if len(o.goals) < 2 {
			o.goals = append(o.goals, goal{add: true, remove: n})
		}
	case faultCrashInJoint:
		for _, n := range o.w.running() {
			n.joint = rng.IntN(2) == 0
		}
		if len(o.goals) == 0 {
			o.goals = append(o.goals, goal{add: true, remove: n})
		}
	default:
		return false
	}
	return true
}

// want replaces a node whose data are lost.
func (o *operator) want(n *node) {
	o.goals = append([]goal{{add: true, remove: n}}, o.goals...)
}

// look takes the next step.
func (o *operator) look() {
	o.w.after(between(o.rng, 50*time.Millisecond, 500*time.Millisecond), o.look)
	l := o.w.leader()
	if l == nil || o.w.now < l.paused {
		return
	}
	st := o.learn(l)
	if st.Joint || o.asking {
		return
	}
	if st.Settled {
		o.doubt = false // the members show the outcome
		o.retire()
	}
	if len(o.goals) == 0 || o.w.healed != 0 && !o.lost() {
		return // the cell does not need it any more
	}
	g := &o.goals[0]
	if g.add && g.node == nil {
		g.node = o.joiner()
		g.node.start()
		if o.rng.IntN(3) == 0 {
			g.vote = o.w.now + between(o.rng, 0, 5*time.Second)
		}
	}
	if g.add && o.w.witness.raft.removed[g.node.id] {
		g.add = false // it was lost, and another one has taken its place
	}
	switch {
	case g.add && !has(st.Members, g.node.id, true) && !has(st.Members, g.node.id, false):
		if g.node.mayJoin(l.cell.Level()) {
			o.ask(l, raftnode.AddLearner, g.node, nil)
		}
	case g.add && has(st.Members, g.node.id, true):
		if o.w.now >= g.vote || o.w.healed != 0 {
			o.ask(l, raftnode.Promote, g.node, o.leavesWith(g, st.Members))
		}
	case g.remove != nil && has(st.Members, g.remove.id, false) && o.mayLeave(g.remove, st.Members):
		o.ask(l, raftnode.Remove, g.remove, nil)
	default:
		if g.add && g.remove != nil && g.remove.refused {
			o.w.sometimes(memberReplaced)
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
		if x := o.w.node(m.ID); x != n && (x.refused || x.hurt) && !n.refused {
			return false
		}
	}
	return voters > 3 || n.refused && voters > 2
}

// leavesWith is the node that leaves in the change in which the new one gets its vote; nil: none, or it leaves afterwards.
// A leader does not replace itself.
func (o *operator) leavesWith(g *goal, members []raftnode.Member) *node {
	if g.remove == nil || g.remove == o.w.leader() || !has(members, g.remove.id, false) || o.rng.IntN(4) == 0 {
		return nil
	}
	return g.remove
}

// has reports whether a node is a voter or, with learner set, a learner.
func has(members []raftnode.Member, id raftnode.NodeID, learner bool) bool {
	return slices.ContainsFunc(members, func(m raftnode.Member) bool { return m.ID == id && m.Learner == learner })
}

// ask sends a change to the leader; leaves may be another node that leaves in it.
func (o *operator) ask(l *node, kind raftnode.ChangeKind, about, leaves *node) {
	o.asking = true
	o.asked++
	o.before = o.w.witness.checked
	if kind == raftnode.AddLearner && about.before != nil {
		about.before.haunt()
	}
	if kind == raftnode.Remove && about == l {
		o.led[about] = true
	}
	o.w.logf("operator asks node %v to %v %v, and another one leaves: %v", l.id, kind, about.id, leaves != nil)
	run, number := l.run, o.asked
	answered := func(err error) {
		if !o.asking || o.asked != number {
			return // it has been answered
		}
		o.asking = false
		o.doubt = errors.Is(err, raftnode.ErrUnknownOutcome) || o.doubt && err != nil
		o.w.logf("operator: %v %v: %v", kind, about.id, err)
		if err == nil {
			o.learn(l)
			o.done(kind, about)
		}
	}
	req := raftnode.ChangeRequest{Kind: kind, Member: member(about.id), Force: true, Done: func(err error) {
		if l.run == run {
			answered(err)
		}
	}}
	if leaves != nil {
		req.Replaces = leaves.id
	}
	l.in.Changes = append(l.in.Changes, req)
	l.wake(0)
	o.w.after(10*time.Second, func() {
		if l.run != run {
			answered(raftnode.ErrUnknownOutcome) // it crashed meanwhile
		}
	})
}

func (o *operator) done(kind raftnode.ChangeKind, about *node) {
	switch kind {
	case raftnode.AddLearner:
		o.w.sometimes(learnerAdded)
	case raftnode.Promote:
		o.w.sometimes(learnerPromoted)
		if about.before != nil {
			o.w.sometimes(cameBack)
		}
		if o.w.witness.checked-o.before >= loadOfPromotion {
			o.w.sometimes(learnerPromotedLoaded)
		}
	case raftnode.Remove:
		o.w.sometimes(memberRemoved)
	}
}

// retire stops the nodes that were removed, a while later.
func (o *operator) retire() {
	for _, n := range o.w.nodes {
		if n.retired || !o.w.witness.raft.removed[n.id] {
			continue
		}
		n.retired = true
		if n.up {
			o.w.sometimes(removedStillRuns)
		}
		if o.led[n] {
			o.w.sometimes(leaderRemoved)
		}
		o.w.after(between(o.rng, 0, 5*time.Second), n.stop)
	}
}

// membersChanged compares the quorums of new members with those before, and crashes a node that is to crash in a joint
// configuration.
func (n *node) membersChanged([]raftnode.Member, []raftnode.NodeID) {
	if n.up && n.replica != nil {
		now := quorumsOf(n.replica.Status())
		if n.quorums != nil {
			n.w.check(Raft, n.quorums.overlap(now))
			if len(now.voters) != len(n.quorums.voters) || len(now.outgoing) > 0 {
				n.w.sometimes(quorumsChanged)
			}
		}
		n.quorums = now
	}
	if n.joint && n.up && n.replica != nil && n.replica.Status().Joint {
		n.joint = false
		n.w.sometimes(crashedInJoint)
		n.crash("in a joint configuration")
	}
}

// learn reads the members from a leader.
func (o *operator) learn(l *node) raftnode.Status {
	st := l.replica.Status()
	if !st.Joint {
		o.w.check(Raft, o.w.witness.raft.members(st.Term, st.Applied, st.Members))
		o.w.check(Levels, o.w.witness.levels.members(st.Applied, st.Members))
	}
	o.w.check(Raft, o.w.ownProgress(st))
	return st
}

// voters are the voters that a leader reported last.
func (w *world) voters() []*node {
	var l []*node
	for _, m := range w.witness.raft.newest {
		if !m.Learner {
			l = append(l, w.node(m.ID))
		}
	}
	return l
}

// lost reports whether the data of a voter are lost.
func (o *operator) lost() bool {
	return slices.ContainsFunc(o.w.voters(), func(n *node) bool { return n.refused || n.hurt })
}

// spare reports whether the cell can lose the data of a node: it is a voter, a majority has whole data without it, and no
// change of members is under way.
func (o *operator) spare(n *node) bool {
	w := o.w
	if o.asking || o.doubt || len(w.witness.raft.newest) == 0 {
		return false
	}
	whole, voters := 0, w.voters()
	for _, m := range w.witness.raft.newest {
		if m.Learner {
			return false
		}
	}
	for _, v := range voters {
		if v != n && !v.refused && !v.hurt {
			whole++
		}
	}
	return slices.Contains(voters, n) && whole > len(voters)/2
}
