package sdk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/link"
)

const (
	// If a connection attempt takes longer than the stagger delay, the next endpoint is tried in parallel. Dial waits for
	// dialStagger. A reconnecting client waits for up to reconnectStagger, but never for more than its shortest session TTL
	// divided by staggerTTLDivisor.
	dialStagger       = 250 * time.Millisecond
	reconnectStagger  = DefaultTTL / staggerTTLDivisor
	staggerTTLDivisor = 8
)

// messageShapes describes the protocol's messages. It is immutable, so all clients of a process share it.
var messageShapes = sync.OnceValue(api.NewShapes)

// dialer connects to the nodes of the cell, and remembers why endpoints were unreachable. Its methods lock mu themselves, unless
// their comment says "Needs mu".
type dialer struct {
	*core
	sessions *sessionTable

	// Only the connecting goroutine uses these fields.
	reconnecting bool   // Dial has succeeded
	lastFailed   string // the endpoint whose connection broke last

	// Guarded by core.mu.
	leader     string           // the leader's most recently reported endpoint
	discovered []string         // endpoints that host the cell, from the last redirect
	failures   map[string]error // latest failure of each endpoint
	firstCall  *call            // the call to send with the next hello, or nil; see takeFirstCall
}

// open connects to an endpoint and performs the handshake.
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
	var first *call
	l, err := link.Handshake(ctx, raw, endpoint, link.HandshakeConfig{
		TLS: d.cfg.GetTLS(), Cell: d.cfg.Cell, Client: d.cfg.Name, Credential: credential, Shapes: messageShapes(),
		ConvertError: func(op string, e *api.Error) error { return errorFromWire(op, "", e) },
		FirstRequest: func() (req *api.Request) {
			first, req = d.takeFirstCall()
			return req
		},
	})
	if first != nil && codeOf(err) == CodeCellElsewhere {
		d.returnFirstCall(first)
	}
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

// dialOnce opens the client's first connection within Config.DialTimeout, or returns why that failed.
func (d *dialer) dialOnce(ctx context.Context) (*link.Link, error) {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.DialTimeout)
	defer cancel()
	if l := d.connect(ctx, 0); l != nil {
		return l, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.authErrorLocked(); err != nil {
		return nil, err
	}
	return nil, d.unreachableError(causeOf(ctx))
}

// connect tries all endpoints repeatedly until one responds. It returns nil if ctx is done, or if the client's credential is
// still rejected after authTimeout.
func (d *dialer) connect(ctx context.Context, authTimeout time.Duration) *link.Link {
	pause, began := newBackoff(50*time.Millisecond, 2*time.Second), d.cfg.Now()
	for {
		tried := d.orderedEndpoints()
		if l := d.dialFirst(ctx, tried, d.open); l != nil {
			return l
		}
		if redirects := slices.DeleteFunc(d.orderedEndpoints(), func(e string) bool { return slices.Contains(tried, e) }); len(redirects) > 0 {
			if l := d.dialFirst(ctx, redirects, d.open); l != nil {
				return l
			}
		}
		if d.cfg.Now()-began >= authTimeout && d.authError() != nil {
			return nil
		}
		if !sleepContext(ctx, pause.NextBackOff()) {
			return nil
		}
	}
}

// dialFirst tries each endpoint once, with staggered starts, and returns the first connection that succeeds. It returns nil if
// all attempts fail.
func (d *dialer) dialFirst(parent context.Context, endpoints []string, open func(context.Context, string) (*link.Link, error)) *link.Link {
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
			d.handleDialError(ctx, endpoint, err)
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
	stagger := d.staggerDelay(len(endpoints))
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
			// ctx also cancels the running attempts. Wait for them, so that each one records its error.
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

// authError returns the error of an endpoint that rejected the client's credential, or nil.
func (d *dialer) authError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.authErrorLocked()
}

// authErrorLocked is like authError. Needs mu.
func (d *dialer) authErrorLocked() error {
	for _, e := range d.knownEndpoints() {
		if err := d.failures[e]; errors.Is(err, ErrUnauthenticated) {
			return err
		}
	}
	return nil
}

