package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// changeMembers makes one membership change, and returns the outcome.
func (n *simNode) changeMembers(kind ChangeKind, m Member) error {
	n.c.t.Helper()
	var result error
	done := false
	n.in.Changes = append(n.in.Changes, ChangeRequest{
		Kind: kind, Member: m, Force: true, Done: func(err error) { result, done = err, true },
	})
	n.due = n.c.now
	n.c.runUntil(fmt.Sprintf("the result of the membership change (%v, node %v)", kind, m.ID), 30*time.Second, func() bool { return done })
	return result
}

func TestMembersCanBeAddedPromotedAndRemoved(t *testing.T) {
	c := newSimCluster(t, 20, 3, snapshotTuning())
	l := c.waitForLeader()
	l.proposeValues(numberedValues("v", 30)...)
	c.waitAppliedEverywhere("v29")

	fourth := c.addNode(4, nil)
	new := Member{ID: 4, Name: "n4", Address: "n4:1"}
	if err := l.changeMembers(Promote, new); !errors.Is(err, ErrBadChange) {
		t.Errorf("promoting a node that is not a member = %v, want %v", err, ErrBadChange)
	}
	if err := l.changeMembers(AddLearner, new); err != nil {
		t.Fatalf("adding the learner failed: %v", err)
	}
	if err := l.changeMembers(AddLearner, new); !errors.Is(err, ErrBadChange) {
		t.Errorf("adding the learner again = %v, want %v", err, ErrBadChange)
	}
	c.waitAppliedEverywhere("v29")
	if s := fourth.replica.Status(); s.Role != Learner {
		t.Errorf("the new node's role is %v, want %v", s.Role, Learner)
	}
	c.runFor(time.Second) // The leader learns the learner's progress.
	if err := l.changeMembers(Promote, new); err != nil {
		t.Fatalf("promoting the learner failed: %v", err)
	}
	c.runUntil("all nodes to apply the promotion", 5*time.Second, func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *simNode) bool {
			return len(n.replica.applied.members.conf.GetVoters()) != 4 || n.replica.applied.members.isJoint()
		})
	})
	if s := fourth.replica.Status(); s.Role != Follower {
		t.Errorf("the promoted node's role is %v, want %v", s.Role, Follower)
	}
	for _, n := range c.nodes {
		if i := slices.Index(n.members, new); i < 0 {
			t.Errorf("node %v has the members %+v, want them to include %+v", n.id, n.members, new)
		}
	}
	// The leader removes itself. Another node takes over, and reports when the change is complete.
	if err := l.changeMembers(Remove, Member{ID: l.id}); !errors.Is(err, ErrUnknownOutcome) {
		t.Fatalf("the leader's removal of itself = %v, want %v", err, ErrUnknownOutcome)
	}
	c.runUntil("another leader", 10*time.Second, func() bool {
		return slices.ContainsFunc(c.nodes, func(n *simNode) bool { return n != l && n.machine.leaderTerm != 0 })
	})
	if l.machine.leaderTerm != 0 {
		t.Errorf("the removed node still leads term %d, want it to have stepped down", l.machine.leaderTerm)
	}
	next := c.waitForLeader()
	if err := next.changeMembers(Remove, Member{ID: l.id}); err != nil {
		t.Fatalf("repeating the removal on the new leader failed: %v", err)
	}
	if err := next.changeMembers(AddLearner, Member{ID: l.id, Name: "again"}); !errors.Is(err, ErrBadChange) {
		t.Errorf("adding a learner with a removed ID = %v, want %v", err, ErrBadChange)
	}
	l.crashNode(memdisk.KeepUnsynced(), true)
	next.proposeValues("after")
	c.waitAppliedEverywhere("after")
	// All remaining nodes restart with the current membership.
	for _, n := range c.nodes {
		if n != l {
			n.crashNode(memdisk.DropUnsynced(), false)
			n.startReplica()
			if n.err != nil {
				t.Fatalf("node %v does not restart: %v", n.id, n.err)
			}
		}
	}
	c.waitForLeader().proposeValues("restarted")
	c.waitAppliedEverywhere("restarted")
	for _, n := range c.nodes {
		if !n.isUp() {
			continue
		}
		if len(n.members) != 3 {
			t.Errorf("node %v has the members %+v after its restart, want 3 members", n.id, n.members)
		}
		if !n.replica.applied.members.wasRemoved(l.id) {
			t.Errorf("node %v lists %v as removed, want node %v among them", n.id, n.replica.applied.members.removed, l.id)
		}
	}
}

