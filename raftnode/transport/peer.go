package transport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/conch-lock/conch/raftnode"
	"github.com/rs/zerolog"
)

// peer is another node: what is sent to it, and the connection it is sent on.
type peer struct {
	t     *Transport
	id    raftnode.NodeID
	log   zerolog.Logger
	queue *queue
	kick  chan struct{} // has a token when dialing now is worth it
	counters

	ctx    context.Context // ends when the peer is removed or the transport closed
	cancel context.CancelFunc

	mu        sync.Mutex
	addresses []string // none: nothing is dialed
	current   int      // which of them is dialed next, or is connected to
	holding   bool     // messages are queued: there is a connection or one is being tried
	connected bool
	out       *conn              // the connection to the peer, also while shaking hands
	sender    *sender            // writes the queue to it; nil: not connected
	in        *conn              // the connection from the peer that messages come on
	taken     map[*conn]struct{} // connections from the peer, those of snapshots too
	lastError string
	sending   map[raftnode.GroupID]struct{} // snapshots
	receiving map[raftnode.GroupID]struct{}
}

// logOf names the node in each line: its name may be known later than its id.
func (t *Transport) logOf(id raftnode.NodeID) zerolog.Logger {
	log := t.log.With().Stringer("peer", id).Logger()
	if t.cfg.Name == nil {
		return log
	}
	return log.Hook(zerolog.HookFunc(func(e *zerolog.Event, _ zerolog.Level, _ string) { e.Str("peer_name", t.cfg.Name(id)) }))
}

func newPeer(t *Transport, id raftnode.NodeID, addresses ...string) *peer {
	p := &peer{
		t:         t,
		id:        id,
		log:       t.logOf(id),
		queue:     newQueue(t.cfg.Urgent, t.cfg.App, t.cfg.Bulk),
		kick:      make(chan struct{}, 1),
		addresses: addresses,
		holding:   len(addresses) > 0,
		taken:     map[*conn]struct{}{},
		sending:   map[raftnode.GroupID]struct{}{},
		receiving: map[raftnode.GroupID]struct{}{},
	}
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	return p
}

// put queues a frame, or counts it as dropped and reports false.
func (p *peer) put(l Lane, f frame) bool {
	if least := f.atLeast(); least > p.t.cfg.MaxMessageBytes {
		p.tooLarge(&f, least)
		return false
	}
	// Under the lock, so that nothing is queued behind a clear.
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.holding {
		p.droppedLost.Add(1)
		return false
	}
	if !p.queue.put(l, f) {
		p.droppedFull.Add(1)
		return false
	}
	return true
}

// directBytes is the most that flush writes itself.
const directBytes = 64 << 10

// flush writes what is queued on the caller's goroutine if that does not block, or
// wakes the writer goroutine.
func (p *peer) flush() {
	messages, bytes := p.queue.size()
	if messages == 0 {
		return
	}
	p.mu.Lock()
	s := p.sender
	p.mu.Unlock()
	if s == nil || bytes > directBytes || !s.out.conn.Now(s.next) {
		p.queue.wake()
	}
}

func (p *peer) tooLarge(f *frame, size int) {
	p.droppedTooLarge.Add(1)
	p.log.Error().Stringer("group", f.group).Int("bytes", size).Int("allowed", p.t.cfg.MaxMessageBytes).
		Msg("message dropped: too large")
}

// remove ends the connections to and from the peer.
func (p *peer) remove() {
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.taken {
		_ = c.Close()
	}
}

