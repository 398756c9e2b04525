package raftnode

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/testkit/memdisk"
)

func TestBrokenConnectionsToCrashedLeaderTriggerFastElection(t *testing.T) {
	for seed := range uint64(20) {
		c := newSimCluster(t, seed, 3, smallTuning())
		l := c.waitForLeader()
		c.runFor(time.Second)
		l.crashNode(memdisk.DropUnsynced(), true)
		if d := c.runUntil("another leader", 5*time.Second, func() bool { return c.waitForLeader() != nil }); d > 400*time.Millisecond {
			t.Errorf("seed %d: the election after the leader's crash took %v, want at most 400ms", seed, d)
		}
	}
}

// TestVoterCampaignsBeforeElectionTimeoutIfCandidateGoesSilent checks that a follower that lost its leader gives the candidate that it
// voted for time to win, and campaigns early if that candidate stays silent. A rejected candidate causes no delay.
func TestVoterCampaignsBeforeElectionTimeoutIfCandidateGoesSilent(t *testing.T) {
	for seed := range uint64(20) {
		c := newSimCluster(t, seed, 3, smallTuning())
		l := c.waitForLeader()
		c.runFor(time.Second)
		voter, candidate := c.nodeByID(l.id%3+1), c.nodeByID((l.id+1)%3+1)
		c.blockLinks(voter.id, l.id, candidate.id)
		voter.in.Lost = append(voter.in.Lost, l.id)
		voter.runTurn()

		tuning, term := voter.replica.cfg.Tuning, l.machine.leaderTerm
		lastIndex, earliest := voter.replica.log.lastIndex(), 2*tuning.Tick
		if seed%2 == 1 { // The candidate's log is too short.
			lastIndex, earliest = lastIndex-1, 0
		}
		voter.in.Messages = append(voter.in.Messages, PeerMessage{From: candidate.id, At: c.now, Message: &raftpb.Message{
			Type: raftpb.MsgVote.Enum(), From: new(uint64(candidate.id)), To: new(uint64(voter.id)),
			Term: new(term + 1), Index: new(lastIndex), LogTerm: new(term),
		}})
		voter.runTurn()
		took := c.runUntil("a campaign", 5*time.Second, func() bool { return voter.replica.leadership.role == Candidate })
		if latest := earliest + tuning.CampaignJitter; took < earliest || took > latest {
			t.Errorf("seed %d: the voter campaigned after %v, want %v to %v", seed, took, earliest, latest)
		}
	}
}

