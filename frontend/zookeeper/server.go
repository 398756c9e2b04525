package zookeeper

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// clockSyncInterval is the minimum time between two reads of the cell's clock.
const clockSyncInterval = time.Second

var (
	errNoLeader     = errors.New("this node has no leader")
	errSessionMoved = errors.New("the session has a newer connection")
)

// server holds the state that all ZooKeeper connections on one node share.
type server struct {
	local        *coordinator.Local
	cell         string
	systemCaller coordinator.Caller // the identity for background work that has no client
	log          zerolog.Logger     // rate-limited, because clients can trigger these messages

	lifecycle     *frontend.Lifecycle
	leaderWatcher *frontend.LeaderWatcher
	minTimeout    time.Duration // the shortest session timeout that a client gets

	lastClockSample atomic.Pointer[clockSample]
	stats           requestStats
	notifier        watchNotifier
	watchUsage      watchUsage // total for all connections
	reservations    reservationTable

	mu             sync.Mutex
	conns          map[*conn]struct{}
	connsBySession map[uint64]*conn
}

// clockSample pairs a reading of the cell's clock with the local time at which it was taken.
type clockSample struct {
	unixMillis int64
	takenAt    time.Time
}

// Limits of session timeouts.
const (
	// DefaultMinSessionTimeout is ZooKeeper's default: two ticks of 2 s.
	DefaultMinSessionTimeout = 4 * time.Second
	// LowestMinSessionTimeout is the lowest value of [Config.MinSessionTimeout].
	LowestMinSessionTimeout = time.Second
	// MaxSessionTimeout is the longest timeout that a client gets.
	MaxSessionTimeout = time.Minute
)

// Config configures the frontend on one node.
type Config struct {
	// Cell is the cell that stores the znodes.
	Cell string
	// MinSessionTimeout is the timeout of a client that requests a shorter one. It is kept between
	// LowestMinSessionTimeout and MaxSessionTimeout. Zero means DefaultMinSessionTimeout.
	MinSessionTimeout time.Duration
}

// Frontend is [NewFrontend] with the default settings.
func Frontend(cell string) func(*coordinator.Local) coordinator.Frontend {
	return NewFrontend(Config{Cell: cell})
}

// NewFrontend returns what [coordinator.Config.Frontends] needs to serve ZooKeeper's clients.
func NewFrontend(cfg Config) func(*coordinator.Local) coordinator.Frontend {
	cell := cfg.Cell
	return func(local *coordinator.Local) coordinator.Frontend {
		local = local.In(cell)
		d := &server{
			local: local, cell: cell, systemCaller: local.InternalCaller("zookeeper", strings.TrimSuffix(znode.Keys, "/")),
			log:   local.Log().With().Str("door", "zookeeper").Logger().Sample(&zerolog.BurstSampler{Burst: 10, Period: 10 * time.Second}),
			conns: map[*conn]struct{}{}, connsBySession: map[uint64]*conn{},
			minTimeout: min(max(cmp.Or(cfg.MinSessionTimeout, DefaultMinSessionTimeout), LowestMinSessionTimeout), MaxSessionTimeout),
		}
		d.stats.register(local, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "conch_zookeeper_connections", Help: "Open ZooKeeper client connections.",
		}, func() float64 { return float64(len(d.clientAddresses())) }))
		local.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "conch_zookeeper_watches", Help: "Watches of ZooKeeper clients.",
		}, func() float64 { return float64(d.watchUsage.count.Load()) }))
		d.lifecycle = frontend.NewLifecycle()
		d.leaderWatcher = frontend.WatchLeader(d.lifecycle, local)
		d.lifecycle.Go(d.runReaper)
		d.lifecycle.Go(func(ctx context.Context) { d.reservations.watchReservations(ctx, d.systemClient()) })
		return d.lifecycle.Frontend(coordinator.Frontend{
			// A ZooKeeper message starts with its length, whose first byte is 0. A four-letter command starts with a lower-case
			// letter.
			Begins:    func(first byte) bool { return first == 0 || ('a' <= first && first <= 'z') },
			ServeConn: d.lifecycle.ServeConn(d.serveConn),
		})
	}
}

// addConn registers an open connection.
func (d *server) addConn(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conns[c] = struct{}{}
}

// takeOverSession makes c the connection of its session, and closes the session's previous connection on this node.
func (d *server) takeOverSession(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.connsBySession[c.session.id]; old != nil && old != c {
		old.cancel(errSessionMoved)
	}
	d.connsBySession[c.session.id] = c
}

// removeConn unregisters a closed connection.
func (d *server) removeConn(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.conns, c)
	if d.connsBySession[c.session.id] == c {
		delete(d.connsBySession, c.session.id)
	}
}

// clientAddresses returns the remote addresses of all open connections.
func (d *server) clientAddresses() (list []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.conns {
		list = append(list, c.netConn.RemoteAddr().String())
	}
	return list
}

// systemClient returns the client for the frontend's background work, which may read and write all znodes.
func (d *server) systemClient() cellClient { return cellClient{server: d, caller: d.systemCaller} }

// cellTimeMillis returns the cell's time in Unix milliseconds.
func (d *server) cellTimeMillis(ctx context.Context) (int64, error) {
	r := d.lastClockSample.Load()
	if r == nil || time.Since(r.takenAt) > clockSyncInterval {
		resp, err := callCell[*api.RangeResponse](ctx, d.systemClient(), &api.RangeRequest{
			Cell: d.cell, Key: []byte(znode.Keys), CountOnly: true, Serializable: true, Clock: true,
		})
		if err != nil {
			return 0, err
		}
		r = &clockSample{resp.GetClock().GetUnixMs(), time.Now()}
		d.lastClockSample.Store(r)
	}
	return r.unixMillis + time.Since(r.takenAt).Milliseconds(), nil
}