// staggerDelay returns how long to wait for an endpoint before the next one is tried in parallel. An endpoint that refuses the
// connection causes no wait.
//
// When a node dies, all its clients reconnect at once, and the other nodes respond slowly. Early second attempts would add to
// that load, so a reconnecting client waits longer than Dial does, and for a random time.
func (d *dialer) staggerDelay(endpoints int) time.Duration {
	delay := dialStagger
	if d.reconnecting {
		// Every endpoint must get its attempt before the timeout.
		longest := min(reconnectStagger, d.cfg.DialTimeout/time.Duration(endpoints+1))
		delay = max(delay, longest-rand.N(longest/4+1))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return min(delay, d.sessions.shortestTTL()/staggerTTLDivisor)
}

// orderedEndpoints returns the endpoints in the order in which to try them: the leader, the endpoints from a redirect, and the
// configured endpoints in round-robin order. The endpoint that failed last comes at the end.
func (d *dialer) orderedEndpoints() []string {
	var out []string
	add := func(e string) {
		if e != "" && e != d.lastFailed && !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	d.mu.Lock()
	leader, learned := d.leader, d.discovered
	d.mu.Unlock()
	if !d.cfg.IgnoreLeader {
		add(leader)
	}
	for _, e := range learned {
		add(e)
	}
	start := slices.Index(d.cfg.Endpoints, d.lastFailed) + 1
	for i := range d.cfg.Endpoints {
		add(d.cfg.Endpoints[(start+i)%len(d.cfg.Endpoints)])
	}
	if d.lastFailed != "" {
		out = append(out, d.lastFailed)
	}
	return out
}

// hasOtherEndpoints reports whether the client knows an endpoint other than current. Needs mu.
func (d *dialer) hasOtherEndpoints(current string) bool {
	other := func(e string) bool { return e != current }
	return slices.ContainsFunc(d.cfg.Endpoints, other) || slices.ContainsFunc(d.discovered, other)
}

// knownEndpoints returns the configured endpoints and the endpoints from the last redirect. Needs mu.
func (d *dialer) knownEndpoints() []string {
	redirects := slices.DeleteFunc(slices.Clone(d.discovered), func(e string) bool { return slices.Contains(d.cfg.Endpoints, e) })
	return slices.Concat(d.cfg.Endpoints, redirects)
}

// maxDiscoveredEndpoints limits how many endpoints the client accepts from a redirect.
const maxDiscoveredEndpoints = 32

// handleDialError records why a connection attempt failed, and the endpoints to which the node redirected the client.
func (d *dialer) handleDialError(ctx context.Context, endpoint string, err error) {
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return // Another endpoint responded first, or the client was closed.
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := (*Error)(nil); errors.As(err, &e) && len(e.Endpoints) > 0 && !d.cfg.IgnoreLeader {
		d.discovered = e.Endpoints[:min(len(e.Endpoints), maxDiscoveredEndpoints)]
	}
	// The attempt can hit the deadline shortly before ctx reports that it is done.
	deadline, ok := ctx.Deadline()
	if ctx.Err() != nil || ok && !time.Now().Before(deadline) {
		if d.failures[endpoint] != nil {
			return // Keep the error of an earlier attempt, which says more than a timeout.
		}
		err = fmt.Errorf("no response in time: %w", err)
	}
	d.recordFailure(endpoint, err)
	d.log.Debug("cannot connect", "endpoint", endpoint, "error", err)
}

// recordFailure stores the latest error of an endpoint. Needs mu.
func (d *dialer) recordFailure(endpoint string, err error) { d.failures[endpoint] = err }

// recordLostConn stores why a connection broke, and moves its endpoint to the end of the dial order. Needs mu.
func (d *dialer) recordLostConn(endpoint string, err error) {
	d.recordFailure(endpoint, err)
	d.lastFailed = endpoint
}

// recordLeader stores the leader's endpoint, which is tried first. Needs mu.
func (d *dialer) recordLeader(endpoint string) { d.leader = endpoint }

// recordSuccess clears the stored error of an endpoint. Needs mu.
func (d *dialer) recordSuccess(endpoint string) { delete(d.failures, endpoint) }

// unreachableError returns an error that says why each endpoint failed. Needs mu.
func (d *dialer) unreachableError(cause error) *UnreachableError {
	out := &UnreachableError{cause: cause}
	for _, e := range d.knownEndpoints() {
		if err := d.failures[e]; err != nil {
			out.Attempts = append(out.Attempts, Attempt{Endpoint: e, Err: err})
		}
	}
	return out
}

// sleepContext sleeps for d. It returns false if ctx is done first.
func sleepContext(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
