package raftnode

import (
	"fmt"
	"io"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/raftnode/disk"
)

// GroupConfig describes one group of a host.
type GroupConfig struct {
	// ID identifies the group. It is the same on every node, and never 0.
	ID GroupID
	// Cell is the name of the cell that the group replicates, and of the group's directory: 1 to 63 lower-case letters, digits
	// and hyphens.
	Cell string
	// Initial lists the members that bootstrap the group, including this node, and must be the same on every node. The group
	// starts when all of these members have responded; see bootstrap.go. Initial is ignored if the group has data. If Initial is
	// empty, this node was added to a running group and waits for the leader.
	Initial []Member
	// BootstrapWithout lists initial members that are lost. Bootstrap does not wait for their responses, but they remain members.
	BootstrapWithout []NodeID
	// Listed holds the nodes named in the configuration, even if this node has joined an existing group.
	Listed []Member
	// Advertised is this node's peer address, for the advice to an operator. The default is the node's address in Initial.
	Advertised string
	// Incarnation is the incarnation number of the replica in [Incarnations]. It is nonzero for a managed group, which is a group whose
	// placement another group decides. The members of a managed group have replica IDs (see [ReplicaID]). A managed group starts
	// with Initial without probing, and its failure does not stop the node.
	Incarnation uint16
	// First is the initial state of a managed group. If First is nil, the group starts with an empty state machine.
	First *FirstState
	// Machine is the state machine that the group replicates.
	Machine Machine
	// FilterSnapshot, if not nil, wraps the content of each snapshot from a leader before it is written to the disk. An error of
	// the returned reader rejects the snapshot.
	FilterSnapshot func(content io.Reader) io.Reader
	// ElectionDelay is how long the only voter of a group waits after its start before it elects itself. The group has no leader
	// meanwhile, so it commits nothing and adds no member. A group with several voters ignores the delay.
	ElectionDelay time.Duration
	// Tuning holds size limits and timeouts. The zero value selects the defaults.
	Tuning Tuning
}

// HostConfig configures a [Host].
type HostConfig struct {
	// Identity identifies this node. A data directory that belongs to another node is rejected.
	Identity Identity
	// Dir is the data directory.
	Dir string
	// FS is the file system that contains Dir. The default is the operating system's file system.
	FS disk.FS
	// Level is the highest feature level that this binary supports. A data directory that requires a higher level is rejected;
	// see [Host.RaiseFloor].
	Level int
	// Contacts are the other nodes named in the configuration. Their addresses override the addresses in the log, so that a node
	// can move. A joining node needs the addresses of all members to respond to its leader.
	Contacts []Member
	// Joins makes a node without data request to be added if the configured nodes already form a cluster.
	Joins bool
	// OnJoinRequest, if not nil, is called repeatedly while another node requests to be added. It must not block.
	OnJoinRequest func(group GroupID, name, address string)
	// Transport creates the transport that connects to the other nodes.
	Transport NewTransport
	// Now reads a monotonic clock with an arbitrary origin. The default is the system clock.
	Now func() time.Duration
	// Seed makes the host's random delays repeatable. Zero selects a random seed.
	Seed uint64
	// Logger receives the host's log messages. Writing to it must never block.
	Logger zerolog.Logger
}

// Tuning holds the size limits and timeouts of a replica. The zero value of a field selects its default.
type Tuning struct {
	// Tick is the unit in which raft counts time. Default 50 ms. The leader sends a heartbeat every second tick.
	Tick time.Duration
	// ElectionTicks is the election timeout. A follower starts an election when its leader was silent for a random time
	// between this many ticks and twice as many. A leader steps down when a majority was silent for this many ticks.
	// Default 12 (600 ms to 1.2 s), at least 4.
	ElectionTicks int
	// CampaignJitter is the maximum random delay before a follower whose connection to the leader broke starts an
	// election. It prevents two followers from splitting the vote. Default 100 ms.
	CampaignJitter time.Duration

	// GatherTime is how long new proposals may wait for a large batch to commit, so that they are proposed together as the next
	// batch. Default 1 ms.
	GatherTime time.Duration
	// CommitDelay is how long the leader may delay a commit notification to a follower that has no waiting clients. The next
	// append carries the commit index earlier. Default 1 ms.
	CommitDelay time.Duration
	// MaxProposal is the maximum size of a payload in bytes. Default 1 MiB, at most 4 MiB.
	MaxProposal int
	// MaxUncommitted limits the total bytes of a leader's uncommitted proposals. Further proposals are dropped, and the state
	// machine proposes them again. Default 64 MiB. A leader also stops asking for proposals while 2 MiB are uncommitted.
	MaxUncommitted int64

	// SnapshotBytes is the maximum size of the entries applied between two snapshots while the disk is low on space. Otherwise
	// the interval is half the size of the state; see log_budget.go. Default 48 MiB, with which the log stays within 256 MiB on disk.
	SnapshotBytes int64
	// SnapshotEntries is the maximum number of entries applied between two snapshots. Default 1,000,000.
	SnapshotEntries uint64
	// SnapshotSlices is how many snapshot chunks of about 64 KiB are written in one turn, while requests wait. Default 1.
	// A snapshot that pins much memory writes up to SnapshotSync bytes instead.
	SnapshotSlices int
	// SnapshotPause is the delay between two chunks of a snapshot. Without a delay, a large snapshot uses a CPU core for
	// seconds. The delay shrinks while many entries arrive, down to zero when the next snapshot is due. Default 5 ms; a negative
	// value disables the delay.
	SnapshotPause time.Duration
	// SnapshotSync is how many bytes of a snapshot are written between two syncs. One large sync at the end would delay
	// the log on the same disk. Default 1 MiB.
	SnapshotSync int64
	// TrailingEntries is how many entries before the newest snapshot stay in memory at most, for followers that lag a little.
	// Default 10,000.
	TrailingEntries uint64
	// SnapshotHold is how long the leader delays log compaction after sending a snapshot, while the follower restores the
	// snapshot. Default 60 s.
	SnapshotHold time.Duration
	// SegmentBytes is the maximum size of a write-ahead log segment. The first segment has at most 8 MiB, and each further
	// segment doubles in size. Only a batch that does not fit makes a segment larger. Default 64 MiB.
	SegmentBytes int64

	// ReadRetry is how long to wait for the response to a ReadIndex request before repeating the request. Default 4 ticks.
	ReadRetry time.Duration
	// ReadTimeout is the timeout of a read. Default 5 s.
	ReadTimeout time.Duration
	// MaxReads is the maximum number of waiting reads. Default 65,536.
	MaxReads int

	// PromoteLag is how many entries a member may lag behind the leader and still be promoted or receive a leadership transfer.
	// Default 1,000.
	PromoteLag uint64
	// ChangeTimeout is the timeout of a membership change. Default 10 s.
	ChangeTimeout time.Duration
}

