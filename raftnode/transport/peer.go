package transport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/conch-lock/conch/raftnode"
	"github.com/rs/zerolog"
)

// peer holds the send queues and the connections for one other node.
type peer struct {
	t       *Transport
	id      raftnode.NodeID
	log     zerolog.Logger
	router  *router
	redial  chan struct{}      // signaled to end the backoff and dial immediately
	stripes chan inboundStripe // passes accepted stripes to their bulk connection
	pongs   atomic.Uint64      // counts the pongs on the main and the bulk connection
	counters

	ctx    context.Context // canceled when the peer is removed or the transport is closed
	cancel context.CancelFunc

	mu                 sync.Mutex
	addresses          []string // if empty, the peer is not dialed
	addressIndex       int      // the address that is connected or is dialed next
	queueing           bool     // messages are accepted, because a connection exists or is being dialed
	connected          bool
	out                *conn              // the main connection to the peer
	outEndpoint        endpoint           // where out was dialed
	sender             *sender            // writes to the main connection; nil if not connected
	in                 *conn              // the main connection from the peer
	inboundConns       map[*conn]struct{} // all inbound connections from the peer, including bulk and snapshot connections
	lastError          string
	sendingSnapshots   map[raftnode.GroupID]struct{}
	receivingSnapshots map[raftnode.GroupID]struct{}
}

// peerLogger returns a logger that adds the peer's ID and name to each message. The name is looked up each time, because it may
// become known later than the ID.
func (t *Transport) peerLogger(id raftnode.NodeID) zerolog.Logger {
	log := t.log.With().Stringer("peer", id).Logger()
	if t.cfg.Name == nil {
		return log
	}
	return log.Hook(zerolog.HookFunc(func(e *zerolog.Event, _ zerolog.Level, _ string) { e.Str("peer_name", t.cfg.Name(id)) }))
}

func newPeer(t *Transport, id raftnode.NodeID, addresses ...string) *peer {
	p := &peer{
		t:                  t,
		id:                 id,
		log:                t.peerLogger(id),
		router:             newRouter(&t.cfg),
		redial:             make(chan struct{}, 1),
		stripes:            make(chan inboundStripe),
		addresses:          addresses,
		queueing:           len(addresses) > 0,
		inboundConns:       map[*conn]struct{}{},
		sendingSnapshots:   map[raftnode.GroupID]struct{}{},
		receivingSnapshots: map[raftnode.GroupID]struct{}{},
	}
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	return p
}

// enqueue queues a frame for sending. If it drops the frame instead, it counts the drop and returns false.
func (p *peer) enqueue(f frame) bool {
	if minSize := f.minWireSize(); minSize > p.t.cfg.MaxMessageBytes {
		p.recordOversizedMessage(&f, minSize)
		return false
	}
	// Hold the lock while queueing, so that no frame is added after setQueueing has cleared the queue.
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.queueing {
		p.droppedDisconnected.Add(1)
		return false
	}
	if !p.router.put(f) {
		p.droppedFull.Add(1)
		return false
	}
	return true
}

// maxInlineFlushBytes is the largest amount of queued data that flush writes on the caller's goroutine.
const maxInlineFlushBytes = 64 << 10

// flush writes the queue of the main connection on the caller's goroutine if that does not block, and otherwise wakes the writer goroutine.
func (p *peer) flush() {
	messages, bytes := p.router.main.size()
	if messages == 0 {
		return
	}
	p.mu.Lock()
	s := p.sender
	p.mu.Unlock()
	if s == nil || bytes > maxInlineFlushBytes || !s.out.conn.WriteInline(s.next) {
		p.router.main.wake()
	}
}

func (p *peer) recordOversizedMessage(f *frame, size int) {
	p.droppedTooLarge.Add(1)
	p.log.Error().Stringer("group", f.group).Int("bytes", size).Int("allowed", p.t.cfg.MaxMessageBytes).
		Msg("message dropped: too large")
}

// remove ends the connections to and from the peer.
func (p *peer) remove() {
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.inboundConns {
		_ = c.Close()
	}
}

// run maintains the outbound connection, with backoff, until the peer is removed.
func (p *peer) run() {
	pause := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(p.t.cfg.RetryMin),
		backoff.WithMaxInterval(p.t.cfg.RetryMax),
		backoff.WithMultiplier(2),
		backoff.WithMaxElapsedTime(0))
	var unexplained bool // the last connection was lost without a close; ECONNREFUSED now shows that the peer's process has exited
	var current outage
	for p.ctx.Err() == nil {
		address := p.address()
		if address == "" {
			p.waitBeforeRedial(0)
			continue
		}
		p.setQueueing(true)
		ready, err := p.runConnection(address)
		p.setQueueing(false)
		switch {
		case p.ctx.Err() != nil:
		case ready:
			pause.Reset()
			current = outage{}
			unexplained = p.handleConnLost(err)
		default:
			p.dialFailures.Add(1)
			p.logDialFailure(err, &current)
			p.advanceAddress(address)
			p.reportIfExpelled(err)
			if unexplained && errors.Is(err, syscall.ECONNREFUSED) {
				unexplained = false
				p.reportLost()
			}
		}
		if p.ctx.Err() == nil {
			p.waitBeforeRedial(pause.NextBackOff())
		}
	}
	p.setQueueing(false)
}

