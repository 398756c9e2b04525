package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// wantError reports a failure unless err contains text. An empty text means that err must be nil.
func wantError(t testing.TB, what string, err error, text string) {
	t.Helper()
	if text == "" {
		if err != nil {
			t.Errorf("%s: got the error %v, want none", what, err)
		}
	} else if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got the error %v, want an error that contains %q", what, err, text)
	}
}

func TestTuningRejectsValuesOutOfRange(t *testing.T) {
	for want, tunings := range map[string][]Tuning{
		"": {
			{}, {ElectionTicks: 4}, {ElectionTicks: 1000}, {MaxProposal: 4 << 20},
			{ReadRetry: 50 * time.Millisecond, ReadTimeout: 50 * time.Millisecond},
		},
		"tick is":                         {{Tick: time.Millisecond - 1}, {Tick: 11 * time.Second}},
		"election ticks is":               {{ElectionTicks: 3}, {ElectionTicks: 1001}},
		"random delay before an election": {{CampaignJitter: -1}, {CampaignJitter: time.Second}},
		"time to batch proposals":         {{GatherTime: time.Second}, {CommitDelay: -1}},
		"proposal limit":                  {{MaxProposal: -1}, {MaxProposal: 4<<20 + 1}},
		"snapshot and log settings":       {{SnapshotSlices: -1}, {SnapshotHold: -1}},
		"read retry is":                   {{ReadRetry: 49 * time.Millisecond}, {ReadRetry: 2 * time.Second, ReadTimeout: time.Second}},
	} {
		for _, tuning := range tunings {
			wantError(t, fmt.Sprintf("%+v", tuning), tuning.withDefaults().validate(), want)
		}
	}
}

func TestNewReplicaRejectsTooFewElectionTicks(t *testing.T) {
	for ticks, want := range map[int]string{4: "", 3: "election ticks is 3"} {
		cfg := ReplicaConfig{
			Cluster: 7,
			Group:   1,
			Node:    1,
			FS:      memdisk.New(),
			Dir:     "/g",
			Initial: []Member{{ID: 1}},
			Machine: &recordingMachine{},
			Outbox:  &actionLog{},
			Tuning:  smallTuning(),
			Rand:    rand.New(rand.NewPCG(1, 1)),
			Logger:  zerolog.Nop(),
		}
		cfg.Tuning.ElectionTicks = ticks
		r, err := NewReplica(cfg)
		if err == nil {
			err = r.Close()
		}
		wantError(t, fmt.Sprint(ticks, " election ticks"), err, want)
	}
}

func TestNewHostRejectsOutOfRangeIDsAndOverlongName(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		longest := strings.Repeat("n", maxNameBytes)
		for identity, want := range map[Identity]string{
			{Cluster: 7, Node: maxNodeID - 1, Name: longest}: "",
			{Cluster: 0, Node: 1}:                            "invalid identity",
			{Cluster: 7, Node: 0}:                            "invalid identity",
			{Cluster: 7, Node: maxNodeID}:                    "invalid identity",
			{Cluster: 7, Node: 1, Name: longest + "n"}:       "invalid identity",
		} {
			h, err := NewHost(HostConfig{
				Identity:  identity,
				Dir:       "/data",
				FS:        memdisk.New(),
				Transport: newMemNetwork().connect,
				Logger:    zerolog.Nop(),
			})
			if err == nil {
				err = h.Close()
			}
			wantError(t, fmt.Sprintf("%+v", identity), err, want)
		}
	})
}

func TestRegisteringReplicaRejectsOutOfRangeGroupIDOrReplicaNumber(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		list := newHostCluster(t, 1).hosts[0].Incarnations()
		wantError(t, "the highest group ID", list.Add("a", maxIncarnationGroupID, 1), "")
		const invalid = "invalid replica number"
		wantError(t, "a higher group ID", list.Add("b", maxIncarnationGroupID+1, 1), invalid)
		wantError(t, "group ID 0", list.Add("c", 0, 1), invalid)
		wantError(t, "replica number 0", list.Add("d", 2, 0), invalid)
	})
}

func TestFullInputQueueRejectsCallbacksMessagesAndLeaderTransfers(t *testing.T) {
	fill := func(t *testing.T, limit int, add func() error, accepted error) {
		t.Helper()
		for i := range limit {
			if err := add(); !errors.Is(err, accepted) {
				t.Fatalf("queueing item %d of %d returned the error %v, want %v", i+1, limit, err, accepted)
			}
		}
		if err := add(); !errors.Is(err, ErrBusy) {
			t.Errorf("queueing an item beyond the limit of %d returned the error %v, want %v", limit, err, ErrBusy)
		}
	}
	addMessage := func(g *Group, entries ...*raftpb.Entry) func() error {
		return func() error {
			return g.inbox.addMessage(PeerMessage{From: 2, Message: &raftpb.Message{Entries: entries}})
		}
	}
	for name, test := range map[string]func(*testing.T, *Group){
		"callbacks": func(t *testing.T, g *Group) { fill(t, maxInboxCallbacks, func() error { return g.Do(func() {}) }, nil) },
		"messages":  func(t *testing.T, g *Group) { fill(t, maxInboxMessages, addMessage(g), nil) },
		"message bytes": func(t *testing.T, g *Group) {
			fill(t, 64, addMessage(g, &raftpb.Entry{Data: make([]byte, maxInboxBytes/64-2*entryOverhead)}), nil)
		},
		"transfers": func(t *testing.T, g *Group) {
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			fill(t, maxInboxRequests, func() error { return g.TransferLeader(ended, 0) }, ErrUnknownOutcome)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				f := newHostCluster(t, 1)
				g := f.groups[f.waitForLeader()]
				resume := make(chan struct{})
				defer close(resume)
				wantError(t, "blocking the group", g.Do(func() { <-resume }), "")
				synctest.Wait()
				test(t, g)
				g.inbox.take(Inputs{}, nil) // The replica need not process the filler.
			})
		})
	}
}

