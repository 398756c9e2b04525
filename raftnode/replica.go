package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/raftnode/wal"
)

// Outbox sends the messages of one replica to its peers. It must not block, and may lose messages.
type Outbox interface {
	// Send queues a message for m.To, at the latest until Flush. The message is shared with the log and must not be changed.
	Send(m *raftpb.Message)
	// Flush sends the queued messages, as far as that is possible without waiting.
	Flush()
	// SendSnapshot sends a MsgSnap with the content that open returns. Exactly one SnapshotResult tells how it ended.
	SendSnapshot(m *raftpb.Message, open func() (io.ReadCloser, error))
}

// ReplicaConfig configures a replica.
type ReplicaConfig struct {
	// Cluster, Group and Node identify the replica; none may be 0.
	Cluster uint64
	Group   GroupID
	Node    NodeID
	// Dir on FS contains the log (Dir/log) and the snapshots (Dir/snapshots). Only the replica may change them.
	FS  disk.FS
	Dir string
	// Initial are the members with which the group begins; see GroupConfig.
	Initial []Member
	// First is the state with which it begins; nil: that of a new machine.
	First *FirstState
	// Begun says that Dir had data before. If that data is gone, the replica refuses to start.
	Begun bool
	// Machine applies the entries. It must be new: the replica restores its state.
	Machine Machine
	// Outbox sends the replica's messages.
	Outbox Outbox
	// MembersChanged, when not nil, gets the members, and the sorted ids of all former ones, at the start and after every
	// change.
	MembersChanged func(members []Member, removed []NodeID)
	// Tuning has the sizes and times.
	Tuning Tuning
	// Rand provides the replica's own random numbers. Election timeouts inside raft come from crypto/rand.Reader.
	Rand *rand.Rand
	// Background runs slow file operations beside the turns, and must cause a turn after each. They never touch log files
	// that contain entries. Nil: the operations run during the turn.
	Background func(work func())
	// Writer runs the writes of the log beside the turns. Nil: they run during the turn.
	Writer Writer
	// Logger's writer must not block.
	Logger zerolog.Logger

	// opened is the log, if it is already open. The replica closes it, even if NewReplica fails.
	opened openedLog
}

// Replica is one member's copy of a group: raft, its log and snapshots on disk, and the machine. It is a step function:
// Turn gets the time and everything that happened, and does all that follows. It has no goroutine, clock or randomness
// of its own, so the same inputs give the same outputs. It is not safe for concurrent use.
//
// Each part owns its fields. A part that needs another one has a pointer to it.
type Replica struct {
	cfg  ReplicaConfig
	node *raft.RawNode
	dead error // the first failure, or ErrStopped after Close; final

	log       raftLog
	applied   applied
	lead      leadership
	changes   memberChanges
	snapshots snapshots
	sends     snapshotSends
	incoming  *ReceivedSnapshot // being passed to raft
	reads     reads

	// Messages.
	heartbeat uint64            // highest context of a heartbeat sent in this term
	parked    []*raftpb.Message // reads of peers that wait until this new leader has applied an entry of its term
	refused   uint64            // invalid messages of peers
	delayed   delayedCommits

	// Proposals.
	round round         // what this leader proposed last
	again time.Duration // when the machine wants to propose more; 0: it does not say
	full  uint64        // rounds dropped because of Tuning.MaxUncommitted

	// Time.
	started   bool
	founded   bool // the group began with this start
	lastTick  time.Duration
	nextTurn  time.Duration // when the last turn wanted the next one
	work      int64         // bytes applied in this turn
	lateTurns uint64
}

// Fixed settings of raft, and why.
const (
	heartbeatTicks   = 2         // at least two heartbeats fit into the shortest election timeout
	maxAppendBytes   = 256 << 10 // of entries in one message: losing one costs little
	maxInflight      = 256
	maxInflightBytes = 16 << 20
	// maxApplyBytes limits what is applied in one step. A turn applies about twice that, some ten thousand small requests. A
	// longer turn would delay heartbeats.
	maxApplyBytes = 512 << 10

	// maxCatchUp limits the ticks of one turn. After a pause, a node must first handle its leader's messages, and not
	// start an election because of its own pause.
	maxCatchUp = 2
	// maxReadies limits how many Readies a turn handles.
	maxReadies = 16
	// gatherBytes is the size from which a round of proposals makes later ones wait for its commit. A smaller round has few
	// requests, so waiting would gain nothing.
	gatherBytes = 512
	// maxRounds limits the proposed entries that are not committed yet. An overloaded leader leaves the rest in the machine,
	// which can still refuse requests.
	maxRounds = 64
	// maxParked limits the parked reads of peers.
	maxParked = 1024
)