// TestRejectedPreVoteDoesNotShortenElectionTimeoutAfterVoting delivers a candidate's vote request and its rejection of the voter's own
// pre-vote in one turn. The rejection brings no newer term than the vote did, so the voter must not campaign early.
func TestRejectedPreVoteDoesNotShortenElectionTimeoutAfterVoting(t *testing.T) {
	c := newSimCluster(t, 1, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	voter, candidate := c.nodeByID(l.id%3+1), c.nodeByID((l.id+1)%3+1)
	c.blockLinks(voter.id, l.id, candidate.id)
	campaigns := func() bool { return voter.replica.leadership.role == Candidate }
	c.runUntil("the election timeout", 5*time.Second, campaigns)

	term := l.machine.leaderTerm
	for _, m := range []*raftpb.Message{
		{Type: raftpb.MsgVote.Enum(), Index: new(voter.replica.log.lastIndex()), LogTerm: new(term)},
		{Type: raftpb.MsgPreVoteResp.Enum(), Reject: new(true)},
	} {
		m.From, m.To, m.Term = new(uint64(candidate.id)), new(uint64(voter.id)), new(term+1)
		voter.in.Messages = append(voter.in.Messages, PeerMessage{From: candidate.id, Message: m, At: c.now})
	}
	voter.runTurn()
	if took := c.runUntil("a campaign", 5*time.Second, campaigns); took <= voter.replica.cfg.Tuning.CampaignJitter {
		t.Errorf("the voter campaigned %v after its vote, want more than %v", took, voter.replica.cfg.Tuning.CampaignJitter)
	}
}

func TestOneFollowersBrokenConnectionDoesNotChangeLeader(t *testing.T) {
	c := newSimCluster(t, 2, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	term := l.machine.leaderTerm
	for _, n := range c.nodes {
		if n != l {
			n.in.Lost = append(n.in.Lost, l.id)
			n.due = c.now
			break
		}
	}
	c.runFor(3 * time.Second)
	if l.machine.leaderTerm != term {
		t.Errorf("after one follower's connection broke, the old leader leads term %d (0 if deposed), want still term %d",
			l.machine.leaderTerm, term)
	}
}

func TestPartitionedLeaderIsReplacedAndItsUncommittedEntryDiscarded(t *testing.T) {
	c := newSimCluster(t, 3, 3, smallTuning())
	l := c.waitForLeader()
	l.proposeValues("before")
	c.waitAppliedEverywhere("before")
	for _, n := range c.nodes {
		if n != l {
			c.blockLinks(l.id, n.id)
		}
	}
	l.proposeValues("lost")
	c.runUntil("another leader", 5*time.Second, func() bool {
		return slices.ContainsFunc(c.nodes, func(n *simNode) bool { return n != l && n.machine.leaderTerm != 0 })
	})
	c.runUntil("the old leader to step down", 5*time.Second, func() bool { return l.machine.leaderTerm == 0 })
	if !slices.Equal(l.machine.unknown, []string{"lost"}) {
		t.Errorf("the proposals with an unknown outcome are %q, want only \"lost\"", l.machine.unknown)
	}
	c.unblockLinks()
	c.runUntil("the old leader to learn of the new one", 5*time.Second, func() bool { return l.machine.leader != 0 })
	c.waitForLeader().proposeValues("after")
	c.waitAppliedEverywhere("after")
	if slices.Contains(l.machine.values, "lost") {
		t.Error("the entry \"lost\", which only the partitioned leader had, was applied, want it discarded")
	}
}

// TestRestartedLeaderIsElectedDespiteOldHeartbeats restarts a leader before any follower has noticed its failure, so that it requests their
// votes. Messages from before the restart that are still in flight must not keep the followers from voting for it.
func TestRestartedLeaderIsElectedDespiteOldHeartbeats(t *testing.T) {
	for seed := range uint64(10) {
		c := newSimCluster(t, seed, 3, smallTuning())
		l := c.waitForLeader()
		l.proposeValues("before")
		c.waitAppliedEverywhere("before")
		var alive []byte // a heartbeat from before the restart
		c.onSend = func(from *simNode, m *raftpb.Message) {
			if from == l && m.GetType() == raftpb.MsgHeartbeat {
				alive, _ = proto.Marshal(m)
			}
		}
		c.runUntil("a heartbeat", time.Second, func() bool { return alive != nil })
		c.onSend = nil
		var other *simNode
		for _, n := range c.nodes {
			if n != l {
				other = n
			}
		}
		for _, n := range c.nodes {
			if n != l && n != other {
				n.crashNode(memdisk.DropUnsynced(), false)
			}
		}
		l.crashNode(memdisk.DropUnsynced(), false)
		l.startReplica()
		for at := range 100 {
			c.deliverAt(c.now+time.Duration(at)*100*time.Millisecond, other.id, func(o *simNode) {
				m := &raftpb.Message{}
				if err := proto.Unmarshal(alive, m); err != nil {
					t.Fatal(err)
				}
				m.To = new(uint64(o.id))
				if o.replica.log.hardState.GetTerm() == m.GetTerm() {
					o.in.Messages = append(o.in.Messages, PeerMessage{From: l.id, Message: m, At: c.now})
				}
			})
		}
		if d := c.runUntil("a leader", 10*time.Second, func() bool { return l.machine.leaderTerm != 0 }); d > 3*time.Second {
			t.Errorf("seed %d: the restarted leader was elected after %v, want at most 3s", seed, d)
		}
	}
}

// TestFollowerKeepsLeaderWhoseVoteRequestArrivesAfterHeartbeat checks that a follower ignores a vote request that arrives after its
// sender's first heartbeat as the leader.
func TestFollowerKeepsLeaderWhoseVoteRequestArrivesAfterHeartbeat(t *testing.T) {
	c := newSimCluster(t, 1, 3, smallTuning())
	l := c.waitForLeader()
	l.proposeValues("before")
	c.waitAppliedEverywhere("before")
	var f, x *simNode
	for _, n := range c.nodes {
		if n != l {
			f, x = n, f
		}
	}
	c.blockLinks(f.id, l.id)
	c.blockLinks(f.id, x.id)
	term, last := l.machine.leaderTerm, f.replica.log.lastIndex()
	for _, m := range []*raftpb.Message{
		{Type: raftpb.MsgHeartbeat.Enum(), Term: new(term + 1)},
		{Type: raftpb.MsgVote.Enum(), Term: new(term + 1), Index: new(last), LogTerm: new(term)},
	} {
		m.From, m.To = new(uint64(x.id)), new(uint64(f.id))
		f.in.Messages = append(f.in.Messages, PeerMessage{From: x.id, Message: m, At: c.now})
	}
	f.due = c.now
	c.runFor(time.Millisecond)
	if s := f.replica.Status(); s.Term != term+1 || s.Leader != x.id {
		t.Errorf("the follower has term %d and leader %v, want term %d and leader %v", s.Term, s.Leader, term+1, x.id)
	}
}

// TestFollowerStartsNoElectionAfterResumingFromPause checks that a follower that resumes after a pause processes its leader's queued
// messages, and does not start an election because of the pause.
func TestFollowerStartsNoElectionAfterResumingFromPause(t *testing.T) {
	c := newSimCluster(t, 4, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	term := l.machine.leaderTerm
	n := c.nodes[int(l.id)%3]
	n.paused = true
	c.runFor(5 * time.Second)
	n.paused = false
	n.runTurn()
	if n.replica.leadership.role != Follower {
		t.Errorf("the node's role after its pause is %v, want %v", n.replica.leadership.role, Follower)
	}
	c.runFor(3 * time.Second)
	if l.machine.leaderTerm != term {
		t.Errorf("after the follower's pause, the old leader leads term %d (0 if deposed), want still term %d", l.machine.leaderTerm, term)
	}
	if s := n.replica.Status(); s.Late == 0 {
		t.Error("the follower's Status.Late is 0 after its pause of 5s, want a positive value")
	}
}

// TestCandidateRejectedForOldTermRetriesBeforeElectionTimeout covers the case in which the only node with the complete log has the oldest
// term. Its first vote request is rejected because of the term, and it must retry without waiting for another election timeout.
func TestCandidateRejectedForOldTermRetriesBeforeElectionTimeout(t *testing.T) {
	for seed := range uint64(10) {
		c := newSimCluster(t, seed, 3, smallTuning())
		l := c.waitForLeader()
		whole, short := c.nodeByID(l.id%3+1), c.nodeByID((l.id+1)%3+1)
		c.blockLinks(short.id, l.id, whole.id)
		l.proposeValues("what one follower has")
		c.runUntil("the write", 5*time.Second, func() bool { return slices.Contains(l.machine.values, "what one follower has") })
		term := l.replica.log.hardState.GetTerm() + 2
		l.crashNode(memdisk.KeepUnsynced(), false)
		short.in.Messages = append(short.in.Messages, PeerMessage{From: l.id, Message: &raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(l.id)), To: new(uint64(short.id)), Term: new(term),
		}})
		short.due = c.now
		c.runFor(time.Millisecond)
		c.unblockLinks()
		c.runUntil("the rejection's newer term", 10*time.Second, func() bool { return whole.replica.log.hardState.GetTerm() == term })
		election := whole.replica.leadership.electionTimeout()
		if took := c.runUntil("a leader", 10*time.Second, func() bool { return whole.replica.leadership.leading }); took > election {
			t.Errorf("seed %d: the node became the leader %v after the rejection, want at most the election timeout, %v",
				seed, took, election)
		}
	}
}

func TestLeadershipTransferSucceedsOnLeaderAndFailsOnFollower(t *testing.T) {
	c := newSimCluster(t, 6, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	to := l.id%3 + 1
	result := errors.New("no answer")
	l.in.Transfers = []TransferRequest{{To: to, Done: func(err error) { result = err }}}
	l.due = c.now
	c.runUntil("the new leader", 5*time.Second, func() bool { return c.nodeByID(to).machine.leaderTerm != 0 && l.machine.leader == to })
	if result != nil {
		t.Errorf("the transfer ended with the error %v, want success", result)
	}
	// Only the leader can transfer the leadership.
	l.in.Transfers = []TransferRequest{{To: 0, Done: func(err error) { result = err }}}
	l.runTurn()
	if !errors.Is(result, ErrNotLeader) {
		t.Errorf("a transfer by a follower ended with the error %v, want %v", result, ErrNotLeader)
	}
}

// TestLeadershipTransferToCrashedNodeDoesNotBlockWrites checks that repeated requests to transfer the leadership to a crashed node do not
// stall the group. Raft accepts no proposals during a transfer.
func TestLeadershipTransferToCrashedNodeDoesNotBlockWrites(t *testing.T) {
	c := newSimCluster(t, 7, 3, smallTuning())
	l := c.waitForLeader()
	to := l.id%3 + 1
	c.nodeByID(to).crashNode(memdisk.KeepUnsynced(), true)
	c.runFor(3 * time.Second)
	refused := 0
	for i := range 5 {
		answered := false
		l.in.Transfers = []TransferRequest{{To: to, Done: func(err error) {
			answered = true
			if errors.Is(err, ErrTransferFailed) && errors.Is(err, ErrNotCaughtUp) {
				refused++
			}
		}}}
		l.due = c.now
		c.runFor(10 * time.Millisecond)
		before := l.machine.index
		l.proposeValues(fmt.Sprintf("meanwhile %d", i))
		l.due = c.now
		c.runUntil("a commit during the transfer", 100*time.Millisecond, func() bool { return l.machine.index > before })
		if answered {
			t.Error("the transfer ended before the proposal was applied, want it to be still pending")
		}
		c.runUntil("the result of the transfer", 5*time.Second, func() bool { return answered })
	}
	if refused != 5 {
		t.Errorf("%d transfers failed with ErrTransferFailed and ErrNotCaughtUp, want all 5", refused)
	}
}

// TestPendingLeadershipTransferSucceedsIfTargetIsElectedAnyway checks that a transfer that has not started yet succeeds if the leadership
// moves as requested for another reason.
func TestPendingLeadershipTransferSucceedsIfTargetIsElectedAnyway(t *testing.T) {
	for _, anybody := range []bool{false, true} {
		c := newSimCluster(t, 9, 3, smallTuning())
		l := c.waitForLeader()
		c.runFor(time.Second)
		w := c.nodeByID(l.id%3 + 1)
		result, answered := error(nil), false
		req := TransferRequest{To: w.id, Done: func(err error) { result, answered = err, true }}
		if anybody {
			req.To = 0
		}
		l.replica.leadership.transfer = &leaderTransfer{to: req.To, done: req.Done, deadline: c.now + time.Minute}
		c.sendDelayed(w.id, l.id, func(n *simNode) {
			n.in.Messages = append(n.in.Messages, PeerMessage{From: w.id, Message: &raftpb.Message{
				Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(w.id)), To: new(uint64(n.id)),
				Term: new(n.replica.log.hardState.GetTerm() + 1),
			}})
		})
		c.runUntil("the result of the transfer", 5*time.Second, func() bool { return answered })
		if result != nil {
			t.Errorf("the transfer to node %v (0 means any voter) ended with the error %v, want no error", req.To, result)
		}
	}
}

func TestLeadershipTransferToCrashedNodeFails(t *testing.T) {
	c := newSimCluster(t, 7, 3, smallTuning())
	l := c.waitForLeader()
	to := l.id%3 + 1
	c.nodeByID(to).crashNode(memdisk.KeepUnsynced(), true)
	result := error(nil)
	l.in.Transfers = []TransferRequest{{To: to, Done: func(err error) { result = err }}}
	l.due = c.now
	c.runUntil("the transfer to fail", 5*time.Second, func() bool { return result != nil })
	if !errors.Is(result, ErrTransferFailed) {
		t.Errorf("the transfer to a crashed node ended with the error %v, want %v", result, ErrTransferFailed)
	}
	l.proposeValues("after")
	c.waitAppliedEverywhere("after")
}

// TestLeadershipTransferRequestedAsLeaderStepsDownFails checks that a transfer request that arrives in the turn in which the node loses the
// leadership fails, and is not forwarded to the new leader in the name of the target node.
func TestLeadershipTransferRequestedAsLeaderStepsDownFails(t *testing.T) {
	c := newSimCluster(t, 9, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	var followers []*simNode
	for _, n := range c.nodes {
		if n != l {
			followers = append(followers, n)
		}
	}
	newer, wanted := followers[0], followers[1]
	var result error
	c.sendDelayed(newer.id, l.id, func(n *simNode) {
		n.in.Messages = append(n.in.Messages, PeerMessage{From: newer.id, Message: &raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(newer.id)), To: new(uint64(n.id)),
			Term: new(n.replica.log.hardState.GetTerm() + 1),
		}})
		n.in.Transfers = append(n.in.Transfers, TransferRequest{To: wanted.id, Done: func(err error) { result = err }})
	})
	c.runUntil("the end of the transfer", 5*time.Second, func() bool { return result != nil })
	if !errors.Is(result, ErrTransferFailed) {
		t.Errorf("a transfer that was requested as the leadership was lost ended with the error %v, want %v", result, ErrTransferFailed)
	}
}

