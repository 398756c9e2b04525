package raftnode

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// maxFastCampaigns limits how often a replica campaigns early after losing the connection to its leader. After that, only Raft's
// election timeout applies.
const maxFastCampaigns = 6

// fastElection schedules campaigns after the connection to the leader broke, so that a follower need not wait for a whole
// election timeout. Every campaign begins with a pre-vote, which the other nodes reject while they hear from their leader, so a
// false alarm does no harm.
type fastElection struct {
	attemptsLeft  int // 0 if no campaign is scheduled
	nextAttemptAt time.Duration
	// Heartbeats and appends that lostLeader sent before the disconnect may still arrive. They are ignored until ignoreUntil,
	// because they do not prove that the leader is alive. A live leader keeps sending after that.
	lostLeader  NodeID
	ignoreUntil time.Duration
}

// handleDisconnect handles a broken connection to a peer. If the peer was the leader, it schedules an early campaign.
func (l *leadership) handleDisconnect(now time.Duration, id NodeID) {
	if l.role == Leader {
		l.node.ReportUnreachable(uint64(id))
		return
	}
	if id != l.leader || l.role == Learner {
		return
	}
	l.cfg.Logger.Info().Stringer("leader", id).Str("leader_name", l.applied.members.name(id)).Msg("lost the connection to the leader")
	l.startFastElection(now, id)
}

// startFastElection forgets the lost leader and schedules a campaign.
func (l *leadership) startFastElection(now time.Duration, id NodeID) {
	// Forgetting the leader also allows this replica to vote for another candidate immediately.
	if err := l.node.ForgetLeader(); err != nil {
		return
	}
	// A voter that is far from the lost leader lets nearer voters campaign first, so that the leadership stays near the clients.
	l.election = fastElection{
		attemptsLeft:  maxFastCampaigns,
		nextAttemptAt: now + l.jitter() + l.distance(id),
		lostLeader:    id,
		ignoreUntil:   now + l.cfg.Tuning.Tick + l.distance(id),
	}
}

// retryAfterTermRejection schedules one more campaign after a peer rejected a pre-vote because the peer knows a newer term. Raft
// adopts that term and waits for another election timeout, but this replica may be the only one whose log is complete enough to
// win. A second rejection in the same term is about the log, and causes no further campaign.
func (l *leadership) retryAfterTermRejection(now time.Duration) {
	if l.election.attemptsLeft == 0 {
		l.election = fastElection{attemptsLeft: 1, nextAttemptAt: now + l.jitter()}
	}
}

// postponeAfterVote postpones the next early campaign if m is a vote request that this replica has granted. The candidate is about
// to win, and a campaign before its first message would depose it. Raft resets its own election timer for the same reason.
func (l *leadership) postponeAfterVote(now time.Duration, m *raftpb.Message) {
	if l.election.attemptsLeft == 0 || m.GetType() != raftpb.MsgVote {
		return
	}
	if s := l.node.BasicStatus(); s.GetTerm() == m.GetTerm() && s.GetVote() == m.GetFrom() {
		l.postponeCampaign(now)
	}
}

// postponeCampaign gives the election in progress time to finish before the next early campaign. The pre-vote and the vote take
// one round trip each.
func (l *leadership) postponeCampaign(now time.Duration) {
	l.election.nextAttemptAt = now + 2*l.cfg.Tuning.Tick + l.jitter() + 2*l.farthestVoter()
}

// farthestVoter returns the largest distance to another voter, apart from a lost leader.
func (l *leadership) farthestVoter() (farthest time.Duration) {
	for _, id := range nodeIDs(l.applied.members.conf.GetVoters()) {
		if id != l.cfg.Node && id != l.election.lostLeader {
			farthest = max(farthest, l.distance(id))
		}
	}
	return farthest
}

// yieldToRival handles the pre-vote request m, and gives up this replica's own pre-vote if the sender has a lower ID and can win.
// The replica then ignores the pre-votes that it is granted, until it campaigns again.
//
// Two nodes split the vote if they begin their pre-votes within half a round trip of each other. Between sites that is too likely
// for random delays to prevent. But in exactly that case, each node receives the other's request before the responses to its own,
// so their IDs can decide.
func (l *leadership) yieldToRival(now time.Duration, from NodeID, m *raftpb.Message) {
	if from > l.cfg.Node || l.farthestVoter() == 0 {
		return
	}
	s := l.node.BasicStatus()
	if s.RaftState == raft.StatePreCandidate && m.GetTerm() > s.GetTerm() && !l.log.isNewerThan(m.GetLogTerm(), m.GetIndex()) {
		l.yielding = true
		l.postponeCampaign(now)
	}
}

// fromLostLeader reports whether m is a delayed message from the leader whose connection broke.
func (l *leadership) fromLostLeader(now time.Duration, from NodeID, m *raftpb.Message) bool {
	return l.election.attemptsLeft > 0 && from == l.election.lostLeader && now < l.election.ignoreUntil &&
		m.GetTerm() <= l.log.hardState.GetTerm() &&
		(m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgApp)
}

// leaderSteppedDown reports whether m is a vote request from this replica's own leader, which therefore no longer leads. The
// leader's process may have restarted before any connection broke. Without this check, delayed messages from its old term would
// keep this replica from voting for any node.
func (l *leadership) leaderSteppedDown(from NodeID, m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgPreVote, raftpb.MsgVote:
		s := l.node.BasicStatus()
		return NodeID(s.Lead) == from && m.GetTerm() > s.GetTerm()
	}
	return false
}

func (l *leadership) jitter() time.Duration {
	return time.Duration(l.cfg.Rand.Int64N(int64(l.cfg.Tuning.CampaignJitter) + 1))
}

// campaignIfDue starts an election if a scheduled early campaign is due.
func (l *leadership) campaignIfDue(now time.Duration) {
	if l.election.attemptsLeft == 0 || now < l.election.nextAttemptAt {
		return
	}
	if st := l.node.BasicStatus(); st.Lead != 0 || l.role == Learner {
		l.election = fastElection{}
		return
	}
	l.election.attemptsLeft--
	l.postponeCampaign(now)
	_ = l.node.Campaign() // fails only where an election is impossible anyway
}

// campaignAlone elects the only voter of a group if the time at has come, and otherwise leaves the election pending.
func (l *leadership) campaignAlone(now, at time.Duration) {
	if now < at {
		l.soleVoterCampaignAt = at
		return
	}
	l.soleVoterCampaignAt = 0
	_ = l.node.Campaign() // fails only where an election is impossible anyway
}
