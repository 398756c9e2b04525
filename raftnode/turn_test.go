package raftnode

import (
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// actionLog records a replica's actions in order.
type actionLog struct{ lines []string }

func (d *actionLog) Send(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVoteResp, raftpb.MsgVote:
		d.lines = append(d.lines, "send "+m.GetType().String())
	}
}

func (d *actionLog) Flush() {}

func (d *actionLog) SendSnapshot(*raftpb.Message, func() (io.ReadCloser, error)) {}

// newLoggedReplica returns a replica in a group of three, whose actions are logged.
func newLoggedReplica(t *testing.T) (*Replica, *actionLog, *recordingMachine) {
	d := &actionLog{}
	fs := memdisk.New()
	m := &recordingMachine{onApply: func(e Entry) {
		if e.Data != nil {
			d.lines = append(d.lines, "apply "+string(e.Data))
		}
	}}
	r, err := NewReplica(ReplicaConfig{
		Cluster: 1, Group: 1, Node: 1, FS: fs, Dir: "/g", Initial: []Member{{ID: 1}, {ID: 2}, {ID: 3}},
		Machine: m, Outbox: d, Tuning: smallTuning(), Rand: rand.New(rand.NewPCG(1, 1)), Logger: zerolog.Nop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	fs.SetHook(func(op memdisk.Op) error {
		if op.Kind == memdisk.OpSync {
			d.lines = append(d.lines, "sync")
		}
		return nil
	})
	return r, d, m
}

func (d *actionLog) expectActions(t *testing.T, what string, want ...string) {
	t.Helper()
	if !slices.Equal(d.lines, want) {
		t.Errorf("%s: the replica's actions are\n     %q,\nwant %q", what, d.lines, want)
	}
	d.lines = nil
}

func TestFollowerSyncsBeforeItResponds(t *testing.T) {
	r, d, _ := newLoggedReplica(t)
	// One message carries entries and also marks them as committed.
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2)),
		Index: new(uint64(1)), LogTerm: new(uint64(1)), Commit: new(uint64(3)),
		Entries: []*raftpb.Entry{
			{Index: new(uint64(2)), Term: new(uint64(2)), Data: []byte("a")},
			{Index: new(uint64(3)), Term: new(uint64(2)), Data: []byte("b")},
		},
	}
	if _, err := r.Turn(0, Inputs{Messages: []PeerMessage{{From: 2, Message: m}}}); err != nil {
		t.Fatal(err)
	}
	d.expectActions(t, "entries", "sync", "send MsgAppResp", "apply a", "apply b")

	vote := &raftpb.Message{
		Type: raftpb.MsgVote.Enum(), From: new(uint64(3)), To: new(uint64(1)), Term: new(uint64(3)),
		Index: new(uint64(3)), LogTerm: new(uint64(2)), Context: []byte(transferContext),
	}
	if _, err := r.Turn(0, Inputs{Messages: []PeerMessage{{From: 3, Message: vote}}}); err != nil {
		t.Fatal(err)
	}
	d.expectActions(t, "a vote", "sync", "send MsgVoteResp")
}

func TestLeaderSendsBeforeSyncAndAppliesBeforeAnnouncingCommit(t *testing.T) {
	r, d, m := newLoggedReplica(t)
	turn := func(messages ...*raftpb.Message) {
		t.Helper()
		var in Inputs
		for _, msg := range messages {
			msg.From, msg.To = new(uint64(2)), new(uint64(1))
			in.Messages = append(in.Messages, PeerMessage{From: 2, Message: msg})
		}
		if _, err := r.Turn(0, in); err != nil {
			t.Fatal(err)
		}
	}
	turn(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), Term: new(uint64(1))})
	d.expectActions(t, "a campaign", "send MsgVote", "send MsgVote", "sync")
	turn(&raftpb.Message{Type: raftpb.MsgVoteResp.Enum(), Term: new(uint64(2))})
	turn(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Term: new(uint64(2)), Index: new(uint64(2))})
	if m.leaderTerm != 2 {
		t.Fatalf("after winning the election, the replica leads term %d (0 if it is not the leader), want 2", m.leaderTerm)
	}
	d.lines = nil
	m.queue = [][]byte{[]byte("a"), []byte("b")}
	turn()
	// Both proposals share one message and one sync, and the message is sent first.
	d.expectActions(t, "proposals", "send MsgApp", "sync")
	turn(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Term: new(uint64(2)), Index: new(uint64(4))})
	// The commit needs no disk write. The two entries are applied before the followers are told of the commit.
	if len(d.lines) < 2 || !slices.Equal(d.lines[:2], []string{"apply a", "apply b"}) {
		t.Errorf("the actions after an acknowledgement are %q, want \"apply a\" and \"apply b\" first", d.lines)
	}
	if slices.Contains(d.lines, "sync") {
		t.Errorf("the actions after an acknowledgement are %q, want no sync", d.lines)
	}
	d.lines = nil

	// Another leader commits a different entry. This node must learn that it has lost the leadership before it applies that entry.
	m.queue = [][]byte{[]byte("late")}
	turn()
	d.lines = nil
	m.onApply = func(e Entry) {
		if m.leaderTerm != 0 || !slices.Equal(m.unknown, []string{"late"}) {
			t.Errorf("entry %d of term %d was applied with the leader term %d and the unknown outcomes %q, want 0 and only \"late\"",
				e.Index, e.Term, m.leaderTerm, m.unknown)
		}
		d.lines = append(d.lines, "apply "+string(e.Data))
	}
	turn(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), Term: new(uint64(5)), Index: new(uint64(4)), LogTerm: new(uint64(2)), Commit: new(uint64(5)),
		Entries: []*raftpb.Entry{{Index: new(uint64(5)), Term: new(uint64(5)), Data: []byte("other")}},
	})
	d.expectActions(t, "a new leader", "sync", "send MsgAppResp", "apply other")
}

