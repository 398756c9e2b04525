package peers

import (
	"crypto/sha256"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/denials"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// Config configures Peers. All fields are required, except Exposed, Settings, FrontendCells, Replicas, ProvenReplicas,
// CellSizes, Connections, Damage and Site.
type Config struct {
	Cell     *cell.Cell
	CellName string

	Self          raftnode.AdvertisedAddress // this node's ID, name, peer address and start count
	Endpoint      string                     // the address of this node's client port
	Exposed       string                     // the client address, if other machines can reach it and that deserves a warning
	ClusterKey    string                     // the key for cluster URLs; empty without a cluster secret
	Version       string                     // the version of this binary
	Settings      store.Settings             // the cell's initial settings
	FrontendCells string                     // the enabled frontends; see [api.NodeStatus]
	// Replicas describes this node's replicas of all cells, for [Peers.Survey]. It is set only for the default cell.
	Replicas func() []*api.CellReplica
	// ProvenReplicas is like Replicas, for [Peers.SurveyProofs]. It adds each replica's last write proof, and starts the next.
	ProvenReplicas func() []*api.CellReplica
	// CellSizes returns the data size of each cell on this node, in bytes. If CellSizes is nil, this cell is the only cell.
	CellSizes func() map[string]uint64
	// Connections returns the number of the node's client connections.
	Connections func() int
	// Damage returns what the node of a member has found wrong with its own files. It is optional.
	Damage func(raftnode.NodeID) []*api.NodeDamage
	// Denials returns this node's lasting denials. It is optional.
	Denials func() []denials.Denial
	// Connected reports whether the connection to another node is ready. It is optional.
	Connected func(raftnode.NodeID) bool
	// Site describes where the node runs. If Site is nil, the node has no zone.
	Site site

	Now  func() time.Duration // returns the time since this replica started
	Wall func() int64         // returns the node's wall clock, in Unix milliseconds

	Node       Node
	Background Background
	Log        Log
}

// Group is the cell's Raft group on this node.
type Group interface {
	Status() raftnode.Status
	Send(to raftnode.NodeID, payload []byte) bool
	ReadIndex(done func(error)) error
}

// Node is the server process in which Peers runs.
type Node interface {
	// Facts returns the local information that the node includes in its status reports.
	Facts() Facts
	// Memory returns the process's memory use in bytes, the part of it that holds responses which clients have not read, and the
	// memory limit, or 0 if there is no limit.
	Memory() (needed, unread, limit uint64)
	// Losses returns how often the connection to another node was lost.
	Losses(raftnode.NodeID) uint64
	// AddressOf returns a member's current peer address.
	AddressOf(raftnode.Member) string
	// CheckAddress returns an error for a peer address that other nodes cannot dial.
	CheckAddress(string) error

	// Became is called with the node's new health state, and Hint when the leader or the leader's address changes.
	Became(State)
	Hint(*api.LeaderHint)
	// Changed is called when a node has joined or left the cluster at its own request.
	Changed(q *api.ChangeMemberRequest, reason string)
}

// Facts is the local information that a node includes in its status reports.
type Facts struct {
	// Others holds the addresses that the other nodes have advertised.
	Others     []raftnode.AdvertisedAddress
	AwaitsVote bool   // the node is a learner that is promoted once it has caught up
	Expires    int64  // the earliest expiry of the node's certificates, in Unix milliseconds; 0 without TLS
	Renewal    int64  // from when the certificates cause a warning, in Unix milliseconds; 0 without TLS
	Disk, Free uint64 // the total and free bytes of the file system that holds the data directory
	// PlainText describes the plain connections that the node allows beside TLS; nil if it allows none.
	PlainText *api.PlainText
}

// Background runs blocking work in the background. Its methods return immediately, and their callbacks run later on the goroutine of
// Peers.
type Background interface {
	// NotePlaces stores the addresses of other nodes on disk.
	NotePlaces([]raftnode.AdvertisedAddress)
	// Collect runs the garbage collector, and then calls then.
	Collect(then func())
	// Hash hashes the chunks that next returns, one chunk per turn, and passes the sum to took. It aborts if next returns ok ==
	// false.
	Hash(next func(buf []byte) (piece []byte, last, ok bool), took func([sha256.Size]byte))
	// StopDiverged stops the node because its state differed from the majority's at the given log index.
	StopDiverged(index uint64)
	// HandOver transfers leadership from this node to another node, and calls failed if the transfer fails.
	HandOver(to raftnode.NodeID, failed func(error))
	// Change executes a membership change on the leader, one change at a time. done receives the affected member.
	Change(q *api.ChangeMemberRequest, done func(raftnode.Member, error))
	// Promote makes a learner a voter, if the learner has caught up and no other change is in progress.
	Promote(raftnode.Member)
}

// Log is a structured logger. Each method takes a constant message, followed by alternating field names and values.
type Log interface {
	Info(message string, fields ...any)
	Warn(message string, fields ...any)
	Error(message string, fields ...any)
}

// Peers exchanges status reports, state hashes and administrative requests with the other nodes of one cell.
type Peers struct {
	*clusterView
	health     healthChecker
	memory     memoryMonitor
	disks      diskMonitor
	settings   settingsInitializer
	hashes     consistencyChecker
	transfers  leaderTransfers
	changes    memberChanger
	surveys    replicaStatusCollector
	leaderZone leaderZoneMonitor
	denied     denialExchange
}

// New returns the Peers of a node whose Raft group has not started yet; see [Peers.Join].
func New(cfg Config) *Peers {
	if cfg.Site == nil {
		cfg.Site = noSite{}
	}
	ns := &clusterView{
		cfg:     cfg,
		cell:    cfg.Cell,
		self:    cfg.Self.Node,
		log:     cfg.Log,
		reports: map[raftnode.NodeID]statusReport{},
		labels:  map[raftnode.NodeID]receivedLabel{},
		state:   Starting,
	}
	p := &Peers{
		clusterView: ns,
		denied:      denialExchange{clusterView: ns, byNode: map[raftnode.NodeID]denialReport{}},
		health:      healthChecker{clusterView: ns},
		memory:      memoryMonitor{clusterView: ns},
		settings:    settingsInitializer{clusterView: ns},
		hashes: consistencyChecker{
			clusterView: ns,
			peerHashes:  map[uint64]map[raftnode.NodeID]stateHash{},
			divergedAt:  map[raftnode.NodeID]uint64{},
		},
		transfers: leaderTransfers{clusterView: ns},
		changes:   memberChanger{clusterView: ns, pending: map[uint64]*pendingChange{}, running: map[changeRequestID]bool{}},
	}
	p.surveys = replicaStatusCollector{
		clusterView: ns,
		lastNumber:  uint64(cfg.Self.Start) << 32,
		responses:   map[uint64]map[raftnode.NodeID][]*api.CellReplica{},
	}
	p.disks = diskMonitor{clusterView: ns, transfers: &p.transfers}
	p.leaderZone = leaderZoneMonitor{clusterView: ns, transfers: &p.transfers}
	return p
}

// Join attaches the running Raft group. Until then, the node only applies its own log, and ignores messages from peers.
func (p *Peers) Join(g Group) { p.group = g }

// The kinds of messages between nodes. The kind is a message's first byte. Package damage uses 0xc0.
const (
	messageReport          byte = iota + 0x80 // the sender's status report
	messageHash                               // a state hash that the sender computed
	messageResendHash                         // requests a state hash again
	messageTransfer                           // requests a leadership transfer from the leader
	messageTransferFailed                     // reports that a leadership transfer failed
	messageChangeRequest                      // requests a membership change from the leader
	messageChangeResponse                     // the result of a membership change
	messageSurveyRequest                      // requests the status of the receiver's replicas of all cells
	messageSurveyResponse                     // the status of the sender's replicas of all cells
	messageRelay                              // the reports of all learners, from the leader
	messageZoneLabel                          // the sender's zone and silent voters; it precedes each status report
	messageMemoryConsumers                    // what takes the sender's memory; it follows each status report during a shortage
	messageDenials                            // the sender's lasting denials
)

// IsPeerMessage reports whether a message from another node is for [Peers.Receive] instead of package cell.
func IsPeerMessage(payload []byte) bool { return len(payload) > 0 && payload[0] >= messageReport }

// Receive handles a message from another node.
func (p *Peers) Receive(from raftnode.NodeID, payload []byte) {
	if p.group == nil {
		return // the sender will retry
	}
	switch r := record.NewReader(payload[1:]); payload[0] {
	case messageReport:
		p.clusterView.handleReport(from, r)
	case messageZoneLabel:
		p.clusterView.handleLabelMessage(from, r)
	case messageMemoryConsumers:
		p.clusterView.handleConsumers(from, r)
	case messageDenials:
		p.denied.handleMessage(from, r)
	case messageRelay:
		p.clusterView.handleRelayedReports(r)
	case messageHash:
		p.hashes.handlePeerHash(from, r)
	case messageResendHash:
		p.hashes.resendHash(from, r)
	case messageTransfer:
		p.transfers.handleRequest(from, r)
	case messageTransferFailed:
		p.transfers.handleFailure(r)
	case messageChangeRequest:
		p.changes.handleRequest(from, r)
	case messageChangeResponse:
		p.changes.handleResponse(r)
	case messageSurveyRequest:
		p.surveys.handleRequest(from, r)
	case messageSurveyResponse:
		p.surveys.handleResponse(from, r)
	}
}

// LeaderChanged must be called when the leader changes. It updates the leader hint, and sends a status report.
func (p *Peers) LeaderChanged() {
	if p.group != nil {
		p.recordLeaderChange()
		p.publishLeaderHint()
		p.broadcastReport(p.now())
	}
}

// Tick runs the periodic checks and sends due status reports. It must be called every 100 ms.
func (p *Peers) Tick() {
	now := p.now()
	p.hashes.startCheckIfDue(now)
	p.settings.tick(now)
	p.memory.tick(now)
	p.health.tick(now)
	p.disks.tick(now)
	p.denied.tick(now)
	p.leaders.observe(p.group.Status(), now)
	p.leaderZone.tick(now)
	p.clusterView.reportIfDue(now)
	p.changes.promoteLearners(now)
}