// run keeps a connection to the peer for as long as it is one.
func (p *peer) run() {
	pause := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(p.t.cfg.RetryMin),
		backoff.WithMaxInterval(p.t.cfg.RetryMax),
		backoff.WithMultiplier(2),
		backoff.WithMaxElapsedTime(0))
	var unexplained bool // a connection was lost in silence: being refused now explains it
	for p.ctx.Err() == nil {
		address := p.address()
		if address == "" {
			p.wait(0)
			continue
		}
		p.hold(true)
		ready, err := p.session(address)
		p.hold(false)
		switch {
		case p.ctx.Err() != nil:
		case ready:
			pause.Reset()
			unexplained = p.lost(err)
		default:
			p.dialFailures.Add(1)
			p.failed(err)
			p.dialNext(address)
			p.expelled(err)
			if unexplained && errors.Is(err, syscall.ECONNREFUSED) {
				unexplained = false
				p.reportLost()
			}
		}
		if p.ctx.Err() == nil {
			p.wait(pause.NextBackOff())
		}
	}
	p.hold(false)
}

// wait returns after d, when dialing is worth it again, or when the peer is no
// more. A d of 0 stands for ever.
func (p *peer) wait(d time.Duration) {
	var expired <-chan time.Time
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-p.ctx.Done():
	case <-p.kick:
	case <-expired:
	}
}

// lost tells that a connection which was ready has ended. It reports whether
// that was in silence.
func (p *peer) lost(err error) (silent bool) {
	if closedByPeer(err) {
		p.broken.Add(1)
		p.reportLost()
		p.log.Warn().Err(err).Msg("connection to peer lost")
		p.setError(err)
		return false
	}
	p.setError(err)
	if errors.Is(err, errMoved) {
		p.log.Info().Err(err).Msg("connection to peer closed")
		return false
	}
	p.silent.Add(1)
	p.log.Warn().Err(err).Msg("connection to peer closed")
	return refusal(p.id, err) == nil
}

// failed logs an attempt that failed, unless the one before failed alike.
func (p *peer) failed(err error) {
	if p.setError(err) {
		p.log.Warn().Err(err).Str("address", p.address()).Msg("cannot connect to peer")
	}
}

// expelled tells the receiver when the peer will not have this node any more.
func (p *peer) expelled(err error) {
	var r *RefusedError
	if !errors.As(err, &r) || r.Refusal != RefusedDirectory || p.ctx.Err() != nil {
		return
	}
	if err = r; strings.HasPrefix(r.Text, removedText) {
		err = fmt.Errorf("%w: %w", raftnode.ErrRemoved, r)
	}
	_ = p.t.guard(p.id, func() { p.t.receiver.Expelled(p.id, err) })
}

// reportLost tells the receiver that the peer's process has probably ended.
func (p *peer) reportLost() {
	if p.ctx.Err() == nil {
		_ = p.t.guard(p.id, func() { p.t.receiver.PeerLost(p.id) })
	}
}

// hold says whether messages are queued from here on. What is queued when they
// no longer are is dropped: what is sent on one connection has no old messages
// before it.
func (p *peer) hold(on bool) {
	p.mu.Lock()
	p.holding = on
	p.mu.Unlock()
	if !on {
		n := p.queue.clear(func(g raftnode.GroupID) { p.t.notices.add(g, p.id) })
		p.droppedLost.Add(uint64(n))
	}
}

var errMoved = errors.New("the peer has a new address")

// setAddresses keeps a connection whose address is still among them.
func (p *peer) setAddresses(addresses []string) {
	p.mu.Lock()
	changed := !slices.Equal(p.addresses, addresses)
	used := p.addressLocked()
	stays := slices.Index(addresses, used)
	p.addresses, p.current = addresses, max(0, stays)
	out := p.out
	p.mu.Unlock()
	if !changed {
		return
	}
	if out != nil && stays < 0 {
		out.fail(errMoved)
		_ = out.Close()
	}
	p.dialNow()
}

// dialNext has the next address dialed after one that failed.
func (p *peer) dialNext(failed string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.addresses); n > 0 && p.addressLocked() == failed {
		p.current = (p.current + 1) % n
	}
}

// dialNow ends the pause before the next attempt to connect.
func (p *peer) dialNow() {
	select {
	case p.kick <- struct{}{}:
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
	return p.addresses[p.current]
}

// setError reports whether the error reads differently from the last one.
func (p *peer) setError(err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := p.lastError != err.Error()
	p.lastError = err.Error()
	return changed
}