// newLoggedLeader makes a logged replica the leader of term 2, with nothing in flight.
func newLoggedLeader(t *testing.T) (*Replica, *actionLog, *recordingMachine, func(now time.Duration, messages ...*raftpb.Message) Outputs) {
	r, d, m := newLoggedReplica(t)
	turn := func(now time.Duration, messages ...*raftpb.Message) Outputs {
		t.Helper()
		var in Inputs
		for _, msg := range messages {
			msg.From, msg.To = new(uint64(2)), new(uint64(1))
			in.Messages = append(in.Messages, PeerMessage{From: 2, Message: msg})
		}
		out, err := r.Turn(now, in)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	turn(0, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), Term: new(uint64(1))})
	turn(0, &raftpb.Message{Type: raftpb.MsgVoteResp.Enum(), Term: new(uint64(2))})
	turn(0, ackMessage(2))
	if m.leaderTerm != 2 {
		t.Fatalf("after winning the election, the replica leads term %d (0 if it is not the leader), want 2", m.leaderTerm)
	}
	d.lines = nil
	return r, d, m, turn
}

func ackMessage(index uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Term: new(uint64(2)), Index: new(index)}
}

// TestProposalsAreBatchedWhileLargeAppendIsUncommitted checks that proposals that arrive while a large replication round is in flight
// wait for its commit. They are sent in the turn that learns of the commit, before the disk write starts.
func TestProposalsAreBatchedWhileLargeAppendIsUncommitted(t *testing.T) {
	_, d, m, turn := newLoggedLeader(t)
	big := strings.Repeat("a", largeBatchBytes)
	m.queue = [][]byte{[]byte(big)}
	turn(0)
	d.expectActions(t, "the first round", "send MsgApp", "sync")

	m.queue = [][]byte{[]byte("b")}
	if out := turn(time.Microsecond); out.Next > time.Millisecond {
		t.Errorf("Turn returned Next=%v, want no later than the end of the batching delay, 1ms", out.Next)
	}
	m.queue = append(m.queue, []byte("c"))
	turn(2 * time.Microsecond)
	d.expectActions(t, "while the first round is in flight")

	// Node 2 acknowledges the first round. The new commit index travels with the second round, not in a separate message. Node 3 is
	// being probed, and gets nothing until it has responded.
	turn(3*time.Microsecond, ackMessage(3))
	d.expectActions(t, "the commit of the first round", "send MsgApp", "sync", "apply "+big)
	if want := []string{"b", "c"}; !slices.Equal(m.proposed, want) {
		t.Errorf("the pending proposals are %q, want %q", m.proposed, want)
	}
}

// TestBatchedProposalIsSentAfterDelayEvenWithoutCommit checks that a replication round that is not committed in time stops delaying later
// proposals.
func TestBatchedProposalIsSentAfterDelayEvenWithoutCommit(t *testing.T) {
	_, d, m, turn := newLoggedLeader(t)
	m.queue = [][]byte{[]byte(strings.Repeat("a", largeBatchBytes))}
	turn(0)
	m.queue = [][]byte{[]byte("b")}
	turn(time.Millisecond - 1)
	if len(m.queue) == 0 {
		t.Error("the proposal was sent before the batching delay of 1ms ended, want it still queued")
	}
	d.lines = nil
	turn(time.Millisecond)
	d.expectActions(t, "after the batching delay", "send MsgApp", "sync")
}

