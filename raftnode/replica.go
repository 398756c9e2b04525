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
	// Initial lists the members that bootstrap the group; see GroupConfig.
	Initial []Member
	// First is the group's initial state. If First is nil, the group starts with an empty state machine.
	First *FirstState
	// HadData is set if Dir has had data before. If that data is missing, the replica fails to start.
	HadData bool
	// Machine applies the entries. It must be new: the replica restores its state.
	Machine Machine
	// Outbox sends the replica's messages.
	Outbox Outbox
	// MembersChanged, if not nil, is called at startup and after every membership change, with the current members and the
	// sorted IDs of all removed members.
	MembersChanged func(members []Member, removed []NodeID)
	// RoundTrip, if not nil, returns the round-trip time to a member without queueing delays, or 0 if it is unknown.
	RoundTrip func(NodeID) time.Duration
	// ElectionDelay delays the first election of a single voter; see GroupConfig.
	ElectionDelay time.Duration
	// Tuning holds size limits and timeouts.
	Tuning Tuning
	// Rand provides the replica's own random numbers. Election timeouts inside raft come from crypto/rand.Reader.
	Rand *rand.Rand
	// Background runs a slow file operation asynchronously, and must trigger a turn afterwards. These operations never touch log
	// files that contain entries. If Background is nil, the operations run synchronously.
	Background func(work func())
	// Writer runs log writes asynchronously. If Writer is nil, the writes run synchronously.
	Writer Writer
	// Logger receives the replica's log messages. Writing to it must not block.
	Logger zerolog.Logger

	// openedLog is the log, if it is already open. The replica closes it, even if NewReplica fails.
	openedLog openedLog
}

// Replica is one member's copy of a group: raft, its log and snapshots on disk, and the machine. It is a step function:
// Turn gets the time and everything that happened, and does all that follows. It has no goroutine, clock or randomness
// of its own, so the same inputs give the same outputs. It is not safe for concurrent use.
//
// Each part owns its fields. A part that needs another one has a pointer to it.
type Replica struct {
	cfg      ReplicaConfig
	node     *raft.RawNode
	fatalErr error // the first failure, or ErrStopped after Close; final

	log              raftLog
	applied          appliedState
	leadership       leadership
	changes          memberChanges
	snapshots        snapshotStore
	snapshotSends    snapshotSends
	incomingSnapshot *ReceivedSnapshot // the received snapshot that is being passed to Raft
	reads            readQueue
	reserve          reserveGuard

	// Messages.
	lastHeartbeat   uint64            // the highest heartbeat sequence number sent in this term
	deferredReads   []*raftpb.Message // peers' ReadIndex requests, held until this new leader has applied an entry of its term
	invalidMessages uint64            // counts the rejected messages from peers
	delayedCommits  delayedCommits

	// Proposals.
	lastBatch      proposalBatch // the proposals that this leader made most recently
	nextProposeAt  time.Duration // when the state machine wants Propose to be called again, or 0
	droppedBatches uint64        // counts the proposal batches dropped because of Tuning.MaxUncommitted

	// Time.
	started          bool
	justBootstrapped bool // the group was bootstrapped during this start of the replica
	lastTick         time.Duration
	nextTurn         time.Duration // when the current turn was scheduled to run
	appliedBytes     int64         // bytes applied in this turn
	lateTurns        uint64
}