// NewReplica starts a replica from its directory: it restores the newest snapshot into the machine and reads the log. An
// empty directory begins the group with the initial members; without any, the replica waits for a snapshot from a leader.
// Crashes and failures during an earlier start do no harm. Damage that a crash cannot explain is an error that names file
// and place.
func NewReplica(cfg ReplicaConfig) (*Replica, error) {
	cfg.Tuning = cfg.Tuning.withDefaults()
	if err := cfg.Tuning.validate(); err != nil {
		return nil, err
	}
	if cfg.Cluster == 0 || cfg.Group == 0 || cfg.Node == 0 || cfg.Node >= maxNodeID {
		return nil, fmt.Errorf("raftnode: invalid identity (cluster %x, group %v, node %v): none may be 0, and the node id must be at most %v",
			cfg.Cluster, cfg.Group, cfg.Node, maxNodeID-1)
	}
	if cfg.Background == nil {
		cfg.Background = func(work func()) { work() }
	}
	if cfg.Writer == nil {
		cfg.Writer = turnWriter{}
	}
	r := &Replica{cfg: cfg}
	r.applied.machine = cfg.Machine
	r.reads = reads{
		retry: cfg.Tuning.ReadRetry, timeout: cfg.Tuning.ReadTimeout, limit: cfg.Tuning.MaxReads,
		start: cfg.Rand.Uint64(),
	}
	r.snapshots = snapshots{cfg: &r.cfg, log: &r.log, applied: &r.applied, sends: &r.sends}
	if err := r.open(); err != nil {
		if r.log.disk.wal != nil {
			_ = r.log.disk.Close()
		}
		return nil, err
	}
	node, err := newRaft(cfg, &r.log, r.applied.index)
	if err != nil {
		_ = r.log.disk.Close()
		return nil, fmt.Errorf("raftnode: cannot start Raft: %w", err)
	}
	r.node = node
	r.sends = snapshotSends{cfg: &r.cfg, node: node, applied: &r.applied, holds: map[NodeID]hold{}}
	r.lead = leadership{cfg: &r.cfg, node: node, log: &r.log, applied: &r.applied, disk: slowDisk{acked: map[NodeID]time.Duration{}}}
	r.changes = memberChanges{cfg: &r.cfg, node: node, log: &r.log, applied: &r.applied, lead: &r.lead, answers: answers{}}
	r.lead.role = r.lead.passiveRole()
	if cfg.MembersChanged != nil {
		cfg.MembersChanged(r.applied.members.members(), r.applied.members.removed)
	}
	return r, nil
}

// newRaft creates the consensus algorithm on top of the log, which is applied up to the given index.
func newRaft(cfg ReplicaConfig, log *raftLog, applied uint64) (*raft.RawNode, error) {
	return raft.NewRawNode(&raft.Config{
		ID:                        uint64(cfg.Node),
		ElectionTick:              cfg.Tuning.ElectionTicks,
		HeartbeatTick:             heartbeatTicks,
		Storage:                   log,
		Applied:                   applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxAppendBytes,
		MaxCommittedSizePerReady:  maxApplyBytes,
		MaxUncommittedEntriesSize: uint64(cfg.Tuning.MaxUncommitted),
		MaxInflightMsgs:           maxInflight,
		MaxInflightBytes:          maxInflightBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		// Reads by lease would rely on clocks, and a transfer of leadership ignores leases.
		ReadOnlyOption: raft.ReadOnlySafe,
		// Only the leader's machine makes proposals.
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    raftLogger{cfg.Logger},
	})
}

// Close seals the log and stops the replica. All waiting requests get ErrStopped.
func (r *Replica) Close() error {
	if r.dead != nil {
		return nil
	}
	return errors.Join(r.log.disk.finish(), r.die(ErrStopped))
}

// die stops the replica for a reason, which all waiting requests get.
func (r *Replica) die(err error) error {
	r.dead = err
	r.snapshots.abort()
	if r.lead.leading || r.lead.leader != 0 {
		r.lead.leading, r.lead.leader, r.lead.role = false, 0, r.lead.passiveRole()
		r.cfg.Machine.Unlead(0)
	}
	unknown := fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	r.reads.fail(err)
	if r.lead.transfer != nil {
		r.lead.transfer.done(unknown)
	}
	if r.changes.pending != nil {
		r.changes.pending.done(unknown)
	}
	r.lead.transfer, r.changes.pending = nil, nil
	return r.log.disk.Close()
}

// Members returns the current members, including learners, and whether a change of them has been proposed and is not
// complete.
func (r *Replica) Members() (members []NodeID, changing bool) {
	for _, m := range r.applied.members.names {
		members = append(members, m.ID)
	}
	return members, r.changes.pending != nil || r.applied.members.joint() || r.log.changesAfter(r.applied.index)
}

