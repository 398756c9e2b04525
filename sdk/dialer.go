package sdk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/link"
)

const (
	// stagger is how long an attempt to connect may take before the next endpoint is
	// tried beside it: this long, or a part of the shortest time to live among the
	// client's sessions.
	stagger     = 250 * time.Millisecond
	staggerPart = 8
)

// dialer connects to the nodes of the cell, and knows why they could not be reached.
// Its methods lock mu themselves, but for unreachable and those that
// begin with note.
type dialer struct {
	*core
	shapes   *api.Shapes
	sessions *sessions

	avoid string // endpoint that failed last; of the goroutine that connects

	// Guarded by core.mu.
	leader   string           // newest endpoint of the leader
	learned  []string         // endpoints that have the cell, as a node without it has said last
	failures map[string]error // latest failure of each endpoint
}

// open connects to an endpoint and greets it, until ctx ends.
func (d *dialer) open(ctx context.Context, endpoint string) (*link.Link, error) {
	raw, err := d.cfg.Dial(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	credential, err := d.cfg.Credential(raw)
	if err != nil {
		_ = raw.Close()
		return nil, &credentialError{err}
	}
	l, err := link.Greet(ctx, raw, endpoint, link.Settings{
		TLS: d.cfg.GetTLS(), Cell: d.cfg.Cell, Client: d.cfg.Name, Credential: credential, Shapes: d.shapes,
		Refusal: func(op string, e *api.Error) error { return fromWire(op, "", e) },
	})
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("no response to the handshake: %w", causeOf(ctx))
	}
	return l, err
}

// openWithQuorum is like open, but also waits until the node has confirmed that it has a quorum.
func (d *dialer) openWithQuorum(ctx context.Context, endpoint string) (*link.Link, error) {
	l, err := d.open(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	if err := l.AwaitQuorum(ctx); err != nil {
		return nil, err
	}
	return l, nil
}

// connect tries the endpoints, round after round, until one answers or ctx ends
// (nil). It also gives up when the client's credential is still rejected after some time.
func (d *dialer) connect(ctx context.Context, patience time.Duration) *link.Link {
	pause, began := newBackoff(50*time.Millisecond, 2*time.Second), d.cfg.Now()
	for {
		tried := d.order()
		if l := d.round(ctx, tried, d.open); l != nil {
			return l
		}
		if named := slices.DeleteFunc(d.order(), func(e string) bool { return slices.Contains(tried, e) }); len(named) > 0 {
			if l := d.round(ctx, named, d.open); l != nil {
				return l
			}
		}
		if d.cfg.Now()-began >= patience && d.rejected() != nil {
			return nil
		}
		if !rest(ctx, pause.NextBackOff()) {
			return nil
		}
	}
}

// round tries each endpoint once, a little after the one before it, and returns the
// first connection; nil: none answered.
func (d *dialer) round(parent context.Context, endpoints []string, open func(context.Context, string) (*link.Link, error)) *link.Link {
	ctx, cancel := context.WithTimeout(parent, d.cfg.DialTimeout)
	defer cancel()
	var (
		mu     sync.Mutex
		winner *link.Link
	)
	results := make(chan bool)
	quit := make(chan struct{})
	defer close(quit)
	try := func(endpoint string) {
		defer d.wg.Done()
		l, err := open(ctx, endpoint)
		if err != nil {
			d.failed(ctx, endpoint, err)
		}
		if l != nil {
			mu.Lock()
			won := winner == nil
			if won {
				winner = l
			}
			mu.Unlock()
			if !won {
				l.Close(ErrClosed)
				l = nil
			}
		}
		select {
		case results <- l != nil:
		case <-quit:
		}
	}
	stagger := d.stagger()
	next, running := 0, 0
	timer := time.NewTimer(0)
	defer timer.Stop()
	for next < len(endpoints) || running > 0 {
		select {
		case ok := <-results:
			running--
			if ok {
				mu.Lock()
				defer mu.Unlock()
				return winner
			}
			timer.Reset(0)
		case <-timer.C:
			if next < len(endpoints) && ctx.Err() == nil {
				d.wg.Add(1)
				go try(endpoints[next])
				next++
				running++
				timer.Reset(stagger)
			}
		case <-ctx.Done():
			// The attempts end with ctx. Wait for them, so that the reason of each
			// is known.
			next = len(endpoints)
			for ; running > 0; running-- {
				if <-results {
					mu.Lock()
					defer mu.Unlock()
					return winner
				}
			}
		}
	}
	return nil
}

// rejected returns the reason if the endpoints failed because of the client's credential.
func (d *dialer) rejected() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rejection()
}