// Fixed settings of the Raft library and of a turn.
const (
	heartbeatTicks   = 2         // at least two heartbeats fit into the shortest election timeout
	maxAppendBytes   = 256 << 10 // limits the entries in one message, so that a lost message is cheap to resend
	maxInflight      = 256
	maxInflightBytes = 16 << 20
	// maxApplyBytes limits the entries applied for one Ready. A turn applies up to about twice as much, some ten thousand small
	// requests. A longer turn would delay heartbeats.
	maxApplyBytes = 512 << 10

	// maxTicksPerTurn limits how many missed Raft ticks one turn makes up for. After a process pause, a node must first handle
	// its leader's messages, instead of starting an election because of its own pause.
	maxTicksPerTurn = 2
	// maxReadiesPerTurn limits how many Readies a turn handles.
	maxReadiesPerTurn = 16
	// largeBatchBytes is the size at which a proposal batch makes later proposals wait for its commit. A smaller batch has few
	// requests, so waiting would gain nothing.
	largeBatchBytes = 512
	// maxUncommittedEntries and maxUncommittedBytes are the proposal window: they limit what is proposed but not committed. At a
	// limit, further commands stay in the cell's queue, where they can still be rejected. The window and one more batch must fit
	// well into the reserve of a log; see reserve.go.
	maxUncommittedEntries = 64
	maxUncommittedBytes   = 2 << 20
	// maxDeferredReads limits the peers' ReadIndex requests that a new leader holds back.
	maxDeferredReads = 1024
)

// NewReplica starts a replica from its directory: it restores the newest snapshot into the state machine and reads the log. With
// an empty directory, it bootstraps the group with the initial members or, if there are none, waits for a snapshot from a
// leader. Crashes and failures during an earlier start do no harm. Corruption that a crash cannot explain causes an error that
// names the file and offset.
func NewReplica(cfg ReplicaConfig) (*Replica, error) {
	cfg.Tuning = cfg.Tuning.withDefaults()
	if err := cfg.Tuning.validate(); err != nil {
		return nil, err
	}
	if cfg.Cluster == 0 || cfg.Group == 0 || cfg.Node == 0 || cfg.Node >= maxNodeID {
		return nil, fmt.Errorf(
			"raftnode: invalid identity (cluster %x, group %v, node %v): none may be 0, and the node id must be at most %v",
			cfg.Cluster, cfg.Group, cfg.Node, maxNodeID-1)
	}
	if cfg.Background == nil {
		cfg.Background = func(work func()) { work() }
	}
	if cfg.Writer == nil {
		cfg.Writer = inlineWriter{}
	}
	r := &Replica{cfg: cfg}
	r.applied.machine = cfg.Machine
	r.reads = readQueue{
		retryInterval: cfg.Tuning.ReadRetry, timeout: cfg.Tuning.ReadTimeout, limit: cfg.Tuning.MaxReads,
		nonce: cfg.Rand.Uint64(),
	}
	r.snapshots = snapshotStore{cfg: &r.cfg, log: &r.log, applied: &r.applied, snapshotSends: &r.snapshotSends}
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
	r.snapshotSends = snapshotSends{cfg: &r.cfg, node: node, applied: &r.applied, holds: map[NodeID]compactionHold{}}
	r.leadership = leadership{
		cfg:     &r.cfg,
		node:    node,
		log:     &r.log,
		applied: &r.applied,
		disk:    slowDiskDetector{ackedAt: map[NodeID]time.Duration{}},
	}
	r.changes = memberChanges{
		cfg:           &r.cfg,
		node:          node,
		log:           &r.log,
		applied:       &r.applied,
		leadership:    &r.leadership,
		lastResponses: responseTimes{},
	}
	r.reserve = reserveGuard{self: cfg.Node, node: node, log: &r.log, applied: &r.applied, fullFollowers: map[NodeID]struct{}{}}
	r.leadership.role = r.leadership.passiveRole()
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
	if r.fatalErr != nil {
		return nil
	}
	return errors.Join(r.log.disk.finish(), r.stopWithError(ErrStopped))
}

// stopWithError stops the replica permanently, and fails all pending requests with err.
func (r *Replica) stopWithError(err error) error {
	r.fatalErr = err
	r.snapshots.abort()
	if r.leadership.leading || r.leadership.leader != 0 {
		r.leadership.leading, r.leadership.leader, r.leadership.role = false, 0, r.leadership.passiveRole()
		r.cfg.Machine.StepDown(0)
	}
	unknown := fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	r.reads.fail(err)
	if r.leadership.transfer != nil {
		r.leadership.transfer.done(unknown)
	}
	if r.changes.pending != nil {
		r.changes.pending.done(unknown)
	}
	r.leadership.transfer, r.changes.pending = nil, nil
	return r.log.disk.Close()
}

