package sdk

import (
	"context"
	"time"

	"github.com/conch-lock/conch/api"
)

// look is how often the clock is read while there are sessions. Timers stand still
// while the machine is suspended and the clock does not, so a timer for a far
// deadline alone would fire too late.
const look = time.Second

// Client is a client of a Conch cluster. It uses one connection for all its sessions, locks and watches. It is safe
// for concurrent use.
type Client struct {
	*core    // says what the parts are, and what their lock guards
	calls    *calls
	sessions *sessions
	watches  *watches
	conns    *connector
	shared   sharedSession
}

// newClient puts the parts of a client together. It is not connected yet.
func newClient(cfg Config) *Client {
	co := newCore(cfg)
	conns := &connector{core: co, hinted: make(chan struct{}, 1), banned: make(map[string]time.Duration)}
	calls := &calls{core: co, conns: conns, gate: newGate(cfg.MaxPending, pendingBytes), open: make(map[uint64]*call)}
	sessions := &sessions{core: co, conns: conns, calls: calls, labels: ownLabels(cfg.Name), byID: make(map[SessionID]*Session), since: cfg.Now()}
	watches := &watches{core: co, conns: conns, calls: calls, all: make(map[*watch]struct{}), placed: make(map[uint64]*watch)}
	conns.dialer = &dialer{core: co, shapes: api.NewShapes(), sessions: sessions, failures: make(map[string]error)}
	conns.calls, conns.sessions, conns.watches = calls, sessions, watches
	return &Client{core: co, calls: calls, sessions: sessions, watches: watches, conns: conns, shared: sharedSession{all: sessions}}
}

// Dial connects to the cluster, and returns as soon as one endpoint responds. It tries all endpoints until ctx is
// done or Config.DialTimeout expires. The error then wraps an [UnreachableError], which says why each endpoint
// failed.
func Dial(ctx context.Context, cfg Config) (*Client, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	c := newClient(cfg)
	dialCtx, cancel := context.WithTimeout(ctx, cfg.DialTimeout)
	defer cancel()
	l := c.conns.dialer.connect(dialCtx, 0)
	if l == nil {
		c.cancel()
		c.wg.Wait()
		if err := c.conns.dialer.rejected(); err != nil {
			return nil, err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		return nil, c.conns.dialer.unreachable(causeOf(dialCtx))
	}
	c.wg.Add(2)
	go c.conns.manage(l)
	go c.keep()
	return c, nil
}

// keep is the goroutine that handles timeouts: keep-alives, deadlines of sessions,
// repetitions and silent connections.
func (c *Client) keep() {
	defer c.wg.Done()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		c.mu.Lock()
		now := c.cfg.Now()
		c.wakeAt = never // so that a wakeBy within tend counts
		next := c.tend(now)
		c.wakeAt = min(next, c.wakeAt)
		c.mu.Unlock()
		timer.Reset(min(max(next-now, time.Millisecond), time.Hour))
		select {
		case <-c.ctx.Done():
			return
		case <-c.poke:
		case <-timer.C:
		}
	}
}

// tend does what is due and returns when to look again. Needs mu.
func (c *Client) tend(now time.Duration) time.Duration {
	next := c.sessions.tend(now) // deadlines before anything else
	next = min(next, c.calls.tend(now))
	next = min(next, c.watches.tend(now))
	if l := c.conns.current; l != nil {
		next = min(next, l.listen(now))
	}
	return next
}
