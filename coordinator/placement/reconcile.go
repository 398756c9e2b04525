package placement

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// Change is the next action of a cell's leader: a leadership transfer if HandOver is set, and otherwise a membership change.
type Change struct {
	HandOver bool
	To       raftnode.NodeID // the target of the leadership transfer; 0 means any voter
	Request  raftnode.ChangeRequest
	// Left is the incarnation number to report to the directory as removed once Request has succeeded, or 0.
	Left uint16
}

// maxPromoteLag is how many entries a learner may lag behind the leader and still be promoted.
const maxPromoteLag = 1000

// memberDiff compares a cell's actual Raft members with the members that the directory wants.
type memberDiff struct {
	status  raftnode.Status
	desired []raftnode.Member
	// votersToRemove are the voters to remove, with unreachable or lagging voters first and the leader last.
	voters, votersToRemove []raftnode.Member
}

// ReconcileMembers returns the next step with which a cell's leader reconciles the Raft membership with the directory row c. It adds before
// it removes, so that the cell never has fewer voters than wanted, or one fewer while a node's replica is rebuilt. removed lists
// the members that the cell has already removed.
func ReconcileMembers(c *machine.CellRow, s raftnode.Status, removed []raftnode.NodeID) (next Change, ok bool) {
	if c == nil || len(c.Wanted) == 0 || !s.Leading || s.Joint {
		return next, false
	}
	newer := func(id raftnode.NodeID) bool { return id.Incarnation() > c.LastIncarnation }
	if slices.ContainsFunc(removed, newer) || slices.ContainsFunc(s.Members, func(m raftnode.Member) bool { return newer(m.ID) }) {
		return next, false
	}
	ms := diffMembers(c, s)

	// 1. Report removed members to the directory. Repeating the removal confirms that a majority knows of it.
	for _, seat := range slices.Concat(c.Wanted, c.Leaving) {
		if m := memberOf(seat); slices.Contains(removed, m.ID) {
			return removeMember(m), true
		}
	}
	// 2. Remove unwanted learners. A leaving replica that was never added is added first, so that it can be removed for good;
	//     otherwise a leader with an older row could add it later.
	for _, m := range s.Members {
		if m.Learner && !containsMember(ms.desired, m.ID) {
			return removeMember(m), true
		}
	}
	for _, seat := range c.Leaving {
		if m := memberOf(seat); !containsMember(s.Members, m.ID) {
			return forcedChange(raftnode.AddLearner, m, 0), true
		}
	}
	// 3. Add the wanted replicas as learners, and promote them once they have caught up.
	for _, m := range ms.desired {
		if !containsMember(s.Members, m.ID) {
			return forcedChange(raftnode.AddLearner, m, 0), true
		}
	}
	complete := true
	for _, m := range ms.desired {
		if !containsMember(ms.voters, m.ID) {
			complete = false
			if ms.caughtUp(m.ID) {
				return ms.promote(m), true
			}
		}
	}
	// 4. Remove an unwanted voter once all wanted members are voters, or if a new replica is wanted on the same node.
	for _, m := range ms.votersToRemove {
		inTheWay := slices.ContainsFunc(ms.desired, func(w raftnode.Member) bool { return raftnode.SameNode(w.ID, m.ID) })
		switch {
		case !complete && (!inTheWay || len(ms.voters) < max(2, len(ms.desired))):
		case m.ID == s.Node:
			return Change{HandOver: true, To: ms.nextLeader()}, true
		default:
			return removeMember(m), true
		}
	}
	return next, false
}

func diffMembers(c *machine.CellRow, s raftnode.Status) *memberDiff {
	ms := &memberDiff{status: s}
	for _, seat := range c.Wanted {
		ms.desired = append(ms.desired, memberOf(seat))
	}
	for _, m := range s.Members {
		if m.Learner {
			continue
		}
		ms.voters = append(ms.voters, m)
		if !containsMember(ms.desired, m.ID) {
			ms.votersToRemove = append(ms.votersToRemove, m)
		}
	}
	rank := func(m raftnode.Member) int {
		switch {
		case m.ID == s.Node:
			return 2
		case ms.caughtUp(m.ID):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(ms.votersToRemove, func(a, b raftnode.Member) int { return rank(a) - rank(b) })
	return ms
}

// caughtUp reports whether a follower is active and has nearly all of the leader's entries.
func (ms *memberDiff) caughtUp(id raftnode.NodeID) bool {
	return slices.ContainsFunc(ms.status.Followers, func(f raftnode.FollowerStatus) bool {
		return f.Node == id && f.Active && f.Match > 0 && f.Match+maxPromoteLag >= ms.status.Last
	})
}

// nextLeader returns a wanted voter that has caught up and so can take over leadership, or 0.
func (ms *memberDiff) nextLeader() raftnode.NodeID {
	for _, m := range ms.desired {
		if containsMember(ms.voters, m.ID) && ms.caughtUp(m.ID) {
			return m.ID
		}
	}
	return 0
}

// promote returns the change that promotes a learner. If the cell has enough voters, the learner replaces an unwanted voter. If
// that voter is the leader, leadership is transferred first.
func (ms *memberDiff) promote(m raftnode.Member) Change {
	switch {
	case len(ms.votersToRemove) == 0 || len(ms.voters) < len(ms.desired):
	case ms.votersToRemove[0].ID != ms.status.Node:
		return forcedChange(raftnode.Promote, m, ms.votersToRemove[0].ID)
	case ms.nextLeader() != 0:
		return Change{HandOver: true, To: ms.nextLeader()}
	}
	return forcedChange(raftnode.Promote, m, 0)
}

// forcedChange returns a membership change that may leave no failure tolerance, because an operator has requested these members.
// The Raft group still rejects a change that would lose quorum.
func forcedChange(kind raftnode.ChangeKind, m raftnode.Member, replaces raftnode.NodeID) Change {
	return Change{Request: raftnode.ChangeRequest{Kind: kind, Member: m, Replaces: replaces, Force: true}, Left: replaces.Incarnation()}
}

func removeMember(m raftnode.Member) Change {
	c := forcedChange(raftnode.Remove, m, 0)
	c.Left = m.ID.Incarnation()
	return c
}

func containsMember(list []raftnode.Member, id raftnode.NodeID) bool {
	return slices.ContainsFunc(list, func(m raftnode.Member) bool { return m.ID == id })
}