// waitBeforeRedial blocks until d has passed, dialNow is called, or the peer is removed. Zero means no timeout.
func (p *peer) waitBeforeRedial(d time.Duration) {
	var expired <-chan time.Time
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-p.ctx.Done():
	case <-p.redial:
	case <-expired:
	}
}

// handleConnLost logs and counts the end of an established connection. It reports whether the connection was lost without a
// close or rejection from the peer.
func (p *peer) handleConnLost(err error) (silent bool) {
	if closedByPeer(err) {
		p.closedByPeerCount.Add(1)
		p.reportLost()
		p.log.Info().Err(err).Msg("connection to peer lost") // the peer may be restarting; otherwise logDialFailure warns
		p.setError(err)
		return false
	}
	p.setError(err)
	if errors.Is(err, errAddressChanged) {
		p.log.Info().Err(err).Msg("connection to peer closed")
		return false
	}
	p.otherLossCount.Add(1)
	p.log.Warn().Err(err).Msg("connection to peer closed")
	return asRejection(p.id, err) == nil
}

// outageWarningDelay is how long a peer may be unreachable, as in a restart or while it joins, before that is logged as a warning.
const outageWarningDelay = 10 * time.Second

// outage is a series of failed connection attempts.
type outage struct {
	began time.Time     // when the first attempt failed
	level zerolog.Level // the level of the previous failure
}

// logDialFailure logs a failed connection attempt, unless the previous attempt failed with the same error and log level.
func (p *peer) logDialFailure(err error, o *outage) {
	if o.began.IsZero() {
		o.began, o.level = time.Now(), zerolog.InfoLevel
	}
	level := zerolog.InfoLevel
	if time.Since(o.began) >= outageWarningDelay {
		level = zerolog.WarnLevel
	}
	changed := p.setError(err)
	if changed || level != o.level {
		p.log.WithLevel(level).Err(err).Str("address", p.address()).Msg("cannot connect to peer")
	}
	o.level = level
}

// reportIfExpelled tells the Receiver if err means that the peer has permanently rejected this node.
func (p *peer) reportIfExpelled(err error) {
	var r *RejectedError
	if !errors.As(err, &r) || r.Rejection != RejectedDirectory || p.ctx.Err() != nil {
		return
	}
	err = r
	if strings.HasPrefix(r.Text, removedPrefix) {
		err = fmt.Errorf("%w: %w", raftnode.ErrRemoved, r)
	}
	_ = p.t.callWithRecover(p.id, func() { p.t.receiver.Expelled(p.id, err) })
}

// reportLost tells the receiver that the peer's process has probably ended.
func (p *peer) reportLost() {
	if p.ctx.Err() == nil {
		_ = p.t.callWithRecover(p.id, func() { p.t.receiver.PeerLost(p.id) })
	}
}

// setQueueing sets whether messages for the peer are accepted. Turning it off drops the queued messages, so that a new
// connection never starts with stale messages.
func (p *peer) setQueueing(on bool) {
	p.mu.Lock()
	p.queueing = on
	p.mu.Unlock()
	if !on {
		p.droppedDisconnected.Add(uint64(p.router.clear(p.reportDrop)))
	}
}

var errAddressChanged = errors.New("the peer has a new address")

// setAddresses replaces the peer's addresses. The current connection is kept if its address is still listed.
func (p *peer) setAddresses(addresses []string) {
	p.mu.Lock()
	changed := !slices.Equal(p.addresses, addresses)
	used := p.addressLocked()
	index := slices.Index(addresses, used)
	p.addresses, p.addressIndex = addresses, max(0, index)
	out := p.out
	p.mu.Unlock()
	if !changed {
		return
	}
	if out != nil && index < 0 {
		out.fail(errAddressChanged)
		_ = out.Close()
	}
	p.dialNow()
}

// advanceAddress selects the peer's next address after an attempt to dial the given address failed.
func (p *peer) advanceAddress(failed string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.addresses); n > 0 && p.addressLocked() == failed {
		p.addressIndex = (p.addressIndex + 1) % n
	}
}

// dialNow ends the backoff before the next connection attempt.
func (p *peer) dialNow() {
	select {
	case p.redial <- struct{}{}:
	default:
	}
}

func (p *peer) address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addressLocked()
}

// addressLocked expects p.mu to be held.
func (p *peer) addressLocked() string {
	if len(p.addresses) == 0 {
		return ""
	}
	return p.addresses[p.addressIndex]
}

// setError records the peer's latest connection error, and reports whether its text differs from the previous error.
func (p *peer) setError(err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := p.lastError != err.Error()
	p.lastError = err.Error()
	return changed
}
