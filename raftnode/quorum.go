package raftnode

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// answering is how long ago a member answered its leader at most to be counted on.
const answering = time.Second

// answers keeps when a leader last heard from each member. One whose connection broke has no time until it answers again:
// it has probably just ended, and is not counted on for another second.
type answers map[NodeID]time.Duration

// note takes a message that a leader received.
func (a answers) note(now time.Duration, from NodeID, kind raftpb.MessageType) {
	if kind == raftpb.MsgAppResp || kind == raftpb.MsgHeartbeatResp {
		a[from] = now
	}
}

// A change of members must not stop the group: the voters that answer now have to be a majority afterwards. No request
// overrides that. A change after which every one of them is needed, though one was to spare before, needs Force.

// quorum counts the voters, those that answer, and how many a decision needs.
type quorum struct{ voters, answer, needs int }

func (a answers) quorum(voters []NodeID, self NodeID, now time.Duration) quorum {
	q := quorum{voters: len(voters), needs: len(voters)/2 + 1}
	for _, id := range voters {
		if at, heard := a[id]; id == self || heard && now-at <= answering {
			q.answer++
		}
	}
	return q
}

func (q quorum) spare() int { return q.answer - q.needs }

func (q quorum) String() string {
	return fmt.Sprintf("%d of %d voters are reachable and quorum is %d", q.answer, q.voters, q.needs)
}

// endangers says why a change of the voters is refused.
func (a answers) endangers(before, after []NodeID, self NodeID, now time.Duration, force bool) error {
	was, is := a.quorum(before, self, now), a.quorum(after, self, now)
	switch {
	case len(after) == 0: // possible refuses it
	case is.spare() < 0:
		return fmt.Errorf("%w (after the change, %v; now %v)", ErrQuorum, is, was)
	case is.spare() == 0 && was.spare() > 0 && !force:
		return fmt.Errorf("%w (after the change, %v; now %v)", ErrNoSpare, is, was)
	}
	return nil
}

// votersAfter are the voters once one has joined and another one has left; 0 stands for none.
func votersAfter(voters []NodeID, joins, leaves NodeID) []NodeID {
	after := slices.DeleteFunc(slices.Clone(voters), func(id NodeID) bool { return id == leaves })
	if joins != 0 {
		after = append(after, joins)
	}
	return after
}
