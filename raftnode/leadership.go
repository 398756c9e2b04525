package raftnode

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// leadership tracks this replica's role and the leader that it knows, and runs leadership transfers. It also starts an election
// early when the leader's connection breaks (election.go), and gives up leadership when the local disk is slow (slow_disk.go).
type leadership struct {
	cfg     *ReplicaConfig
	node    *raft.RawNode
	log     *raftLog // log and applied are only read here
	applied *appliedState

	role    Role
	leader  NodeID // 0 if no leader is known
	leading bool   // Machine.Lead has been called for the current term

	election fastElection
	yielding bool            // this replica's current pre-vote gives way to another node's; see yieldToRival
	transfer *leaderTransfer // the transfer in progress, or nil
	disk     slowDiskDetector

	// soleVoterCampaignAt is when a single voter with an ElectionDelay elects itself. It is 0 if no such election is pending.
	soleVoterCampaignAt time.Duration
}

// updateRole copies the role and the leader from the soft state of a Ready. newTerm says whether the term has changed too. It
// reports whether the leader changed, and whether the state machine has just lost leadership.
func (l *leadership) updateRole(s *raft.SoftState, newTerm bool) (changed, lostLead bool) {
	role, leader := l.role, l.leader
	if s != nil {
		leader = NodeID(s.Lead)
		switch s.RaftState {
		case raft.StateLeader:
			role = Leader
		case raft.StateCandidate, raft.StatePreCandidate:
			role = Candidate
		default:
			role = l.passiveRole()
		}
	}
	changed = leader != l.leader
	lostLead = l.leading && (role != Leader || newTerm)
	l.role, l.leader = role, leader
	if changed || lostLead {
		l.leading = false
		if leader != 0 {
			l.election = fastElection{}
		}
	}
	return changed, lostLead
}

// passiveRole is the role of a replica that neither leads nor asks for votes.
func (l *leadership) passiveRole() Role {
	if l.applied.members.isVoter(l.cfg.Node) {
		return Follower
	}
	return Learner
}

func (l *leadership) electionTimeout() time.Duration {
	return time.Duration(l.cfg.Tuning.ElectionTicks) * l.cfg.Tuning.Tick
}

// sameSiteRoundTrip is the round-trip time up to which two nodes count as being in one place.
const sameSiteRoundTrip = 10 * time.Millisecond

// distance returns the round-trip time to a member, or 0 if the member is near or the time is unknown. The result is at most half
// an election timeout, so that a congested link cannot delay an election for long.
func (l *leadership) distance(id NodeID) time.Duration {
	if l.cfg.RoundTrip == nil {
		return 0
	}
	roundTrip := l.cfg.RoundTrip(id)
	if roundTrip <= sameSiteRoundTrip {
		return 0
	}
	return min(roundTrip, l.electionTimeout()/2)
}

// checkCaughtUp returns ErrNotCaughtUp if a member lags or is unreachable, so that the group could not commit with that member
// right away. The number of missing entries alone is not enough: a member that needs a snapshot has no state, however short the
// log is.
func (l *leadership) checkCaughtUp(id NodeID) error {
	var match uint64
	active, follows := false, false
	l.node.WithProgress(func(other uint64, _ raft.ProgressType, p tracker.Progress) {
		if other == uint64(id) {
			match, active, follows = p.Match, p.RecentActive, p.State == tracker.StateReplicate
		}
	})
	if lag := l.log.lastIndex() - min(match, l.log.lastIndex()); !active || !follows || lag > l.cfg.Tuning.PromoteLag {
		return fmt.Errorf("%w: node %v has replicated %d of %d log entries (recently active: %v, replicating: %v), and must be at most %d entries behind. Retry later",
			ErrNotCaughtUp, id, match, l.log.lastIndex(), active, follows, l.cfg.Tuning.PromoteLag)
	}
	return nil
}

// leaderTransfer is a leadership transfer in progress. Raft accepts no proposals during a transfer, so the transfer starts only
// when the successor is reachable and has almost the whole log. Otherwise the group would stall for nothing.
type leaderTransfer struct {
	to       NodeID // 0 means the best successor, which is chosen when the transfer starts
	started  bool
	done     func(error)
	deadline time.Duration
	// waitUntil is the latest time until which the start waits for a large entry to reach distant voters.
	waitUntil time.Duration
}

