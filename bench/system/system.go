package system

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/process"
)

var (
	// ErrNotOffered reports that the system or the recipe lacks a feature.
	ErrNotOffered = errors.New("not offered")
	// ErrHeld reports that a recipe without a queue found the lock held.
	ErrHeld = errors.New("the lock is held")
)

// MissingError reports that a system's server is not installed on this machine.
type MissingError struct {
	What string
	How  string // a command that installs the missing software
}

// Error names the missing software.
func (e *MissingError) Error() string {
	return fmt.Sprintf("%s is missing; to have it: %s", e.What, e.How)
}

// System is a coordination service.
type System interface {
	// Name returns the system's name in the flag -systems.
	Name() string
	// Prepare builds the server binary into the directory cache, or finds an installed binary. Prepare returns a
	// [*MissingError] if the server is not available on this machine.
	Prepare(ctx context.Context, cache string) error
	// Settings returns lines that give the version and the settings that differ from the defaults. The result is valid
	// after Prepare.
	Settings() []string
	// Recipes returns the ways to use the system, with the default recipe first.
	Recipes() []Recipe
	// ShortestTTL returns the minimum session TTL under the default settings, or 0 if the system has no sessions.
	ShortestTTL() time.Duration
	// Start starts servers with their data under the existing directory dir, and returns when the servers are ready.
	Start(ctx context.Context, dir string) (Cluster, error)
	// Dial connects clients that follow a recipe. Each client has a session with the given TTL, or with the default TTL if
	// ttl is 0. The endpoints may belong to a cluster that another process started.
	Dial(ctx context.Context, endpoints []string, recipe int, clients int, ttl time.Duration) (*Fleet, error)
	// Idle opens sessions that only send keep-alives. Idle returns [ErrNotOffered] if the system has no sessions.
	Idle(ctx context.Context, endpoints []string, recipe int, sessions int, ttl time.Duration) (Sessions, error)
}

// DefaultNodes is the cluster size of a replicated system, unless a run chooses another size.
const DefaultNodes = 3

// ConnectionEach is the name of the Conch recipe with a connection for each client. Other systems' recipes that connect
// the same way are also compared with this recipe.
const ConnectionEach = "Conch, a connection each"

// Recipe is a way to use a system.
type Recipe struct {
	Name string // the heading of the table's column
	How  string // a one-line description
	// Queue is true if Lock waits for a held lock. Otherwise Lock returns [ErrHeld].
	Queue bool
	// Like names the Conch recipe with the same number of connections, unless that is the first recipe. The table also
	// shows the ratio to the named recipe.
	Like string
	// Many is true if a hundred thousand clients can share a few connections.
	Many bool
	// API is true if the clients implement [APIClient], and perhaps [Watcher] and [Leaser].
	API bool
	// Reconnects is true if every client has its own connection, implements [SessionOwner], and is counted by Fleet.Connections.
	Reconnects bool
	// OnlyWorkload limits the recipe to the named workload. If OnlyWorkload is empty, the recipe runs all workloads.
	OnlyWorkload string
}

// Runs reports whether the recipe takes part in a workload.
func (r Recipe) Runs(workload string) bool {
	return r.OnlyWorkload == "" || r.OnlyWorkload == workload
}

// Cluster is a set of running servers.
type Cluster interface {
	// Servers returns the processes, in the order of the endpoints.
	Servers() []*process.Process
	Endpoints() []string
	// Leader returns the index of the leader, or [ErrNotOffered] if the system has no leader.
	Leader(ctx context.Context) (int, error)
	// Restart starts a killed server again, and returns when the server is ready.
	Restart(ctx context.Context, server int) error
	// Close kills the servers, and keeps their data.
	Close()
}

// LeaderFirst returns the cluster's endpoints, rotated so that the leader comes first. A client that tries its endpoints in order
// then starts where a long-running client would be, and does not move during a measurement.
func LeaderFirst(ctx context.Context, cluster Cluster) ([]string, error) {
	endpoints := cluster.Endpoints()
	if len(endpoints) == 1 {
		return endpoints, nil
	}
	leader, err := cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Concat(endpoints[leader:], endpoints[:leader]), nil
}