// TestSmallUncommittedAppendDoesNotDelayLaterProposals checks that a replication round with few requests does not delay later proposals.
func TestSmallUncommittedAppendDoesNotDelayLaterProposals(t *testing.T) {
	_, d, m, turn := newLoggedLeader(t)
	for range 3 {
		m.queue = [][]byte{[]byte("a")}
		turn(0)
		d.expectActions(t, "a small round", "send MsgApp", "sync")
	}
}

// TestReplicaWakesWhenStateMachineWantsToPropose checks that the replica schedules a turn for the time at which the state machine wants
// to propose again.
func TestReplicaWakesWhenStateMachineWantsToPropose(t *testing.T) {
	_, _, m, turn := newLoggedLeader(t)
	m.proposeAgain = 3 * time.Millisecond
	if out := turn(0); out.Next != m.proposeAgain {
		t.Errorf("Turn returned Next=%v, want %v, when the state machine wants to propose", out.Next, m.proposeAgain)
	}
	if out := turn(m.proposeAgain); out.Next <= m.proposeAgain {
		t.Errorf("Turn at %v returned Next=%v, want a later time", m.proposeAgain, out.Next)
	}
}

func TestCommitOnlyAppendIsSupersededByLaterAppendToSameFollower(t *testing.T) {
	app := func(to, index, commit uint64, entries int) *raftpb.Message {
		return &raftpb.Message{
			Type:    raftpb.MsgApp.Enum(),
			To:      new(to),
			Index:   new(index),
			Commit:  new(commit),
			Entries: make([]*raftpb.Entry, entries),
		}
	}
	for _, c := range []struct {
		what  string
		m     *raftpb.Message
		later []*raftpb.Message
		want  bool
	}{
		{"a commit notice before entries", app(2, 5, 5, 0), []*raftpb.Message{app(3, 5, 5, 1), app(2, 5, 5, 1)}, true},
		{"a commit notice alone", app(2, 5, 5, 0), nil, false},
		{"entries to another", app(2, 5, 5, 0), []*raftpb.Message{app(3, 5, 5, 1)}, false},
		{"entries", app(2, 5, 5, 1), []*raftpb.Message{app(2, 6, 5, 1)}, false},
		{"a probe elsewhere", app(2, 4, 5, 0), []*raftpb.Message{app(2, 5, 5, 1)}, false},
		{"an older commit index later", app(2, 5, 5, 0), []*raftpb.Message{app(2, 5, 4, 1)}, false},
		{"a heartbeat", &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: new(uint64(2))}, []*raftpb.Message{app(2, 5, 5, 1)}, false},
	} {
		if commitSuperseded(c.m, c.later) != c.want {
			t.Errorf("%s: commitSuperseded = %v, want %v", c.what, !c.want, c.want)
		}
	}
}

// TestCommitIndexUpdateToIdleFollowerIsDelayed checks that a follower on which no request is waiting learns of a commit with the next
// replication round, or after a short delay.
func TestCommitIndexUpdateToIdleFollowerIsDelayed(t *testing.T) {
	_, d, m, turn := newLoggedLeader(t)
	m.lazyFollower = 2
	m.queue = [][]byte{[]byte("a")}
	turn(0)
	d.expectActions(t, "a round", "send MsgApp", "sync")
	out := turn(time.Microsecond, ackMessage(3))
	d.expectActions(t, "the commit of the round", "apply a")
	if want := time.Microsecond + time.Millisecond; out.Next != want {
		t.Errorf("Turn returned Next=%v, want %v, when the delayed commit index is due", out.Next, want)
	}
	turn(out.Next - 1)
	d.expectActions(t, "before the delay is over")
	turn(out.Next)
	d.expectActions(t, "when the delay is over", "send MsgApp")

	m.queue = [][]byte{[]byte("b")}
	turn(out.Next)
	turn(out.Next, ackMessage(4))
	m.queue = [][]byte{[]byte("c")}
	d.lines = nil
	turn(out.Next + time.Microsecond)
	d.expectActions(t, "the next round, which carries the commit index", "send MsgApp", "sync")
	turn(out.Next + 2*time.Millisecond)
	d.expectActions(t, "after the follower has the commit index")

	m.lazyFollower = 0
	turn(out.Next+2*time.Millisecond, ackMessage(5))
	d.expectActions(t, "an eager peer", "apply c", "send MsgApp")
}