// rejection is rejected with mu.
func (d *dialer) rejection() error {
	for _, e := range d.known() {
		if err := d.failures[e]; errors.Is(err, ErrUnauthenticated) {
			return err
		}
	}
	return nil
}

// stagger is how long to wait for an endpoint before the next one is tried, too.
func (d *dialer) stagger() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return min(stagger, d.sessions.shortestTTL()/staggerPart)
}

// order is the endpoints in the order in which to try them: the leader if it is
// known, those that have the cell, the others in turn, and last the one that failed last.
func (d *dialer) order() []string {
	var out []string
	add := func(e string) {
		if e != "" && e != d.avoid && !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	d.mu.Lock()
	leader, learned := d.leader, d.learned
	d.mu.Unlock()
	if !d.cfg.IgnoreLeader {
		add(leader)
	}
	for _, e := range learned {
		add(e)
	}
	start := slices.Index(d.cfg.Endpoints, d.avoid) + 1
	for i := range d.cfg.Endpoints {
		add(d.cfg.Endpoints[(start+i)%len(d.cfg.Endpoints)])
	}
	if d.avoid != "" {
		out = append(out, d.avoid)
	}
	return out
}

// hasOthers reports whether there is another endpoint than this one to try. Needs mu.
func (d *dialer) hasOthers(than string) bool {
	other := func(e string) bool { return e != than }
	return slices.ContainsFunc(d.cfg.Endpoints, other) || slices.ContainsFunc(d.learned, other)
}

// known lists the endpoints of the configuration, and those that a node has named. Needs mu.
func (d *dialer) known() []string {
	named := slices.DeleteFunc(slices.Clone(d.learned), func(e string) bool { return slices.Contains(d.cfg.Endpoints, e) })
	return slices.Concat(d.cfg.Endpoints, named)
}

// maxLearned is how many endpoints the client takes from a node.
const maxLearned = 32

// failed keeps the reason of a failed attempt for error messages.
func (d *dialer) failed(ctx context.Context, endpoint string, err error) {
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return // another one answered first, or the client is closed
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := (*Error)(nil); errors.As(err, &e) && len(e.Endpoints) > 0 && !d.cfg.IgnoreLeader {
		d.learned = e.Endpoints[:min(len(e.Endpoints), maxLearned)]
	}
	// The deadline may have passed shortly before ctx ends by it.
	deadline, ok := ctx.Deadline()
	if ctx.Err() != nil || ok && !time.Now().Before(deadline) {
		if d.failures[endpoint] != nil {
			return // cut short: the reason of an earlier attempt says more
		}
		err = fmt.Errorf("no response in time: %w", err)
	}
	d.noteFailure(endpoint, err)
	d.log.Debug("cannot connect", "endpoint", endpoint, "error", err)
}

// noteFailure keeps the latest failure of an endpoint. Needs mu.
func (d *dialer) noteFailure(endpoint string, err error) { d.failures[endpoint] = err }

// noteLost keeps the reason for which a connection failed, and has its endpoint tried
// last. Needs mu.
func (d *dialer) noteLost(endpoint string, err error) {
	d.noteFailure(endpoint, err)
	d.avoid = endpoint
}

// noteLeader keeps the endpoint of the leader, which is tried first. Needs mu.
func (d *dialer) noteLeader(endpoint string) { d.leader = endpoint }

// noteSuccess forgets the latest failure of an endpoint. Needs mu.
func (d *dialer) noteSuccess(endpoint string) { delete(d.failures, endpoint) }

// unreachable is the error that says why no endpoint could be reached. Needs mu.
func (d *dialer) unreachable(cause error) *UnreachableError {
	out := &UnreachableError{cause: cause}
	for _, e := range d.known() {
		if err := d.failures[e]; err != nil {
			out.Attempts = append(out.Attempts, Attempt{Endpoint: e, Err: err})
		}
	}
	return out
}

// rest waits for some time, and reports whether ctx had not ended by then.
func rest(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