// Members returns the current members, including learners, and whether a change of them has been proposed and is not
// complete.
func (r *Replica) Members() (members []NodeID, changing bool) {
	for _, m := range r.applied.members.nodes {
		members = append(members, m.ID)
	}
	return members, r.changes.pending != nil || r.applied.members.isJoint() || r.log.hasConfChangeAfter(r.applied.index)
}

// Status describes a replica at one moment.
type Status struct {
	Node   NodeID
	Role   Role
	Term   uint64
	Leader NodeID // 0: unknown
	// NotStartedReason explains why a node without data cannot bootstrap or join yet. It is empty once the replica has started.
	NotStartedReason string
	// NoLeaderReason explains why this member has no leader, with advice for the operator. It is empty if there is a leader or the
	// cause is unknown.
	NoLeaderReason string
	// Leading is set when the machine leads: the role is Leader, and all entries of former leaders are applied.
	Leading bool
	// First and Last are the indexes of the first and last entry in memory. Commit and Applied are the commit index and the
	// applied index.
	First, Last, Commit, Applied uint64
	// Synced is the index up to which the log is on this replica's disk. It may be lower than Applied.
	Synced uint64
	// Snapshot is the index of the newest snapshot on disk.
	Snapshot uint64
	// Members are the members at the applied index. Joint is set while the group is in a joint configuration.
	Members []Member
	Joint   bool
	// Voters are the voting members. While Joint is set, a quorum also requires a majority of Outgoing.
	Voters, Outgoing []NodeID
	// Settled is set on a leader when a majority of the members knows the current members, so that a removed node may be
	// switched off. This takes one more entry than the change itself.
	Settled bool
	// Followers describes the other members if this replica is the leader, and is nil otherwise.
	Followers []FollowerStatus
	// Reads is the number of waiting reads.
	Reads int
	// Rejected counts invalid messages of peers.
	Rejected uint64
	// Full counts the proposal batches that were dropped because of Tuning.MaxUncommitted.
	Full uint64
	// Late counts turns that were late by more than an election timeout.
	Late uint64
	// SlowDiskAt is when this replica last gave up leadership because its disk was slow, on the host's clock, or 0.
	SlowDiskAt time.Duration
	// Log has the counters of the log on disk.
	Log wal.Stats
}

// FollowerStatus describes another member as its leader sees it.
type FollowerStatus struct {
	Node NodeID
	// Match is the index of the last entry known to be on the follower's disk.
	Match uint64
	// Active is set if the follower sent a message within the last election timeout.
	Active bool
	// State is the follower's replication state in Raft: probe, replicate or snapshot.
	State string
}

// Status returns the current status of the replica.
func (r *Replica) Status() Status {
	s := Status{
		Node:     r.cfg.Node,
		Role:     r.leadership.role,
		Term:     r.log.hardState.GetTerm(),
		Leader:   r.leadership.leader,
		Leading:  r.leadership.leading,
		First:    r.log.baseIndex + 1,
		Last:     r.log.lastIndex(),
		Commit:   r.log.hardState.GetCommit(),
		Applied:  r.applied.index,
		Synced:   r.log.syncedIndex(),
		Members:  r.applied.members.members(),
		Joint:    r.applied.members.isJoint(),
		Settled:  r.leadership.leading && r.changes.configPropagated,
		Voters:   nodeIDs(r.applied.members.conf.GetVoters()),
		Outgoing: nodeIDs(r.applied.members.conf.GetVotersOutgoing()),
		Reads:    r.reads.count(),
		Rejected: r.invalidMessages,
		Full:     r.droppedBatches,
		Late:     r.lateTurns,
		Log:      r.log.disk.Stats(),
	}
	s.SlowDiskAt = r.leadership.disk.lastTransferAt
	if len(r.snapshots.files) > 0 {
		s.Snapshot = r.snapshots.files[0].index
	}
	if r.leadership.role == Leader {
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
