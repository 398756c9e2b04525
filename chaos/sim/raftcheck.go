package sim

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/raftnode"
)

// logCheck checks that all nodes apply the same entries.
type logCheck struct {
	sums  []uint64 // of each entry, by index
	terms []uint64
}

// checkEntry checks an entry that a node applies. first reports whether the node is the first to apply the entry.
func (c *logCheck) checkEntry(n raftnode.NodeID, index, term, sum uint64) (first bool, err error) {
	if len(c.sums) == 0 {
		c.sums, c.terms = []uint64{0, 0}, []uint64{0, 1} // every group begins with a snapshot at index 1
	}
	switch {
	case index < uint64(len(c.sums)):
		if c.sums[index] != sum || c.terms[index] != term {
			return false, fmt.Errorf("node %v applies another entry %d (term %d) than was applied before (term %d)",
				n, index, term, c.terms[index])
		}
		return false, nil
	case index > uint64(len(c.sums)):
		return false, fmt.Errorf("node %v applies entry %d, and no node has applied entry %d", n, index, len(c.sums))
	case term < c.terms[index-1]:
		return false, fmt.Errorf("entry %d has term %d after term %d", index, term, c.terms[index-1])
	}
	c.sums, c.terms = append(c.sums, sum), append(c.terms, term)
	return true, nil
}

// raftCheck checks leaders, votes and members.
type raftCheck struct {
	leaders  map[uint64]raftnode.NodeID // by term
	removed  map[raftnode.NodeID]bool
	newest   []raftnode.Member
	term     uint64 // of the leader that reported them
	at       uint64 // the entry that it had applied
	promises map[raftnode.NodeID]promise
}

// promise is the newest term and vote that a node has committed to. It also binds the node's later processes.
type promise struct {
	term uint64
	vote raftnode.NodeID // in that term; 0: none
}

func newRaftCheck() raftCheck {
	return raftCheck{leaders: map[uint64]raftnode.NodeID{}, removed: map[raftnode.NodeID]bool{}, promises: map[raftnode.NodeID]promise{}}
}

// checkPromise checks a promise that a node makes in a term. vote is 0 if the promise is not a vote. A node must never make a
// promise in an earlier term than before, or vote for two candidates in one term.
func (c *raftCheck) checkPromise(n raftnode.NodeID, term uint64, vote raftnode.NodeID) error {
	was := c.promises[n]
	switch {
	case term < was.term:
		return fmt.Errorf("node %v promises something in term %d after it had done so in term %d", n, term, was.term)
	case term > was.term:
		was = promise{term: term}
	case vote != 0 && was.vote != 0 && vote != was.vote:
		return fmt.Errorf("node %v votes for node %v in term %d, and did for node %v", n, vote, term, was.vote)
	}
	if vote != 0 {
		was.vote = vote
	}
	c.promises[n] = was
	return nil
}

// checkLeader returns an error if the term already has a different leader.
func (c *raftCheck) checkLeader(n raftnode.NodeID, term uint64) error {
	if other, ok := c.leaders[term]; ok && other != n {
		return fmt.Errorf("nodes %v and %v lead in term %d", other, n, term)
	}
	c.leaders[term] = n
	return nil
}

// checkLeaderCompleteness returns an error if a leader lacks an entry of an earlier term that was applied.
func checkLeaderCompleteness(l *logCheck, n raftnode.NodeID, term, applied uint64) error {
	for i := uint64(len(l.terms)) - 1; i > applied && len(l.terms) > 0; i-- {
		if l.terms[i] < term {
			return fmt.Errorf("node %v leads in term %d and lacks entry %d of term %d, which was applied", n, term, i, l.terms[i])
		}
	}
	return nil
}

// checkMembers checks the members that a leader reports after applying an entry. A removed node must never return. Reports from
// older leaders are ignored.
func (c *raftCheck) checkMembers(term, applied uint64, members []raftnode.Member) error {
	if term < c.term || (term == c.term && applied < c.at) {
		return nil
	}
	for _, m := range members {
		if c.removed[m.ID] {
			return fmt.Errorf("node %v, which was removed, is a member again at entry %d", m.ID, applied)
		}
	}
	for _, m := range c.newest {
		if !slices.ContainsFunc(members, func(x raftnode.Member) bool { return x.ID == m.ID }) {
			c.removed[m.ID] = true
		}
	}
	c.term, c.at, c.newest = term, applied, members
	return nil
}

// snapshotCheck checks that all snapshots at the same index have the same bytes, including the snapshots of restored states.
type snapshotCheck struct{ sums map[uint64]uint64 }

// checkSnapshot compares a snapshot's checksum with the checksums of other snapshots at the same index.
func (c *snapshotCheck) checkSnapshot(n raftnode.NodeID, index, sum uint64) error {
	known, ok := c.sums[index]
	if ok && known != sum {
		return fmt.Errorf("node %v has another snapshot at entry %d than others have", n, index)
	}
	c.sums[index] = sum
	return nil
}

// quorums holds a group's voters. A quorum is a majority of voters and, during a membership change, also a majority of outgoing.
type quorums struct{ voters, outgoing []raftnode.NodeID }

func quorumsOf(s raftnode.Status) *quorums { return &quorums{s.Voters, s.Outgoing} }

// isQuorum reports whether a set of nodes is a quorum.
func (q *quorums) isQuorum(in func(raftnode.NodeID) bool) bool {
	majority := func(list []raftnode.NodeID) bool {
		n := 0
		for _, id := range list {
			if in(id) {
				n++
			}
		}
		return n > len(list)/2
	}
	return majority(q.voters) && (len(q.outgoing) == 0 || majority(q.outgoing))
}

// checkOverlap returns an error if a quorum of this configuration is disjoint from a quorum of the next configuration.
func (q *quorums) checkOverlap(next *quorums) error {
	all := slices.Concat(q.voters, q.outgoing, next.voters, next.outgoing)
	slices.Sort(all)
	all = slices.Compact(all)
	for set := range uint32(1) << len(all) {
		of := func(want uint32) func(raftnode.NodeID) bool {
			return func(id raftnode.NodeID) bool { return set>>slices.Index(all, id)&1 == want }
		}
		if q.isQuorum(of(1)) && next.isQuorum(of(0)) {
			return fmt.Errorf("members %+v can decide without those of the next ones, %+v: the set %b of %v", *q, *next, set, all)
		}
	}
	return nil
}