// Snapshotter is a cluster that can report whether a server is currently writing a snapshot.
type Snapshotter interface {
	Snapshotting(server int) (bool, error)
}

// LateCacher is a cluster that caches no locks while it is new.
type LateCacher interface {
	// CachesFrom returns when the cluster begins to cache locks.
	CachesFrom() time.Time
}

// FileBacked is a cluster whose servers read from a database file, and therefore need the page cache in addition to their own memory.
type FileBacked interface {
	// NonResidentBytes returns the size of all servers' database files, without the parts that count as resident memory.
	NonResidentBytes(ctx context.Context) (int64, error)
}

// Compacter is a cluster that keeps its whole history by default.
type Compacter interface {
	// KeepRevisions drops the history before the newest revisions.
	KeepRevisions(ctx context.Context, revisions int64) error
}

// Operated is a cluster that offers administrative operations on its whole state.
type Operated interface {
	// Term returns the Raft term, which increases with each leader election.
	Term(ctx context.Context) (uint64, error)
	// Held counts the locks that are held.
	Held(ctx context.Context) (int, error)
	// Hash has all servers compare their states, with the system's own command.
	Hash(ctx context.Context) error
	// List lists all locks, with the system's own command.
	List(ctx context.Context) error
	// Compact drops the history, with the system's own command.
	Compact(ctx context.Context) error
	// Show streams the list of locks from the leader, as a tab of the system's web UI does, until ctx ends.
	Show(ctx context.Context) error
}

// Fleet is a group of clients that were connected together.
type Fleet struct {
	Clients []Client
	Close   func() // closes the sessions and connections; call at most once
	// Connections returns how many TCP connections the clients have made so far. The field is nil if the system does not
	// count connections.
	Connections func() int
}

// Client is one user of a system. A client runs one operation at a time.
type Client interface {
	// Lock acquires a lock, and returns the function that releases the lock. If the lock is held, Lock waits, or returns
	// [ErrHeld] if the recipe has no queue.
	Lock(ctx context.Context, name string) (unlock func(context.Context) error, err error)
}

// SessionOwner is a client that knows the state of its session.
type SessionOwner interface {
	// SessionLost reports whether the session has ended.
	SessionLost() bool
}

// Sharer is a client that can acquire shared locks.
type Sharer interface {
	// Share acquires a lock in shared mode, and returns the function that releases the lock.
	Share(ctx context.Context, name string) (unlock func(context.Context) error, err error)
}

// Keeper is a client that can cache a lock between uses.
type Keeper interface {
	// Keep is like Lock, but caches the lock because the client will probably need the lock again.
	Keep(ctx context.Context, name string) (unlock func(context.Context) error, err error)
}

// Hurrier is a client that can release locks asynchronously.
type Hurrier interface {
	// Hurry is like Lock, but unlock returns before the release is acknowledged.
	Hurry(ctx context.Context, name string) (unlock func(context.Context) error, err error)
}

// SessionLocker is a client that can give each lock a session of its own, as most clients of a lock service do.
type SessionLocker interface {
	// LockInNewSession acquires a free lock in a new session, which nobody renews. A system without lock delays ignores lockDelay.
	LockInNewSession(ctx context.Context, name string, ttl, lockDelay time.Duration) error
}

// KV is a client that reads and writes keys.
type KV interface {
	// Get reads a key linearizably, or with the strongest consistency that the system offers.
	Get(ctx context.Context, key string) ([]byte, error)
	// Put writes a key.
	Put(ctx context.Context, key string, value []byte) error
}

// Elector is a client that takes part in elections.
type Elector interface {
	// Campaign waits until the client is the leader with the given value, and returns the function that resigns.
	Campaign(ctx context.Context, election, value string) (resign func(context.Context) error, err error)
	// Observe calls seen with the value of each leader until ctx ends.
	Observe(ctx context.Context, election string, seen func(value string)) error
}

// Sessions is a group of idle sessions.
type Sessions interface {
	// Lost counts the sessions that have ended.
	Lost(ctx context.Context) (int, error)
	// Close abandons the sessions. The servers may notice only later.
	Close()
}
