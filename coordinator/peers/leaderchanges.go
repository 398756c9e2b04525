package peers

import (
	"time"

	"github.com/conch-lock/conch/raftnode"
)

const (
	// leaderChangeWindow is how long a change of the leader counts as recent in the status.
	leaderChangeWindow = 10 * time.Minute
	// maxLeaderChanges limits how many changes a replica remembers.
	maxLeaderChanges = 100
)

// leaderChange is the end of one Raft leader's term.
type leaderChange struct {
	from raftnode.NodeID
	at   time.Duration
}

// leaderHistory has the changes of the Raft leader that this replica has seen.
type leaderHistory struct {
	leader  raftnode.NodeID // the last known leader, or 0
	term    uint64          // the term of that leader
	changes []leaderChange  // the oldest first
}

// observe records the current leader. Losing and regaining contact with the leader of one term is no change.
func (h *leaderHistory) observe(s raftnode.Status, now time.Duration) {
	if s.Leader == 0 || s.Term == h.term {
		return
	}
	if h.leader != 0 {
		h.changes = append(h.changes, leaderChange{h.leader, now})
		h.changes = h.changes[max(0, len(h.changes)-maxLeaderChanges):]
	}
	h.leader, h.term = s.Leader, s.Term
}

// since returns the changes after the given time.
func (h *leaderHistory) since(at time.Duration) []leaderChange {
	for i, c := range h.changes {
		if c.at > at {
			return h.changes[i:]
		}
	}
	return nil
}
