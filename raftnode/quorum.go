package raftnode

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// livenessWindow is how recently a member must have responded to the leader to count as reachable.
const livenessWindow = time.Second

// responseTimes records when each member last responded to the leader. When a member's connection breaks, its entry is deleted
// until the next response: the member has probably just stopped, and must not count as reachable for another second.
type responseTimes map[NodeID]time.Duration

// recordResponse updates the sender's time if the message is a response to an append or a heartbeat.
func (a responseTimes) recordResponse(now time.Duration, from NodeID, kind raftpb.MessageType) {
	if kind == raftpb.MsgAppResp || kind == raftpb.MsgHeartbeatResp {
		a[from] = now
	}
}

// A membership change must not stall the group: the voters that are reachable now must be a majority afterwards, and no request
// overrides this rule. A change that reduces the failure tolerance to zero requires Force.

// quorumCount holds the number of voters, of reachable voters, and of votes required for a quorum.
type quorumCount struct{ voters, reachable, required int }

func (a responseTimes) countQuorum(voters []NodeID, self NodeID, now time.Duration) quorumCount {
	q := quorumCount{voters: len(voters), required: len(voters)/2 + 1}
	for _, id := range voters {
		if at, heard := a[id]; id == self || (heard && now-at <= livenessWindow) {
			q.reachable++
		}
	}
	return q
}

func (q quorumCount) failureTolerance() int { return q.reachable - q.required }

func (q quorumCount) String() string {
	return fmt.Sprintf("%d of %d voters are reachable and quorum is %d", q.reachable, q.voters, q.required)
}

// checkQuorumAfterChange returns an error if replacing the voters would lose quorum or, without force, reduce the failure
// tolerance to zero.
func (a responseTimes) checkQuorumAfterChange(before, after []NodeID, self NodeID, now time.Duration, force bool) error {
	was, is := a.countQuorum(before, self, now), a.countQuorum(after, self, now)
	switch {
	case len(after) == 0: // checkConfChange rejects a change that leaves no voter
	case is.failureTolerance() < 0:
		return fmt.Errorf("%w (after the change, %v; before the change, %v)", ErrQuorum, is, was)
	case is.failureTolerance() == 0 && was.failureTolerance() > 0 && !force:
		return fmt.Errorf("%w (after the change, %v; before the change, %v)", ErrNoFailureTolerance, is, was)
	}
	return nil
}

// votersAfter returns the voters after adding joins and removing leaves. Either ID may be 0.
func votersAfter(voters []NodeID, joins, leaves NodeID) []NodeID {
	after := slices.DeleteFunc(slices.Clone(voters), func(id NodeID) bool { return id == leaves })
	if joins != 0 {
		after = append(after, joins)
	}
	return after
}