// TestSlowDiskLeaderTransfersLeadershipOnlyIfQuorumHasFastDisks checks that a leader with a slow disk transfers the leadership if the other
// nodes form a quorum without it. The leadership must not move back and forth if all disks are slow.
func TestSlowDiskLeaderTransfersLeadershipOnlyIfQuorumHasFastDisks(t *testing.T) {
	for _, slow := range []struct {
		name           string
		nodes, members int // nodes is the number of slow nodes, starting with the leader.
		moves          bool
	}{
		{"the leader of three", 1, 3, true},
		{"the leader of five and two more", 3, 5, false},
		{"the leader of five and another", 2, 5, true},
		{"all", 3, 3, false},
		{"none", 0, 3, false},
	} {
		c := newSimCluster(t, 11, slow.members, smallTuning())
		l := c.waitForLeader()
		for i := range slow.nodes {
			c.nodeByID((l.id+NodeID(i)-1)%NodeID(slow.members) + 1).slow = 100 * time.Millisecond
		}
		for i := range 100 {
			c.waitForLeader().proposeValues(fmt.Sprint(slow.name, i))
			c.runFor(150 * time.Millisecond)
		}
		if moved := c.waitForLeader() != l; moved != slow.moves {
			t.Errorf("with slow disks on %d of %d nodes (%s), the leader changed: got %t, want %t",
				slow.nodes, slow.members, slow.name, moved, slow.moves)
		}
		if slow.moves && c.waitForLeader().slow != 0 {
			t.Errorf("slow disks on %s: the leader has a slow disk, want a node with a fast disk", slow.name)
		}
	}
}

// TestLeadershipDoesNotMoveWhenAllDisksAreEquallySlow checks that the leadership does not move by chance if all disks have the same, widely
// varying sync times.
func TestLeadershipDoesNotMoveWhenAllDisksAreEquallySlow(t *testing.T) {
	const median = 100 * time.Millisecond
	c := newSimCluster(t, 11, 3, smallTuning())
	l, random := c.waitForLeader(), rand.New(rand.NewPCG(11, 0))
	for i := range 2000 {
		for _, n := range c.nodes {
			n.slow = min(time.Duration(float64(median)*math.Exp(random.NormFloat64())), 4*median)
		}
		l.proposeValues(fmt.Sprint(i))
		c.runFor(5 * median)
		if c.waitForLeader() != l {
			t.Fatalf("the leadership moved at write %d, want it to stay while all disks are equally slow", i)
		}
	}
}