// withDefaults returns t with the defaults in place of zeros.
func (t Tuning) withDefaults() Tuning {
	defaultTo(&t.Tick, 50*time.Millisecond)
	defaultTo(&t.ElectionTicks, 12)
	defaultTo(&t.CampaignJitter, 100*time.Millisecond)
	defaultTo(&t.GatherTime, time.Millisecond)
	defaultTo(&t.CommitDelay, time.Millisecond)
	defaultTo(&t.MaxProposal, 1<<20)
	defaultTo(&t.MaxUncommitted, 64<<20)
	defaultTo(&t.SnapshotBytes, 48<<20)
	defaultTo(&t.SnapshotEntries, 1_000_000)
	defaultTo(&t.SnapshotSlices, 1)
	defaultTo(&t.SnapshotPause, 5*time.Millisecond)
	defaultTo(&t.SnapshotSync, 1<<20)
	defaultTo(&t.TrailingEntries, 10_000)
	defaultTo(&t.SnapshotHold, 60*time.Second)
	defaultTo(&t.SegmentBytes, 64<<20)
	defaultTo(&t.ReadRetry, 4*t.Tick)
	defaultTo(&t.ReadTimeout, 5*time.Second)
	defaultTo(&t.MaxReads, 1<<16)
	defaultTo(&t.PromoteLag, 1000)
	defaultTo(&t.ChangeTimeout, 10*time.Second)
	return t
}

// validate returns an error if a setting is out of range. The caller must fill in the defaults first.
func (t Tuning) validate() error {
	switch {
	case t.Tick < time.Millisecond || t.Tick > 10*time.Second:
		return fmt.Errorf("raftnode: tick is %v: it must be between 1ms and 10s", t.Tick)
	case t.ElectionTicks < 4 || t.ElectionTicks > 1000:
		return fmt.Errorf("raftnode: election ticks is %d: it must be between 4 and 1000", t.ElectionTicks)
	case t.CampaignJitter < 0 || t.CampaignJitter > time.Duration(t.ElectionTicks)*t.Tick:
		return fmt.Errorf("raftnode: the random delay before an election is %v: it must be between 0 and the election timeout (%v)",
			t.CampaignJitter, time.Duration(t.ElectionTicks)*t.Tick)
	case t.GatherTime < 0 || t.GatherTime > t.Tick || t.CommitDelay < 0 || t.CommitDelay > t.Tick:
		return fmt.Errorf(
			"raftnode: the time to batch proposals is %v and the commit delay is %v: both must be between 0 and one Raft tick (%v)",
			t.GatherTime, t.CommitDelay, t.Tick)
	case t.MaxProposal < 1 || t.MaxProposal > 4<<20:
		return fmt.Errorf("raftnode: proposal limit is %d bytes: it must be between 1 byte and 4 MiB", t.MaxProposal)
	case t.MaxUncommitted < 1:
		return fmt.Errorf("raftnode: limit of uncommitted bytes is %d: it must be at least 1", t.MaxUncommitted)
	case t.SnapshotBytes < 1 || t.SnapshotSlices < 1 || t.SnapshotHold < 0 || t.SegmentBytes < 1:
		return fmt.Errorf("raftnode: the snapshot and log settings must be positive, got SnapshotBytes %d, SnapshotSlices %d, SnapshotHold %v and SegmentBytes %d",
			t.SnapshotBytes, t.SnapshotSlices, t.SnapshotHold, t.SegmentBytes)
	case t.ReadRetry < t.Tick || t.ReadTimeout < t.ReadRetry:
		return fmt.Errorf("raftnode: read retry is %v and read timeout is %v: the retry must be at least one tick (%v), and the timeout at least the retry",
			t.ReadRetry, t.ReadTimeout, t.Tick)
	case t.MaxReads < 1:
		return fmt.Errorf("raftnode: limit of waiting reads is %d: it must be at least 1", t.MaxReads)
	case t.ChangeTimeout < t.Tick:
		return fmt.Errorf("raftnode: change timeout is %v: it must be at least one tick (%v)", t.ChangeTimeout, t.Tick)
	}
	return nil
}

// defaultTo sets *v to d when it is zero.
func defaultTo[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}
