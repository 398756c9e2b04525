package fleet

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// Change is a step of the leader of a cell: a hand-over, or else a change of members.
type Change struct {
	HandOver bool
	To       raftnode.NodeID // the next leader; 0: any
	Request  raftnode.ChangeRequest
	// Left is the stay to report as left once the request has succeeded; 0: none.
	Left uint16
}

// promoteLag is how many entries a learner may lack to get its vote.
const promoteLag = 1000

// members compares those of a cell with its row.
type members struct {
	status           raftnode.Status
	wanted           []raftnode.Member
	voters, unwanted []raftnode.Member // unwanted are voters, too: first those that do not answer, last the leader
}

// Lead returns the next step towards the members that a row wants. It adds before it removes, so that the cell has no fewer
// voters than are wanted, or one less while a node gets a new copy. former are the members that the cell has removed.
func Lead(c *machine.CellRow, s raftnode.Status, former []raftnode.NodeID) (next Change, ok bool) {
	if c == nil || len(c.Wanted) == 0 || !s.Leading || s.Joint {
		return next, false
	}
	newer := func(id raftnode.NodeID) bool { return id.Stay() > c.Stays }
	if slices.ContainsFunc(former, newer) || slices.ContainsFunc(s.Members, func(m raftnode.Member) bool { return newer(m.ID) }) {
		return next, false
	}
	ms := compare(c, s)

	// 1. Members that are removed are reported. The request confirms that a majority knows it.
	for _, seat := range slices.Concat(c.Wanted, c.Leaving) {
		if m := memberOf(seat); slices.Contains(former, m.ID) {
			return remove(m), true
		}
	}
	// 2. Learners that are not wanted go. A seat that was never added is added for that: a leader with an older row could do it later.
	for _, m := range s.Members {
		if m.Learner && !has(ms.wanted, m.ID) {
			return remove(m), true
		}
	}
	for _, seat := range c.Leaving {
		if m := memberOf(seat); !has(s.Members, m.ID) {
			return change(raftnode.AddLearner, m, 0), true
		}
	}
	// 3. Wanted seats become learners, and get their votes.
	for _, m := range ms.wanted {
		if !has(s.Members, m.ID) {
			return change(raftnode.AddLearner, m, 0), true
		}
	}
	complete := true
	for _, m := range ms.wanted {
		if !has(ms.voters, m.ID) {
			if complete = false; ms.caughtUp(m.ID) {
				return ms.promote(m), true
			}
		}
	}
	// 4. Other voters go: when all that are wanted vote, or to make room for a new copy on their node.
	for _, m := range ms.unwanted {
		inTheWay := slices.ContainsFunc(ms.wanted, func(w raftnode.Member) bool { return raftnode.SameNode(w.ID, m.ID) })
		switch {
		case !complete && (!inTheWay || len(ms.voters) < max(2, len(ms.wanted))):
		case m.ID == s.Node:
			return Change{HandOver: true, To: ms.successor()}, true
		default:
			return remove(m), true
		}
	}
	return next, false
}

func compare(c *machine.CellRow, s raftnode.Status) *members {
	ms := &members{status: s}
	for _, seat := range c.Wanted {
		ms.wanted = append(ms.wanted, memberOf(seat))
	}
	for _, m := range s.Members {
		if m.Learner {
			continue
		}
		if ms.voters = append(ms.voters, m); !has(ms.wanted, m.ID) {
			ms.unwanted = append(ms.unwanted, m)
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
	slices.SortStableFunc(ms.unwanted, func(a, b raftnode.Member) int { return rank(a) - rank(b) })
	return ms
}

// caughtUp reports whether another member answers and has nearly all entries.
func (ms *members) caughtUp(id raftnode.NodeID) bool {
	return slices.ContainsFunc(ms.status.Followers, func(f raftnode.FollowerStatus) bool {
		return f.Node == id && f.Active && f.Match > 0 && f.Match+promoteLag >= ms.status.Last
	})
}

// successor is a wanted voter that can lead; 0: there is none.
func (ms *members) successor() raftnode.NodeID {
	for _, m := range ms.wanted {
		if has(ms.voters, m.ID) && ms.caughtUp(m.ID) {
			return m.ID
		}
	}
	return 0
}

// promote gives a learner its vote, in place of an unwanted voter if there are enough. The leader hands over before it leaves.
func (ms *members) promote(m raftnode.Member) Change {
	switch {
	case len(ms.unwanted) == 0 || len(ms.voters) < len(ms.wanted):
	case ms.unwanted[0].ID != ms.status.Node:
		return change(raftnode.Promote, m, ms.unwanted[0].ID)
	case ms.successor() != 0:
		return Change{HandOver: true, To: ms.successor()}
	}
	return change(raftnode.Promote, m, 0)
}

// change forces a change after which no voter is to spare, since an operator has asked for these members. The group still
// refuses one that would stop it.
func change(kind raftnode.ChangeKind, m raftnode.Member, replaces raftnode.NodeID) Change {
	return Change{Request: raftnode.ChangeRequest{Kind: kind, Member: m, Replaces: replaces, Force: true}, Left: replaces.Stay()}
}

func remove(m raftnode.Member) Change {
	c := change(raftnode.Remove, m, 0)
	c.Left = m.ID.Stay()
	return c
}

func has(list []raftnode.Member, id raftnode.NodeID) bool {
	return slices.ContainsFunc(list, func(m raftnode.Member) bool { return m.ID == id })
}
