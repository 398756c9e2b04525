// Package failover finds a working node behind a list of endpoints, of which any one may be down, hung or without a leader. Each
// address of a name counts as a node, and an endpoint may be a load balancer that leads to another node with each connection.
//
// A [Race] works as follows:
//
//  1. It starts one attempt after the other: when the previous attempt has failed, or has taken longer than the stagger delay.
//  2. It resolves a name when the name's turn comes, and tries all its addresses before the next endpoint.
//  3. If a node redirects to other endpoints, they come next, also while other attempts hang.
//  4. While an attempt hangs, it goes through the endpoints again every second. An address gets one attempt at a time, because a
//     second one would only add load to a slow node.
//  5. If the first attempts hang, fail or are degraded, it makes extra attempts at an endpoint that may be a [Balancer].
//  6. The first success wins. A degraded success wins only if no better one follows soon.
package failover

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	// repeatDelay is the least time between the last attempt of one pass through the endpoints and the next pass.
	repeatDelay = time.Second
	// maxFallbackWait limits the stagger delay once there is a degraded result, which is better than a long wait for a hung node.
	maxFallbackWait = 250 * time.Millisecond
	// maxAddresses limits how many addresses of a name are tried.
	maxAddresses = 64
	// maxRedirectEndpoints limits how many endpoints a race takes from redirects.
	maxRedirectEndpoints = 32
)

// Target is one way to reach a node.
type Target struct {
	Endpoint string // host:port as configured; TLS verifies its host
	Address  string // host:port to connect to
}

// Race makes staggered attempts to get a result from any node. Stagger, Try, Discard and Failed are required.
type Race[T any] struct {
	Endpoints []string
	// LookupHost returns the IP addresses of a name. If it is nil, each endpoint is its own address.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// Avoid is the address that failed last. The addresses of its name are tried beginning with the next one.
	Avoid   string
	Stagger time.Duration
	// Try makes one attempt, and returns soon after ctx is done. The race cancels ctx when it ends.
	Try func(ctx context.Context, target Target) (T, error)
	// Degraded reports whether a result is only a last resort. It may be nil.
	Degraded func(T) bool
	// Discard frees a result that has not won.
	Discard func(T)
	// Failed reports an attempt that failed before the race was decided.
	Failed func(endpoint string, err error)
	// Redirects returns the endpoints to which the error of an attempt refers. It may be nil.
	Redirects func(err error) []string
	// Balancer describes the endpoint that may be a load balancer. The zero value stands for none.
	Balancer Balancer
}

// event is the end of an attempt, or else the result of a name lookup.
type event[T any] struct {
	target   Target   // has no address for a lookup
	resolved []Target // the result of a successful lookup

	result T
	err    error
}

// run is the state of one race. Only the goroutine of [Race.Run] uses it.
type run[T any] struct {
	*Race[T]
	events   chan event[T]
	learned  []string        // endpoints from redirects that Endpoints lacks
	queue    []Target        // the rest of this pass; Address is empty until the endpoint is resolved
	running  map[Target]int  // has no zero values
	reached  map[string]bool // endpoints with an error that says more than a refused connection
	fallback *T              // the first degraded result
	extra    *extraAttempts
}

// Run returns the winning result, or false if all attempts have failed or ctx is done. All attempts have ended by then,
// but a name lookup may still run until the resolver gives up.
func (r *Race[T]) Run(ctx context.Context) (result T, ok bool) {
	s := &run[T]{Race: r, events: make(chan event[T]), running: map[Target]int{}, reached: map[string]bool{}}
	s.extra = newExtraAttempts(r.Balancer)
	defer s.extra.timer.Stop()
	attempts, cancel := context.WithCancel(ctx)
	winner := s.awaitWinner(attempts)
	cancel()
	for len(s.running) > 0 {
		e := <-s.events
		switch {
		case !s.record(e):
		case e.err != nil && winner == nil && s.fallback == nil:
			s.reportFailure(e)
		case e.err == nil && winner == nil && s.fallback == nil:
			winner = &e.result
		case e.err == nil:
			r.Discard(e.result)
		}
	}
	switch {
	case winner == nil && s.fallback == nil:
		return result, false
	case winner == nil:
		return *s.fallback, true
	case s.fallback != nil:
		r.Discard(*s.fallback)
	}
	return *winner, true
}

