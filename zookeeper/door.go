package zookeeper

import (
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
	"github.com/conch-lock/conch/zookeeper/znode"
)

const (
	// leaderless is for how long a node without a leader keeps its connections. Clients try another node only when
	// theirs is closed, and most elections are over sooner.
	leaderless = 3 * time.Second
	lookEvery  = 100 * time.Millisecond
	// clockEvery is how often the node asks for the cell's time.
	clockEvery = time.Second
)

var (
	errNoLeader = errors.New("this node has no leader")
	errMoved    = errors.New("the session has a newer connection")
)

// door is what the connections of a node share.
type door struct {
	local *coordinator.Local
	cell  string
	own   coordinator.Caller // for work that has no client
	log   zerolog.Logger     // samples what clients can cause

	clock   atomic.Pointer[reading]
	traffic traffic

	mu        sync.Mutex
	conns     map[*conn]struct{}
	bySession map[uint64]*conn
	closed    bool // the node has had no leader for too long
}

// reading is the cell's time at a moment of this process.
type reading struct {
	unixMillis int64
	at         time.Time
}

// Front returns what [coordinator.Config.Fronts] needs to serve ZooKeeper's clients from a cell.
func Front(cell string) func(*coordinator.Local) coordinator.Front {
	return func(local *coordinator.Local) coordinator.Front {
		local = local.In(cell)
		d := &door{
			local: local, cell: cell, own: local.Door("zookeeper", strings.TrimSuffix(znode.Keys, "/")),
			log:   local.Log().With().Str("door", "zookeeper").Logger().Sample(&zerolog.BurstSampler{Burst: 10, Period: 10 * time.Second}),
			conns: map[*conn]struct{}{}, bySession: map[uint64]*conn{},
		}
		d.traffic.register(local, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "conch_zookeeper_connections", Help: "Open ZooKeeper client connections.",
		}, func() float64 { return float64(len(d.connections())) }))
		ctx, stop := context.WithCancel(context.Background())
		var beside sync.WaitGroup
		beside.Go(func() { d.watchLeader(ctx) })
		beside.Go(func() { d.reap(ctx) })
		return coordinator.Front{
			// A message begins with its length, and a word with a small letter.
			Begins:    func(first byte) bool { return first == 0 || 'a' <= first && first <= 'z' },
			ServeConn: d.serve,
			Stop: func(context.Context) {
				stop()
				d.close(errors.New("this node is shutting down"))
				beside.Wait()
			},
		}
	}
}

// watchLeader rejects clients while the node has no leader or is stale, until ctx ends.
func (d *door) watchLeader(ctx context.Context) {
	for led := time.Now(); pause(ctx, lookEvery) == nil; {
		if at := d.local.Place(); at.Leader != 0 && !at.Stale {
			led = time.Now()
			d.mu.Lock()
			d.closed = ctx.Err() != nil
			d.mu.Unlock()
		} else if at.Stale || time.Since(led) >= leaderless {
			d.close(errNoLeader)
		}
	}
}

// close ends all connections, and refuses new ones.
func (d *door) close(why error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	for c := range d.conns {
		c.end(why)
	}
}

// enter notes a connection, and reports whether the door is open.
func (d *door) enter(c *conn) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed {
		d.conns[c] = struct{}{}
	}
	return !d.closed
}

// claim ends the connection that a session had before on this node.
func (d *door) claim(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.bySession[c.session.id]; old != nil && old != c {
		old.end(errMoved)
	}
	d.bySession[c.session.id] = c
}

// leave forgets a connection.
func (d *door) leave(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.conns, c)
	if d.bySession[c.session.id] == c {
		delete(d.bySession, c.session.id)
	}
}

// connections returns the addresses of the clients.
func (d *door) connections() (list []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.conns {
		list = append(list, c.wire.RemoteAddr().String())
	}
	return list
}

// now returns the cell's time in Unix milliseconds.
func (d *door) now(ctx context.Context) (int64, error) {
	r := d.clock.Load()
	if r == nil || time.Since(r.at) > clockEvery {
		answer, err := ask[*api.RangeResponse](ctx, client{door: d, who: d.own}, &api.RangeRequest{
			Cell: d.cell, Key: []byte(znode.Keys), CountOnly: true, Serializable: true, Clock: true,
		})
		if err != nil {
			return 0, err
		}
		r = &reading{answer.GetClock().GetUnixMs(), time.Now()}
		d.clock.Store(r)
	}
	return r.unixMillis + time.Since(r.at).Milliseconds(), nil
}

// pause waits for a time, or returns why ctx has ended.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