// TestLeaderReportsPendingMembershipChange checks that a leader reports a pending membership change from its proposal until its completion,
// even if the caller has given up.
func TestLeaderReportsPendingMembershipChange(t *testing.T) {
	c := newSimCluster(t, 26, 3, snapshotTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	if members, changing := l.replica.Members(); changing || len(members) != 3 {
		t.Fatalf("before any change, Members returned %v and pending=%t, want 3 members and pending=false", members, changing)
	}
	c.addNode(4, nil)
	c.blockLinks(l.id, 1, 2, 3)
	l.in.Changes = append(l.in.Changes, ChangeRequest{Kind: AddLearner, Member: Member{ID: 4, Name: "n4"}, Done: func(error) {}})
	l.due = c.now
	c.runNextEvent()
	for _, when := range []string{"is proposed", "was given up, and is in the log"} {
		if members, changing := l.replica.Members(); !changing || len(members) != 3 {
			t.Fatalf("when a change %s, Members returned %v and pending=%t, want 3 members and pending=true", when, members, changing)
		}
		if l.replica.changes.pending != nil {
			l.replica.changes.finishPending(ErrUnknownOutcome)
		}
	}
	c.unblockLinks()
	c.runUntil("the membership change to complete", 10*time.Second, func() bool {
		members, changing := c.waitForLeader().replica.Members()
		return !changing && len(members) == 4
	})
}

// TestRemovedMemberCannotTriggerElection checks that a removed member cannot trigger an election, even with a newer term, the newest log,
// and the flag of a leadership transfer. Its messages do not indicate a bug, so they are not counted as invalid.
func TestRemovedMemberCannotTriggerElection(t *testing.T) {
	c := newSimCluster(t, 22, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(livenessWindow) // The leader hears from all voters.
	gone := c.nodeByID(l.id%3 + 1)
	if err := l.changeMembers(Remove, Member{ID: gone.id}); err != nil {
		t.Fatalf("removing a follower failed: %v", err)
	}
	l.proposeValues("without it")
	c.runFor(time.Second)
	for _, n := range c.nodes {
		if n == gone {
			continue
		}
		before, refused := n.replica.Status(), n.replica.invalidMessages
		n.in.Messages = append(n.in.Messages, PeerMessage{From: gone.id, Message: &raftpb.Message{
			Type: raftpb.MsgVote.Enum(), From: new(uint64(gone.id)), To: new(uint64(n.id)), Term: new(before.Term + 10),
			Index: new(before.Last + 10), LogTerm: new(before.Term + 9), Context: []byte(transferContext),
		}})
		n.runTurn()
		if after := n.replica.Status(); after.Term != before.Term || after.Leader != before.Leader {
			t.Errorf("node %v has term %d and leader %v after the removed member's vote request, want still term %d and leader %v",
				n.id, after.Term, after.Leader, before.Term, before.Leader)
		}
		if n.replica.invalidMessages != refused {
			t.Errorf("node %v counted %d more invalid messages, want 0", n.id, n.replica.invalidMessages-refused)
		}
	}
}

func TestLearnerThatLagsIsNotPromoted(t *testing.T) {
	tuning := smallTuning()
	tuning.PromoteLag = 5
	c := newSimCluster(t, 21, 3, tuning)
	l := c.waitForLeader()
	l.proposeValues(numberedValues("v", 30)...)
	c.waitAppliedEverywhere("v29")
	if err := l.changeMembers(AddLearner, Member{ID: 9, Name: "absent"}); err != nil {
		t.Fatal(err)
	}
	if err := l.changeMembers(Promote, Member{ID: 9}); !errors.Is(err, ErrNotCaughtUp) {
		t.Errorf("promoting a learner that never responded = %v, want %v", err, ErrNotCaughtUp)
	}
	if err := c.nodeByID(l.id%3+1).changeMembers(Remove, Member{ID: 9}); !errors.Is(err, ErrNotLeader) {
		t.Errorf("a membership change on a follower = %v, want %v", err, ErrNotLeader)
	}
	if err := l.changeMembers(Remove, Member{ID: 9}); err != nil {
		t.Errorf("removing a learner that never responded failed: %v", err)
	}
}

// TestLearnerIsNotPromotedUntilItHasReceivedItsSnapshot checks that a learner that needs a snapshot does not count as caught up, even if it
// lacks only a few entries. If it became a voter without the snapshot, the group could be unable to commit.
func TestLearnerIsNotPromotedUntilItHasReceivedItsSnapshot(t *testing.T) {
	c := newSimCluster(t, 23, 3, snapshotTuning())
	l := c.waitForLeader()
	l.proposeValues(numberedValues("v", 40)...)
	c.waitAppliedEverywhere("v39")
	c.runUntil("a snapshot", 5*time.Second, func() bool { return l.replica.log.baseIndex > firstIndex })
	l.fs.Inject(memdisk.Fault{Kind: memdisk.OpWrite, Name: "snapshots", Err: errNoSpace, Always: true})
	learner := c.addNode(4, nil)
	if err := l.changeMembers(AddLearner, Member{ID: 4}); err != nil {
		t.Fatal(err)
	}
	c.runFor(5 * time.Second)
	if err := l.changeMembers(Promote, Member{ID: 4}); !errors.Is(err, ErrNotCaughtUp) {
		t.Errorf("promoting a learner that waits for a snapshot = %v, want %v", err, ErrNotCaughtUp)
	}
	// The group tolerates the loss of one of its three voters in the meantime.
	c.nodeByID(l.id%3+1).crashNode(memdisk.KeepUnsynced(), false)
	l.proposeValues("goes on")
	c.runUntil("the next value", time.Second, func() bool { return slices.Contains(l.machine.values, "goes on") })
	// A snapshot that a learner is waiting for is taken soon after the disk has space again.
	l.fs.ClearFaults()
	c.runUntil("a snapshot for the learner", urgentRetryDelay+500*time.Millisecond, func() bool {
		return slices.Contains(learner.machine.values, "goes on")
	})
	c.runFor(time.Second)
	if err := l.changeMembers(Promote, Member{ID: 4}); err != nil {
		t.Errorf("promoting a learner that has caught up failed: %v", err)
	}
}

// TestRemainingVotersElectLeaderRightAfterMemberRemoval stops a member as soon as its removal is complete, along with the leader, which may
// be the only node that knows of the completion. The remaining nodes must elect a leader without the removed member's vote.
func TestRemainingVotersElectLeaderRightAfterMemberRemoval(t *testing.T) {
	for seed := range uint64(20) {
		c := newSimCluster(t, seed, 4, smallTuning())
		l := c.waitForLeader()
		l.proposeValues("before")
		c.waitAppliedEverywhere("before")
		gone, behind := c.nodeByID(l.id%4+1), c.nodeByID((l.id+1)%4+1)
		done := false
		l.in.Changes = append(l.in.Changes, ChangeRequest{Kind: Remove, Member: Member{ID: gone.id}, Force: true, Done: func(err error) {
			done = true
			if err != nil {
				t.Errorf("seed %d: removing a follower failed: %v", seed, err)
			}
		}})
		l.due = c.now
		c.runUntil("a joint configuration", time.Second, func() bool { return l.replica.applied.members.isJoint() })
		c.blockLinks(behind.id, l.id)
		c.runUntil("the end of the change", 5*time.Second, func() bool { return done })
		gone.crashNode(memdisk.KeepUnsynced(), true)
		l.crashNode(memdisk.KeepUnsynced(), true)
		c.unblockLinks()
		c.runUntil("the two remaining voters to elect a leader", 20*time.Second, func() bool {
			return slices.ContainsFunc(c.nodes, func(n *simNode) bool { return n.isUp() && n.machine.leaderTerm != 0 })
		})
	}
}

// TestLeaderIsElectedAfterLeaderCrashAtEndOfVoterRemoval crashes a busy leader when only the removed voter has been told that its
// removal is committed. The others still need its vote, and it no longer campaigns, so its log must not be longer than theirs.
func TestLeaderIsElectedAfterLeaderCrashAtEndOfVoterRemoval(t *testing.T) {
	for _, size := range []int{2, 4} {
		for seed := range uint64(20) {
			c := newSimCluster(t, seed, size, smallTuning())
			l := c.waitForLeader()
			c.runFor(time.Second)
			removed := l.id%NodeID(size) + 1
			l.in.Changes = append(l.in.Changes, ChangeRequest{Kind: Remove, Member: Member{ID: removed}, Force: true, Done: func(error) {}})
			l.due = c.now
			c.runUntil("a joint configuration", time.Second, func() bool { return l.replica.applied.members.isJoint() })
			leaveIndex := l.replica.log.lastIndex()
			c.onSend = func(from *simNode, m *raftpb.Message) {
				if to := NodeID(m.GetTo()); from == l && to != removed && max(m.GetCommit(), m.GetIndex()) >= leaveIndex {
					c.blocked[[2]NodeID{l.id, to}] = true
				}
			}
			c.proposeUntilChangeEnds(l)
			c.onSend = nil
			l.crashNode(memdisk.DropUnsynced(), true)
			if size == 2 { // The leader is the only remaining voter. It crashes again while it writes the first entry of its next term.
				l.startReplica()
				c.runUntil("the next term", 20*time.Second, func() bool { return l.replica.leadership.role == Leader })
				l.crashNode(memdisk.DropUnsynced(), true)
				l.startReplica()
			}
			c.runUntil(fmt.Sprintf("a leader (%d nodes, seed %d)", size, seed), 20*time.Second, func() bool {
				return slices.ContainsFunc(c.nodes, func(n *simNode) bool { return n.isUp() && n.machine.leaderTerm != 0 })
			})
		}
	}
}

// TestLastVoterIsElectedAfterPartitionDuringLeaderRemoval loses the messages in which a busy leader announces that its own removal is
// committed. The remaining voter still needs the leader's vote, so the leader's log must not be longer.
func TestLastVoterIsElectedAfterPartitionDuringLeaderRemoval(t *testing.T) {
	for seed := range uint64(20) {
		c := newSimCluster(t, seed, 2, smallTuning())
		l := c.waitForLeader()
		c.runFor(time.Second)
		remaining := c.nodeByID(l.id%2 + 1)
		l.in.Changes = append(l.in.Changes, ChangeRequest{Kind: Remove, Member: Member{ID: l.id}, Force: true, Done: func(error) {}})
		l.due = c.now
		c.runUntil("a joint configuration", time.Second, func() bool { return l.replica.applied.members.isJoint() })
		leaveIndex := l.replica.log.lastIndex()
		c.onSend = func(from *simNode, m *raftpb.Message) {
			if from == l && m.GetCommit() >= leaveIndex {
				c.blocked[[2]NodeID{l.id, remaining.id}] = true
			}
		}
		c.proposeUntilChangeEnds(l)
		c.runFor(20 * time.Millisecond)
		c.onSend = nil
		c.unblockLinks()
		c.runUntil(fmt.Sprintf("a leader (seed %d)", seed), 20*time.Second, func() bool { return remaining.machine.leaderTerm != 0 })
	}
}

// TestLeaderCompletesOwnRemovalAfterFailedTransfer checks that a leader completes its own removal although a failed leadership transfer
// made Raft drop the entry that leaves the joint configuration.
func TestLeaderCompletesOwnRemovalAfterFailedTransfer(t *testing.T) {
	c := newSimCluster(t, 1, 5, smallTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	successor := l.id%5 + 1
	c.blockLinks(l.id, successor)
	l.in.Changes = append(l.in.Changes, ChangeRequest{Kind: Remove, Member: Member{ID: l.id}, Force: true, Done: func(error) {}})
	l.runTurn()
	l.replica.node.TransferLeader(uint64(successor))
	c.runUntil("the end of the transfer", 5*time.Second, func() bool { return l.replica.node.BasicStatus().LeadTransferee == 0 })
	if !l.replica.applied.members.isJoint() || l.replica.applied.index != l.replica.log.lastIndex() {
		t.Fatalf("after the failed transfer, joint=%t with applied index %d and last index %d, want a joint configuration and equal indexes",
			l.replica.applied.members.isJoint(), l.replica.applied.index, l.replica.log.lastIndex())
	}
	c.proposeUntilChangeEnds(l)
}

// proposeUntilChangeEnds keeps a leader busy with proposals until it has left the joint configuration.
func (c *simCluster) proposeUntilChangeEnds(l *simNode) {
	c.runUntil("the commit of the change", time.Second, func() bool {
		due := l.due
		l.proposeValues(fmt.Sprint("at ", c.now))
		l.due = due // A turn for each value would keep the time from advancing.
		return !l.replica.applied.members.isJoint()
	})
}

// TestJustCrashedVoterCanBeRemovedButLiveVoterCannot checks that a voter whose process has just exited counts as down. That voter can be
// removed at once, but no other voter can, not even by force.
func TestJustCrashedVoterCanBeRemovedButLiveVoterCannot(t *testing.T) {
	c := newSimCluster(t, 28, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(time.Second)
	gone, other := c.nodeByID(l.id%3+1), c.nodeByID((l.id+1)%3+1)
	gone.crashNode(memdisk.KeepUnsynced(), true)
	c.runFor(5 * time.Millisecond)
	err := l.replica.changes.checkAllowed(c.now, ChangeRequest{Kind: Remove, Member: Member{ID: other.id}, Force: true})
	if !errors.Is(err, ErrQuorum) {
		t.Errorf("removing the voter that the quorum needs = %v, want %v", err, ErrQuorum)
	}
	if err := l.changeMembers(Remove, Member{ID: gone.id}); err != nil {
		t.Errorf("removing the crashed voter failed: %v", err)
	}
}

func TestLastVoterCannotBeRemoved(t *testing.T) {
	c := newSimCluster(t, 22, 1, smallTuning())
	if err := c.waitForLeader().changeMembers(Remove, Member{ID: 1}); !errors.Is(err, ErrBadChange) {
		t.Errorf("removing the only voter = %v, want %v", err, ErrBadChange)
	}
}

// TestPromotingReplacementLearnerAlsoRemovesReplacedVoter checks that a member that has lost its disk is removed in the same change that
// promotes its replacement.
func TestPromotingReplacementLearnerAlsoRemovesReplacedVoter(t *testing.T) {
	c := newSimCluster(t, 27, 3, snapshotTuning())
	l := c.waitForLeader()
	l.proposeValues(numberedValues("v", 30)...)
	c.waitAppliedEverywhere("v29")
	gone := c.nodes[0]
	if gone == l {
		gone = c.nodes[1]
	}
	gone.crashNode(memdisk.KeepUnsynced(), false)
	c.runFor(2 * time.Second)
	c.addNode(4, nil)
	m := Member{ID: 4, Name: "n4", Address: "n4:1"}
	if err := l.changeMembers(AddLearner, m); err != nil {
		t.Fatalf("adding the learner failed: %v", err)
	}
	c.runFor(time.Second)
	var outcome error
	done := false
	l.in.Changes = append(l.in.Changes, ChangeRequest{
		Kind: Promote, Member: m, Replaces: gone.id, Done: func(err error) { outcome, done = err, true },
	})
	l.due = c.now
	c.runUntil("the replacement", 10*time.Second, func() bool { return done })
	if outcome != nil {
		t.Fatalf("the replacement failed: %v", outcome)
	}
	voters := l.replica.Status().Voters
	if len(voters) != 3 {
		t.Errorf("the voters are %v, want 3 voters", voters)
	}
	if slices.Contains(voters, gone.id) {
		t.Errorf("the voters are %v, want them without the replaced node %v", voters, gone.id)
	}
	if !slices.Contains(voters, 4) {
		t.Errorf("the voters are %v, want the new node 4 among them", voters)
	}
}

// TestVoterRemovalThatWouldLoseQuorumIsRejected checks that a live voter cannot be removed while another voter is unresponsive.
func TestVoterRemovalThatWouldLoseQuorumIsRejected(t *testing.T) {
	c := newSimCluster(t, 28, 3, snapshotTuning())
	l := c.waitForLeader()
	l.proposeValues("v")
	c.waitAppliedEverywhere("v")
	var silent, live *simNode
	for _, n := range c.nodes {
		if n != l && silent == nil {
			silent = n
		} else if n != l {
			live = n
		}
	}
	silent.crashNode(memdisk.KeepUnsynced(), false)
	c.runFor(2 * time.Second)
	if err := l.changeMembers(Remove, Member{ID: live.id}); !errors.Is(err, ErrQuorum) {
		t.Errorf("removing a live voter while another is down = %v, want %v", err, ErrQuorum)
	}
	if err := l.changeMembers(Remove, Member{ID: silent.id}); err != nil {
		t.Errorf("removing the voter that is down failed: %v", err)
	}
}

// TestNewLeaderDefersVoterRemovalUntilVoterFirstResponds checks that a new leader does not treat a voter as down while the voter's first
// response is still in flight.
func TestNewLeaderDefersVoterRemovalUntilVoterFirstResponds(t *testing.T) {
	c := newSimCluster(t, 28, 3, smallTuning())
	l := c.waitForLeader()
	c.runFor(2 * time.Second)
	late := c.nodeByID(l.id%3 + 1)
	changes, remove := &l.replica.changes, ChangeRequest{Kind: Remove, Member: Member{ID: late.id}}
	if changes.leaderSince == 0 {
		t.Error("leaderSince is 0, want the time at which the node became the leader")
	}
	changes.leaderSince = c.now
	delete(changes.lastResponses, late.id)
	if err := changes.checkAllowed(c.now, remove); !errors.Is(err, ErrChangeInProgress) {
		t.Errorf("removing a voter before its first response = %v, want %v", err, ErrChangeInProgress)
	}
	c.runFor(livenessWindow / 2)
	if err := changes.checkAllowed(c.now, remove); !errors.Is(err, ErrNoFailureTolerance) {
		t.Errorf("removing a voter after its first response = %v, want %v", err, ErrNoFailureTolerance)
	}
}