// awaitWinner starts attempts until one has a result that is not degraded. It returns nil if there is no more to wait for.
func (s *run[T]) awaitWinner(ctx context.Context) *T {
	s.beginPass()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		if len(s.queue) == 0 && len(s.running) == 0 && !s.extra.expedite(s.fallback != nil) {
			return nil
		}
		select {
		case <-ctx.Done():
		case <-s.extra.timer.C:
			target, ok := s.extra.next()
			if !ok {
				continue
			}
			s.start(ctx, target)
			if len(s.queue) == 0 && s.fallback == nil { // The attempt takes the place of a pass.
				timer.Reset(s.nextDelay())
			}
		case <-timer.C:
			if len(s.queue) == 0 && s.fallback != nil {
				return nil
			}
			if len(s.queue) == 0 {
				s.beginPass()
			}
			s.startNext(ctx)
			timer.Reset(s.nextDelay())
		case e := <-s.events:
			if !s.record(e) {
				s.startNext(ctx)
				timer.Reset(s.nextDelay())
				continue
			}
			switch {
			case e.err != nil:
				s.reportFailure(e)
				s.followRedirects(e.err)
				s.extra.recordFailure(e.err)
			case s.Degraded == nil || !s.Degraded(e.result):
				return &e.result
			case s.fallback == nil:
				s.fallback = &e.result
			default:
				s.Discard(e.result)
			}
			if len(s.queue) > 0 {
				timer.Reset(0)
			} else if s.fallback != nil {
				timer.Reset(s.nextDelay())
			}
		}
	}
	return nil
}

func (s *run[T]) beginPass() {
	for _, endpoint := range slices.Concat(s.learned, s.Endpoints) {
		s.queue = append(s.queue, Target{Endpoint: endpoint})
	}
}

func (s *run[T]) nextDelay() time.Duration {
	if s.fallback != nil {
		return min(s.Stagger, maxFallbackWait)
	}
	if len(s.queue) == 0 {
		return max(s.Stagger, repeatDelay)
	}
	return s.Stagger
}

// record updates the queue and the running attempts, and reports whether the event is the end of an attempt.
func (s *run[T]) record(e event[T]) bool {
	s.running[e.target]--
	if s.running[e.target] == 0 {
		delete(s.running, e.target)
	}
	if e.resolved != nil {
		s.queue = slices.Concat(e.resolved, s.queue)
		s.extra.recordAddresses(e.resolved)
	}
	return e.resolved == nil
}

// reportFailure calls Failed. An address that accepts no connection does not hide the error from another address of its name.
func (s *run[T]) reportFailure(e event[T]) {
	var netErr *net.OpError
	reached := !errors.As(e.err, &netErr) || netErr.Op != "dial"
	if reached || !s.reached[e.target.Endpoint] {
		s.reached[e.target.Endpoint] = reached
		s.Failed(e.target.Endpoint, e.err)
	}
}

// followRedirects queues the new endpoints to which an error refers, ahead of the rest of the pass.
func (s *run[T]) followRedirects(err error) {
	if s.Redirects == nil {
		return
	}
	var targets []Target
	for _, endpoint := range s.Redirects(err) {
		known := slices.Contains(s.Endpoints, endpoint) || slices.Contains(s.learned, endpoint)
		if !known && len(s.learned) < maxRedirectEndpoints {
			s.learned = append(s.learned, endpoint)
			targets = append(targets, Target{Endpoint: endpoint})
		}
	}
	s.queue = slices.Concat(targets, s.queue)
}

// startNext starts the first queued attempt or lookup that is not running yet.
func (s *run[T]) startNext(ctx context.Context) {
	for len(s.queue) > 0 {
		queued := s.queue[0]
		s.queue = s.queue[1:]
		if s.running[queued] == 0 {
			s.start(ctx, queued)
			return
		}
	}
}

func (s *run[T]) start(ctx context.Context, target Target) {
	s.extra.recordAttempt(target)
	s.running[target]++
	go func() {
		e := event[T]{target: target}
		if target.Address == "" {
			e.resolved, e.err = s.resolve(ctx, target.Endpoint)
		} else {
			e.result, e.err = s.Try(ctx, target)
		}
		s.events <- e
	}()
}

// resolve returns at least one target, or an error.
func (r *Race[T]) resolve(ctx context.Context, endpoint string) ([]Target, error) {
	host, port, err := net.SplitHostPort(endpoint)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil || host == "" || r.LookupHost == nil {
		return []Target{{endpoint, endpoint}}, nil
	}
	hosts, err := r.lookUpUntilDone(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(hosts) == 0 {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	var targets []Target
	for _, ip := range hosts[:min(len(hosts), maxAddresses)] {
		targets = append(targets, Target{endpoint, net.JoinHostPort(ip, port)})
	}
	next := slices.Index(targets, Target{endpoint, r.Avoid}) + 1
	return slices.Concat(targets[next:], targets[:next]), nil
}

// lookUpUntilDone is LookupHost, but returns as soon as ctx is done. Go's resolver ignores a cancellation while it waits for a silent
// name server, which would keep the race from returning its winner. Nobody waits for such a lookup: the resolver's timeout ends it.
func (r *Race[T]) lookUpUntilDone(ctx context.Context, host string) ([]string, error) {
	var hosts []string
	done := make(chan error, 1)
	go func() {
		var err error
		hosts, err = r.LookupHost(ctx, host)
		done <- err
	}()
	select {
	case err := <-done:
		return hosts, err
	case <-ctx.Done():
		timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded)
		return nil, &net.DNSError{Err: "no response from the name server", UnwrapErr: ctx.Err(), Name: host, IsTimeout: timedOut}
	}
}
