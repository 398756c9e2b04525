package raftnode

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// leadership tracks this replica's role and the leader that it knows. It starts an election early when the leader's connection
// breaks, runs leadership transfers, and gives up leadership when the local disk is slow.
type leadership struct {
	cfg     *ReplicaConfig
	node    *raft.RawNode
	log     *raftLog // log and applied are only read here
	applied *appliedState

	role    Role
	leader  NodeID // 0 if no leader is known
	leading bool   // Machine.Lead has been called for the current term

	election fastElection
	transfer *leaderTransfer // the transfer in progress, or nil
	disk     slowDiskDetector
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
	to       NodeID // 0 means the voter with the longest log, which is chosen when the transfer starts
	started  bool
	done     func(error)
	deadline time.Duration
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
		l.transfer = &leaderTransfer{to: req.To, done: req.Done, deadline: now + 2*l.electionTimeout()}
		l.checkTransfer(now)
	}
}

// bestSuccessor returns the recently active voter with the longest log, other than this node, or 0 if there is no such voter.
func (l *leadership) bestSuccessor() NodeID {
	var best NodeID
	var match uint64
	l.node.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		if id != uint64(l.cfg.Node) && kind == raft.ProgressTypePeer && p.RecentActive && p.Match > match {
			best, match = NodeID(id), p.Match
		}
	})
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
		case err == nil:
			// Raft aborts a transfer after one election timeout. The second timeout allows for the new leader's first message.
			t.to, t.started, t.deadline = to, true, now+2*l.electionTimeout()
			l.node.TransferLeader(uint64(to))
		case now >= t.deadline:
			l.endTransfer(fmt.Errorf("%w: %w", ErrTransferFailed, err))
		}
	}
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
	l.election = fastElection{
		attemptsLeft:  maxFastCampaigns,
		nextAttemptAt: now + l.jitter(),
		lostLeader:    id,
		ignoreUntil:   now + l.cfg.Tuning.Tick,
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

// postponeCampaign gives the election in progress time to finish before the next early campaign.
func (l *leadership) postponeCampaign(now time.Duration) {
	l.election.nextAttemptAt = now + 2*l.cfg.Tuning.Tick + l.jitter()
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

// Thresholds at which a leader transfers leadership because its disk is slow.
const (
	// slowSyncThreshold is the sync time at which a log write counts as slow.
	slowSyncThreshold = 50 * time.Millisecond
	// maxSlowSyncs is the surplus of slow writes over normal writes that triggers a leadership transfer.
	maxSlowSyncs = 10
	// stallFactor is how many times faster than the leader a majority must be for a slow write to count as a stall. Equally slow
	// disks rarely differ that much by chance.
	stallFactor = 8
	// At least minStalls stalls that take maxStallTime together also trigger a transfer. On a very slow disk, waiting for
	// maxSlowSyncs would take longer than a session with a TTL of a few seconds can survive.
	minStalls    = 3
	maxStallTime = 750 * time.Millisecond
	// slowDiskTransferInterval is the minimum time between two leadership transfers caused by a slow disk. It keeps leadership
	// from moving constantly when all disks are about equally slow.
	slowDiskTransferInterval = 30 * time.Second
)

// slowDiskDetector compares the leader's disk latency with the followers' latency. The leader applies only entries that are on
// its own disk, so a leader with a slow disk slows down the whole group, even if the followers could commit without it. As a
// follower, the node slows down only its own clients.
type slowDiskDetector struct {
	// These fields describe the log entry whose latency is being sampled.
	sampledIndex uint64                   // 0 if no entry is being sampled
	sentAt       time.Duration            // when the entry was proposed
	maxSyncTime  time.Duration            // the longest sync time of any turn since sentAt
	ackedAt      map[NodeID]time.Duration // when each follower acknowledged the entry

	slowCount      int           // the surplus of slow writes over normal writes
	stalls         int           // the number of stalls since the last normal write
	stallTime      time.Duration // the total sync time of those stalls
	lastTransferAt time.Duration // when leadership was last transferred because of a slow disk, or 0
}

// sampleEntry starts to measure the latency of a newly proposed entry, unless an earlier entry is still being measured.
func (p *slowDiskDetector) sampleEntry(now time.Duration, index uint64) {
	if p.sampledIndex == 0 {
		p.sampledIndex, p.sentAt, p.maxSyncTime = index, now, 0
		clear(p.ackedAt)
	}
}

// isTooSlow reports whether enough slow writes have occurred to transfer leadership.
func (p *slowDiskDetector) isTooSlow() bool {
	return p.slowCount >= maxSlowSyncs || (p.stalls >= minStalls && p.stallTime >= maxStallTime)
}

// checkDisk transfers leadership after too many slow writes. A write is slow if the local sync took at least slowSyncThreshold,
// and a majority without this node acknowledged the same entries in half that time.
func (l *leadership) checkDisk(now time.Duration, in *Inputs) {
	p := &l.disk
	if !l.leading {
		p.sampledIndex, p.slowCount, p.stalls, p.stallTime = 0, 0, 0, 0
	}
	if p.sampledIndex == 0 {
		return
	}
	p.maxSyncTime = max(p.maxSyncTime, in.Synced)
	l.recordAcks(in.Messages)
	if l.applied.index < p.sampledIndex {
		return
	}
	p.sampledIndex = 0
	if p.maxSyncTime < slowSyncThreshold || !l.applied.members.isQuorum(p.ackedBy(p.sentAt+p.maxSyncTime/2)) {
		p.slowCount, p.stalls, p.stallTime = max(p.slowCount-1, 0), 0, 0
		return
	}
	if l.applied.members.isQuorum(p.ackedBy(p.sentAt + p.maxSyncTime/stallFactor)) {
		p.stalls++
		p.stallTime += p.maxSyncTime
	}
	p.slowCount++
	if !p.isTooSlow() || l.transfer != nil || (p.lastTransferAt != 0 && now-p.lastTransferAt < slowDiskTransferInterval) {
		return
	}
	l.cfg.Logger.Warn().Dur("sync", p.maxSyncTime).Int("syncs", p.slowCount).
		Msg("transferring leadership because the disk is slow")
	p.slowCount, p.stalls, p.stallTime, p.lastTransferAt = 0, 0, 0, now
	l.beginTransfer(now, TransferRequest{Done: func(err error) {
		if err != nil {
			l.cfg.Logger.Warn().Err(err).Msg("leadership transfer failed")
		}
	}})
}

// recordAcks records when each follower first acknowledged the sampled entry.
func (l *leadership) recordAcks(messages []PeerMessage) {
	d := &l.disk
	for _, p := range messages {
		m := p.Message
		if _, known := d.ackedAt[p.From]; !known && m.GetType() == raftpb.MsgAppResp && !m.GetReject() && m.GetIndex() >= d.sampledIndex &&
			m.GetTerm() == l.log.hardState.GetTerm() && p.At >= d.sentAt && p.From != l.cfg.Node {
			d.ackedAt[p.From] = p.At
		}
	}
}

// ackedBy reports, for each follower, whether it had acknowledged the sampled entry by the given time.
func (p *slowDiskDetector) ackedBy(until time.Duration) map[NodeID]bool {
	acked := map[NodeID]bool{}
	for id, at := range p.ackedAt {
		acked[id] = at <= until
	}
	return acked
}
