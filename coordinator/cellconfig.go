package coordinator

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/internal/certs"
	"github.com/conch-lock/conch/coordinator/internal/healthcheck"
	"github.com/conch-lock/conch/coordinator/internal/membership"
	"github.com/conch-lock/conch/coordinator/internal/metrics"
	"github.com/conch-lock/conch/coordinator/internal/sysinfo"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

// DefaultCell is the name of the cell that every node serves. Its state includes the directory of all other cells.
const DefaultCell = machine.DefaultCell

// cellSettings holds the fields of [Config] that the server of a cell uses. See Config for their meaning.
type cellSettings struct {
	Name, Cluster, DataDir, Version           string
	AdvertiseClient, AdvertisePeer, Frontends string
	FS                                        disk.FS
	ClientTLS                                 func() *tls.Config
	ClusterKey                                string
	AdminBySocket                             bool
	IssuerKeySources                          map[string]func(context.Context) ([]byte, error)
	Limits                                    machine.Limits
	Settings                                  store.Settings
	Tuning                                    raftnode.Tuning
	CountersFromClock                         bool
	MaxLevel, MaxQueueBytes, maxRecheckBurst  int
	RequestTimeout, WatchStall, HandOver      time.Duration
	idleTimeout, timeSlice                    time.Duration
	maxBackupMemory                           int64

	initialNames   []string // the names in InitialCluster
	exposedAddress string   // see Config.exposedAddress
	exposure       Exposure // see Config.effectiveExposure
}

// cellConfig holds the settings and the node-wide resources that the server of a cell needs.
type cellConfig struct {
	cellSettings
	cellName  string
	self      raftnode.NodeID
	bootCount uint32
	log       zerolog.Logger
	host      cellHost
	hostNow   func() time.Duration // the clock of the host's Raft groups
	load      *admission.Load
	counters  *metrics.Requests
	// background runs f on a goroutine that is cancelled and awaited when the replica stops.
	background func(f func(ctx context.Context))
	// certExpiry returns when the node's first certificate expires, in Unix milliseconds.
	certExpiry func() int64
	// plainText describes the plain connections that the node allows beside TLS, or returns nil.
	plainText func() *api.PlainText
	// certRenewal returns from when the certificates cause a warning, in Unix milliseconds.
	certRenewal func() int64
	// connectionLosses returns how often the connection to another node was lost.
	connectionLosses func(raftnode.NodeID) uint64
	// connected reports whether the connection to another node is ready.
	connected func(raftnode.NodeID) bool
	disk      *sysinfo.DiskMonitor
	// connections returns the number of the node's client connections. It is nil in tests without a node.
	connections func() int
	// handshakesBackedUp reports whether clients connect faster than the node can serve them. It is nil in tests without a node.
	handshakesBackedUp func() bool
	// measureMemory returns the memory use and the memory limit of the process, in bytes.
	measureMemory func() (needed, limit uint64)
	shared        *sharedResources     // nil gives the cell its own resources
	certificates  *certs.ExpiryMonitor // nil if the cell has no client port
	// platform gives access to all cells of the node. It is nil in tests without a node.
	platform nodeCells
	// site is nil in tests without a node.
	site *nodeSite
	// damage is nil in tests without a node.
	damage *nodeDamage
	// health checks all cells of the cluster. It is nil in tests without a node.
	health *healthcheck.Monitor

	// clusterLevel returns the feature level of the default cell on this node. It is nil for the default cell itself.
	clusterLevel func() machine.Level

	// Only the default cell has the following functions. onDirectoryChange is called on the loop after the directory of cells
	// has changed, and replicaReports describes the replicas of all cells on this node.
	onDirectoryChange func()
	replicaReports    func() []*api.CellReplica
}

// cellHost is the part of [raftnode.Host] that the server of a cell uses.
type cellHost interface {
	membership.Host
	Floor() int
	RaiseFloor(level int) error
	StopDiverged(index uint64)
	PeerAddresses() []raftnode.AdvertisedAddress
	StoreAddresses(list []raftnode.AdvertisedAddress) error
	AwaitsVote() bool
}

// sharedResources holds the concurrency limits and helpers that all cells of a node share.
type sharedResources struct {
	decoder     *admission.Decoder
	hashSlots   authn.HashSlots
	backupSlots chan struct{} // one element for each backup in progress

	gc sysinfo.GarbageCollector
}

func newSharedResources() *sharedResources {
	return &sharedResources{
		decoder:     admission.NewDecoder(),
		hashSlots:   authn.NewHashSlots(),
		backupSlots: make(chan struct{}, maxConcurrentBackups),
	}
}

// nodeCells gives the server of one cell access to all cells of its node. [cellRegistry] implements it.
type nodeCells interface {
	service.Platform
	checkQuota(ctx context.Context, cell string, quota uint64, raises bool) *api.Response
	dataSizes() map[string]uint64
	provenReplicaReports() []*api.CellReplica
	overviewWithAddresses() *api.StatusResponse
}