// Status describes a replica at one moment.
type Status struct {
	Node   NodeID
	Role   Role
	Term   uint64
	Leader NodeID // 0: unknown
	// NotBegun says what a node without data waits for before the group can begin; empty once it has begun.
	NotBegun string
	// Trouble says why a member finds no leader, and what to do; empty: it has one, or does not know.
	Trouble string
	// Leading is set when the machine leads: the role is Leader, and all entries of former leaders are applied.
	Leading bool
	// First and Last are the first and last entry in memory; Commit and Applied the last committed and applied ones.
	First, Last, Commit, Applied uint64
	// Snapshot is the index of the newest snapshot on disk.
	Snapshot uint64
	// Members are the members at the applied index. Joint is set while a change of them is under way.
	Members []Member
	Joint   bool
	// Voters are the members whose majority decides. While Joint is set, a majority of Outgoing is needed, too.
	Voters, Outgoing []NodeID
	// Settled is set on a leader when a majority of the members knows the current members, so that a removed node may be
	// switched off. This takes one more entry than the change itself.
	Settled bool
	// Followers describes the other members on a leader; nil elsewhere.
	Followers []FollowerStatus
	// Reads is the number of waiting reads.
	Reads int
	// Refused counts invalid messages of peers.
	Refused uint64
	// Full counts rounds of proposals that were dropped because of Tuning.MaxUncommitted.
	Full uint64
	// Late counts turns that were late by more than an election timeout.
	Late uint64
	// Log has the counters of the log on disk.
	Log wal.Stats
}

// FollowerStatus describes another member as its leader sees it.
type FollowerStatus struct {
	Node NodeID
	// Match is the last entry known to be on its disk.
	Match uint64
	// Active is set if a message came from it within the last election timeout.
	Active bool
	// State is raft's way of sending to it: by probing, by replicating, or by a snapshot.
	State string
}

// Status returns what the replica is now.
func (r *Replica) Status() Status {
	s := Status{
		Node: r.cfg.Node, Role: r.lead.role, Term: r.log.hard.GetTerm(), Leader: r.lead.leader, Leading: r.lead.leading,
		First: r.log.base + 1, Last: r.log.last(), Commit: r.log.hard.GetCommit(), Applied: r.applied.index,
		Members: r.applied.members.members(), Joint: r.applied.members.joint(), Settled: r.lead.leading && r.changes.settled,
		Voters: nodeIDs(r.applied.members.conf.GetVoters()), Outgoing: nodeIDs(r.applied.members.conf.GetVotersOutgoing()),
		Reads: r.reads.count(), Refused: r.refused, Full: r.full, Late: r.lateTurns, Log: r.log.disk.Stats(),
	}
	if len(r.snapshots.files) > 0 {
		s.Snapshot = r.snapshots.files[0].index
	}
	if r.lead.role == Leader {
		r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			if id != uint64(r.cfg.Node) {
				s.Followers = append(s.Followers, FollowerStatus{NodeID(id), p.Match, p.RecentActive, p.State.String()})
			}
		})
		slices.SortFunc(s.Followers, func(a, b FollowerStatus) int { return cmp.Compare(a.Node, b.Node) })
	}
	return s
}

func nodeIDs(list []uint64) []NodeID {
	var out []NodeID
	for _, id := range list {
		out = append(out, NodeID(id))
	}
	return out
}

// raftLogger logs the messages of the raft library one level lower, because they are for debugging.
type raftLogger struct{ log zerolog.Logger }

func (l raftLogger) Debug(v ...any) { l.log.Trace().Str("text", fmt.Sprint(v...)).Msg("raft") }

func (l raftLogger) Debugf(format string, v ...any) { l.printf(zerolog.TraceLevel, format, v) }

func (l raftLogger) Info(v ...any) { l.log.Debug().Str("text", fmt.Sprint(v...)).Msg("raft") }

func (l raftLogger) Infof(format string, v ...any) { l.printf(zerolog.DebugLevel, format, v) }

func (l raftLogger) Warning(v ...any) { l.log.Info().Str("text", fmt.Sprint(v...)).Msg("raft") }

func (l raftLogger) Warningf(format string, v ...any) { l.printf(zerolog.InfoLevel, format, v) }

func (l raftLogger) Error(v ...any) { l.log.Error().Str("text", fmt.Sprint(v...)).Msg("raft") }

func (l raftLogger) Errorf(format string, v ...any) { l.printf(zerolog.ErrorLevel, format, v) }

// The library calls these when its own invariants are broken. Continuing would risk the data.
func (l raftLogger) Fatal(v ...any) { panic(fmt.Sprint(v...)) }

func (l raftLogger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }

func (l raftLogger) Panic(v ...any) { panic(fmt.Sprint(v...)) }

func (l raftLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }

func (l raftLogger) printf(level zerolog.Level, format string, v []any) {
	if e := l.log.WithLevel(level); e.Enabled() && l.log.GetLevel() <= level {
		e.Str("text", fmt.Sprintf(format, v...)).Msg("raft")
	}
}