func TestLogRejectsIndexesOutOfRange(t *testing.T) {
	l := &raftLog{baseIndex: 4, baseTerm: 1, entries: []*raftpb.Entry{{Index: new(uint64(5)), Term: new(uint64(2))}}}
	for index, want := range map[uint64]error{3: raft.ErrCompacted, 4: nil, 5: nil, 6: raft.ErrUnavailable} {
		if _, err := l.Term(index); err != want {
			t.Errorf("Term(%d) returned the error %v, want %v", index, err, want)
		}
	}
	for span, want := range map[[2]uint64]error{
		{5, 6}: nil, {4, 6}: raft.ErrCompacted, {5, 7}: raft.ErrUnavailable, {5, 5}: raft.ErrUnavailable,
	} {
		if _, err := l.Entries(span[0], span[1], 1<<20); err != want {
			t.Errorf("Entries(%d, %d) returned the error %v, want %v", span[0], span[1], err, want)
		}
	}
}

func TestAppendWithImpossiblePreviousIndexOrTermIsRejected(t *testing.T) {
	for _, tt := range []struct {
		index, term uint64
		want        string
	}{{1 << 62, 5, ""}, {1, 6, "later than the message's own term"}, {1<<62 + 1, 5, "previous log"}} {
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), Term: new(uint64(5)), Index: &tt.index, LogTerm: &tt.term}
		wantError(t, fmt.Sprintf("%+v", tt), messageValidator{}.checkAppend(m), tt.want)
	}
}

func TestLeadershipTransferFailsUnlessTargetIsAnotherVoter(t *testing.T) {
	c := newSimCluster(t, 21, 1, smallTuning())
	l := c.waitForLeader()
	transfer := func(to NodeID) (result error) {
		done := false
		l.in.Transfers = append(l.in.Transfers, TransferRequest{To: to, Done: func(err error) { result, done = err, true }})
		l.due = c.now
		c.runUntil("the end of the transfer", 30*time.Second, func() bool { return done })
		return result
	}
	c.addNode(2, nil)
	wantError(t, "adding a learner", l.changeMembers(AddLearner, Member{ID: 2}), "")
	c.runFor(time.Second)
	wantError(t, "to any voter", transfer(0), "there is no other voter")
	wantError(t, "to the learner", transfer(2), "is not a voter")
	wantError(t, "to an unknown node", transfer(9), "is not a voter")
	wantError(t, "promoting the learner", l.changeMembers(Promote, Member{ID: 2}), "")
	wantError(t, "to the new voter", transfer(2), "")
}

func TestMembershipChangeRejectsUnknownNodeAndTooManyMembers(t *testing.T) {
	c := newSimCluster(t, 22, 3, smallTuning())
	changes := c.waitForLeader().replica.changes
	c.runFor(time.Second) // The leader hears from all voters.
	check := func(kind ChangeKind, id NodeID) error {
		return changes.checkAllowed(c.now, ChangeRequest{Kind: kind, Member: Member{ID: id}, Force: true})
	}
	wantError(t, "removing a member", check(Remove, 3), "")
	wantError(t, "removing an unknown node", check(Remove, 9), "is not a member")

	members := &changes.applied.members
	members.removed = make([]NodeID, maxRemovedMembers-1)
	for len(members.nodes) < maxMembers-1 {
		members.nodes = append(members.nodes, Member{ID: NodeID(len(members.nodes) + 1)})
	}
	wantError(t, "the last member within both limits", check(AddLearner, 1000), "")
	members.removed = append(members.removed, 0)
	wantError(t, "too many former members", check(AddLearner, 1000), "too many members")
	members.removed, members.nodes = nil, append(members.nodes, Member{ID: maxMembers})
	wantError(t, "too many members", check(AddLearner, 1000), "too many members")
}

// TestMembershipChangeFailsAtOnceWhenLeadershipIsLost checks that the caller of a membership change learns of a lost leadership at
// once, not after the change's timeout.
func TestMembershipChangeFailsAtOnceWhenLeadershipIsLost(t *testing.T) {
	c := newSimCluster(t, 23, 3, smallTuning())
	l := c.waitForLeader()
	wantError(t, "with a quorum", l.changeMembers(AddLearner, Member{ID: 4}), "")
	c.blockLinks(l.id, 1, 2, 3)
	wantError(t, "without a quorum", l.changeMembers(AddLearner, Member{ID: 5}), "lost leadership during the change")
}