// beginTransfer starts a leadership transfer, or rejects the request.
func (l *leadership) beginTransfer(now time.Duration, req TransferRequest) {
	switch {
	case l.role != Leader:
		req.Done(ErrNotLeader)
	case req.To == l.cfg.Node:
		req.Done(nil)
	case l.transfer != nil:
		req.Done(ErrTransferInProgress)
	case req.To == 0 && !l.applied.members.hasOtherVoter(l.cfg.Node):
		req.Done(fmt.Errorf("%w: there is no other voter to transfer leadership to", ErrTransferFailed))
	case req.To != 0 && !l.applied.members.isVoter(req.To):
		req.Done(fmt.Errorf("%w: %v is not a voter", ErrTransferFailed, req.To))
	default:
		timeout := l.electionTimeout()
		l.transfer = &leaderTransfer{to: req.To, done: req.Done, deadline: now + 2*timeout, waitUntil: now + 4*timeout}
		if req.To == 0 { // The node may be stopping, and a failure would then cost an election.
			l.transfer.waitUntil = now + 8*timeout
		}
		l.checkTransfer(now)
	}
}

// bestSuccessor returns the recently active voter with the longest log, other than this node, or 0 if there is no such voter. A
// voter that has caught up is preferred if it is less than half as far away, because the clients are usually near the leader.
func (l *leadership) bestSuccessor() NodeID {
	var best NodeID
	var match uint64
	l.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		if id != uint64(l.cfg.Node) && kind == raft.ProgressTypePeer && p.RecentActive && p.Match > match {
			best, match = NodeID(id), p.Match
		}
	})
	for _, id := range nodeIDs(l.applied.members.conf.GetVoters()) {
		if id != l.cfg.Node && 2*l.distance(id) < l.distance(best) && l.checkCaughtUp(id) == nil {
			best = id
		}
	}
	return best
}

// checkTransfer starts the pending leadership transfer once the successor has caught up, and finishes the transfer once its
// outcome is known.
func (l *leadership) checkTransfer(now time.Duration) {
	t := l.transfer
	switch {
	case t == nil:
	case l.role != Leader && l.leader != 0 && (l.leader == t.to || t.to == 0):
		l.endTransfer(nil)
	case l.role != Leader && l.leader != 0:
		l.endTransfer(fmt.Errorf("%w: %v became leader instead of %v", ErrTransferFailed, l.leader, t.to))
	case l.role != Leader && !t.started:
		l.endTransfer(fmt.Errorf("%w: this node lost leadership before the transfer started, and there is no leader", ErrTransferFailed))
	case t.started && now >= t.deadline:
		l.endTransfer(fmt.Errorf("%w: %v did not become leader in time", ErrTransferFailed, t.to))
	case !t.started:
		to := t.to
		if to == 0 {
			to = l.bestSuccessor()
		}
		err := fmt.Errorf("%w: no other voter was active recently", ErrNotCaughtUp)
		if to != 0 {
			err = l.checkCaughtUp(to)
		}
		switch {
		case err == nil && now < t.waitUntil && l.isSendingLargeEntry(t.to):
			t.deadline = now + 2*l.electionTimeout()
		case err == nil:
			// Raft aborts a transfer after one election timeout. The second timeout allows for the new leader's first message.
			t.to, t.started, t.deadline = to, true, now+2*l.electionTimeout()
			l.node.TransferLeader(uint64(to))
		case now >= t.deadline:
			l.endTransfer(fmt.Errorf("%w: %w", ErrTransferFailed, err))
		}
	}
}

// maxTransferLagBytes is how much of the log a distant successor can receive before Raft aborts the transfer.
const maxTransferLagBytes = 128 << 10

// isSendingLargeEntry reports whether a large entry is on its way to the distant voter to, so that a transfer would fail now. If to is
// 0, all voters count: this node may be about to stop, and its successor would then have to send the entry again, while the
// keep-alives of the group wait for the second time.
func (l *leadership) isSendingLargeEntry(to NodeID) bool {
	match := l.log.lastIndex()
	l.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		counts := to == NodeID(id) || (to == 0 && NodeID(id) != l.cfg.Node && kind == raft.ProgressTypePeer)
		if counts && p.State == tracker.StateReplicate && l.distance(NodeID(id)) > 0 {
			match = min(match, p.Match)
		}
	})
	return l.log.dataBytesAfter(match) > maxTransferLagBytes
}

// transferInProgress reports whether raft would drop a proposal because of a transfer.
func (l *leadership) transferInProgress() bool {
	return l.transfer != nil && l.transfer.started && l.node.BasicStatus().LeadTransferee != 0
}

func (l *leadership) endTransfer(err error) {
	done := l.transfer.done
	l.transfer = nil
	done(err)
}
