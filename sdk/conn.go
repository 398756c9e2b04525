package sdk

import (
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/link"
)

const (
	// Bounds of one message, of which the server takes at most 4 MiB.
	frameRequests = 1024
	frameBytes    = 1 << 20
)

// conn is a connection of the client: what is queued for it, what awaits an answer
// on it, and whether its node still serves.
type conn struct {
	*link.Link
	*core
	conns *connector

	wake     chan struct{}  // has one element when there may be something to write
	suspects chan struct{}  // has one element when another node is to be tried
	proven   chan struct{}  // has one element when a keep-alive was acknowledged
	running  sync.WaitGroup // reader and writer

	// Guarded by core.mu.
	leader       *api.LeaderHint
	queue        []outgoing
	frame        api.ClientFrames // that Next returned last
	compactAt    int              // length of the queue from which on it is compacted
	beats        []*Session       // to be kept alive by the next frame
	inFlight     int              // calls sent and unanswered
	onceInFlight int              // those of them that cannot be repeated
	holdOnce     bool             // send none of those: the client is about to move
	drained      chan struct{}    // closed when the last of those is answered; nil: nothing waits for that
	endMove      func()           // ends a move to the leader; nil: none is under way
	suspectSince time.Duration    // since when another node is tried beside it; 0: none is
	ackedAt      time.Duration    // when a keep-alive was last acknowledged
	adoptedAt    time.Duration    // when it became the client's
	heardAt      time.Duration    // when a message last came in
	waitingSince time.Duration    // since when something is in flight
	pingedAt     time.Duration    // when a ping went out that is unanswered; 0: none
	searchedAt   time.Duration    // when unanswered requests were last looked for
	refusedSince time.Duration    // since when the node refuses everything; 0: it does not
	refusal      error            // its last refusal
	quorum       quorumCheck
}

// outgoing is a request in the queue of a connection; call is nil for requests
// without an answer of their own.
type outgoing struct {
	req  *api.Request
	call *call
}

// start runs the reader and the writer.
func (l *conn) start() {
	l.running.Go(func() { l.Write(l, l.wake) })
	l.running.Go(func() { l.Read(l) })
	l.warnOfExpiry(l.Soon, l.Expires)
	if l.Expires > 0 {
		l.running.Go(l.renewCredential)
	}
}

// shut closes the connection and waits for its goroutines. Not with mu held.
func (l *conn) shut() {
	l.Close(ErrClosed)
	l.running.Wait()
}

// push queues a request for the writer.
func (l *conn) push(o outgoing) {
	l.add(o)
	l.nudge()
}

// add queues a request without waking the writer.
func (l *conn) add(o outgoing) {
	if len(l.queue) > max(4*frameRequests, l.compactAt) {
		l.compact()
	}
	l.queue = append(l.queue, o)
}

// idle reports whether nothing awaits an answer and nothing is queued.
func (l *conn) idle() bool { return l.inFlight == 0 && len(l.queue) == 0 && len(l.beats) == 0 }

// queueBeat has the next frame carry a keep-alive of a session.
func (l *conn) queueBeat(s *Session) {
	l.beats = append(l.beats, s)
	l.nudge()
}

// compact drops requests that are over, which would pile up while the peer does not
// read. The next time is when the queue has doubled.
func (l *conn) compact() {
	kept := l.queue[:0]
	for _, o := range l.queue {
		if o.call == nil || !o.call.over {
			kept = append(kept, o)
		}
	}
	clear(l.queue[len(kept):])
	l.queue, l.compactAt = kept, 2*len(kept)
}

// nudge wakes the writer. Needs no lock.
func (l *conn) nudge() { signal(l.wake) }

// writeNow writes what is queued on the caller's goroutine, or wakes the writer if
// that would block. Not with mu held.
func (l *conn) writeNow() {
	if !l.WriteNow(l) {
		l.nudge()
	}
}

// Urgent reports whether keep-alives wait to be sent. Locks mu.
func (l *conn) Urgent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.beats) > 0
}

// Next collects what is queued into one message, keep-alives first; nil: nothing is. The message
// is valid until the next call. Locks mu.
func (l *conn) Next() *api.ClientFrames {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns.current != l {
		return nil
	}
	now := l.cfg.Now()
	frame := &l.frame
	clear(frame.Requests)
	frame.Requests = frame.Requests[:0]
	size := 0
	for len(l.beats) > 0 && len(frame.Requests) < frameRequests && size < frameBytes {
		n := min(len(l.beats), 1024)
		req := &api.KeepAliveRequest{Cell: l.cfg.Cell, Sessions: make([]*api.KeepAlive, 0, n)}
		for _, s := range l.beats[:n] {
			if s.err == nil {
				req.Sessions = append(req.Sessions, s.beats.send(now))
			}
		}
		clear(l.beats[:n])
		l.beats = l.beats[n:]
		if len(req.Sessions) > 0 {
			frame.Requests = append(frame.Requests, &api.Request{Op: &api.Request_KeepAlive{KeepAlive: req}})
			size += 24 * n
		}
	}
	taken := 0
	var held []outgoing
	for _, o := range l.queue {
		if len(frame.Requests) == frameRequests {
			break
		}
		if o.call != nil && (o.call.over || o.call.on == l) {
			taken++
			continue
		}
		if l.holdOnce && o.call != nil && o.call.kind == once {
			held = append(held, o)
			taken++
			continue
		}
		n := o.req.SizeVT() + 8
		if size+n > frameBytes && len(frame.Requests) > 0 {
			break
		}
		size += n
		taken++
		frame.Requests = append(frame.Requests, o.req)
		if o.call != nil {
			o.call.sentOn(l, now)
		}
	}
	clear(l.queue[:taken])
	switch rest := l.queue[taken:]; {
	case len(held) > 0:
		l.queue = append(held, rest...)
	case len(rest) > 0:
		l.queue = rest
	case cap(l.queue) <= frameRequests && l.compactAt == 0:
		l.queue = l.queue[:0]
	default: // a burst does not hold memory for ever
		l.queue, l.compactAt = nil, 0
	}
	if len(frame.Requests) == 0 {
		return nil
	}
	return frame
}

// awaits notes that a call of that kind was sent.
func (l *conn) awaits(k kind, now time.Duration) {
	if l.inFlight++; l.inFlight == 1 {
		l.waitingSince = now
		l.wakeBy(now + l.cfg.SilenceTimeout/3)
	}
	if k == once {
		l.onceInFlight++
	}
}

// settled notes that a call of that kind has its answer, or awaits none here.
func (l *conn) settled(k kind) {
	l.inFlight--
	if k != once {
		return
	}
	if l.onceInFlight--; l.onceInFlight == 0 && l.drained != nil {
		close(l.drained)
		l.drained = nil
	}
}

// holdBack sends no more calls that cannot be repeated. The channel is closed when the
// last one is answered; nil: none is under way.
func (l *conn) holdBack() <-chan struct{} {
	l.holdOnce = true
	if l.onceInFlight > 0 {
		l.drained = make(chan struct{})
	}
	return l.drained
}

// goOn sends the calls that were held back.
func (l *conn) goOn() {
	l.holdOnce, l.drained = false, nil
	l.nudge()
}
