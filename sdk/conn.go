package sdk

import (
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/slowlink"
	"github.com/conch-lock/conch/sdk/internal/link"
)

const (
	// These limits apply to one message to the server, which accepts at most 4 MiB.
	maxFrameRequests = 1024
	maxFrameBytes    = 1 << 20
)

// conn is the client's state for one connection: the send queue, the requests in flight, and the health of the node.
type conn struct {
	*link.Link
	*core
	conns           *connector
	authenticatedAt time.Duration // the time from which CredentialTTL counts

	wake           chan struct{}  // signaled when there may be something to write
	suspected      chan struct{}  // signaled when the connector should try another node
	keepAliveAcked chan struct{}  // signaled when the node acknowledges a keep-alive
	goroutines     sync.WaitGroup // the reader, the writer and the credential renewal
	startedReading sync.Once

	// Guarded by core.mu.
	leader                *api.LeaderHint
	queue                 []queuedRequest
	frame                 api.ClientFrames  // the message that Next returned last, reused to avoid allocations
	writing               []*call           // the calls in frame that finish once it is written
	compactAt             int               // queue length above which compactQueueLocked runs next
	keepAliveQueue        []keepAliveSource // the keep-alives that go into the next message
	inFlight              int               // number of calls that are waiting for a response
	nonIdempotentInFlight int               // number of those calls that are unsafe to retry
	draining              bool              // non-idempotent calls are held back, because the client is about to switch nodes
	drained               chan struct{}     // closed when no non-idempotent call is in flight any more; nil unless a drain is waiting
	cancelLeisure         func()            // cancels the work that only a healthy connection has time for; see whileHealthy
	suspectSince          time.Duration     // when the client began to look for another node; 0 if it is not looking
	missedClaimEvent      bool              // a claim event has arrived while another connection was the current one
	ackedAt               time.Duration     // when a keep-alive was last acknowledged
	adoptedAt             time.Duration     // when this became the client's current connection
	// busyUntil says until when responses may be slow, because of other reconnecting clients or a slow link; 0 for a planned connection.
	busyUntil        time.Duration
	transferUntil    time.Duration // until when a large request may be on its way to the node, or between the nodes
	lastReceivedAt   time.Duration // when the last message arrived
	servedAt         time.Duration // when a request that is not connScoped last succeeded
	latency          time.Duration // how long recent responses took, with more weight on slow ones
	waitingSince     time.Duration // when inFlight last rose from 0
	overdueCheckedAt time.Duration // when the client last scanned for overdue requests
	quorum           quorumCheck
	exchangeID       uint64             // the ID of the request for which exchange waits; 0 if there is none
	exchanged        chan *api.Response // receives the response to that request
}

// queuedRequest is an entry in a connection's send queue. call is nil if callTable does not track the request, as for watches
// and probes.
type queuedRequest struct {
	req  *api.Request
	call *call
	// renewed is set for a large request once the keep-alives that precede it are queued.
	renewed bool
}

// start starts the connection's goroutines.
func (l *conn) start() {
	l.goroutines.Go(func() { l.Write(l, l.wake) })
	l.startReading()
	if l.CredentialTTL > 0 { // A standby has used up a part of the time.
		l.CredentialTTL = max(l.CredentialTTL-(l.adoptedAt-l.authenticatedAt), time.Millisecond)
		l.goroutines.Go(l.renewCredential)
	}
	l.warnOfExpiry(l.CredentialExpiresSoon, l.CredentialTTL)
}

// startReading starts the reader, which a standby needs before it is adopted.
func (l *conn) startReading() {
	l.startedReading.Do(func() { l.goroutines.Go(func() { l.Read(l) }) })
}

// allowSlowResponses keeps slow responses from shortening the quorum check; see busySilenceFactor. Call it before the
// connection is adopted.
func (l *conn) allowSlowResponses() {
	l.busyUntil = l.cfg.Now() + busySilenceFactor*l.cfg.SilenceTimeout
}

// closeAndWait closes the connection and waits for its goroutines. The caller must not hold mu.
func (l *conn) closeAndWait() {
	l.Close(ErrClosed)
	l.goroutines.Wait()
}

// enqueueAndWakeLocked queues a request and wakes the writer.
func (l *conn) enqueueAndWakeLocked(o queuedRequest) {
	l.enqueueLocked(o)
	l.wakeWriter()
}

// enqueueLocked queues a request without waking the writer.
func (l *conn) enqueueLocked(o queuedRequest) {
	if len(l.queue) > max(4*maxFrameRequests, l.compactAt) {
		l.compactQueueLocked()
	}
	l.queue = append(l.queue, o)
}

// idleLocked reports whether the connection has no requests in flight and none queued.
func (l *conn) idleLocked() bool {
	return l.inFlight == 0 && len(l.queue) == 0 && len(l.keepAliveQueue) == 0
}

// queueKeepAliveLocked adds a keep-alive to the next message.
func (l *conn) queueKeepAliveLocked(source keepAliveSource) {
	l.keepAliveQueue = append(l.keepAliveQueue, source)
	l.wakeWriter()
}

// compactQueueLocked drops finished calls from the send queue, where they would pile up while the server does not read. It runs again
// when the queue has doubled.
func (l *conn) compactQueueLocked() {
	kept := l.queue[:0]
	for _, o := range l.queue {
		if o.call == nil || !o.call.finished {
			kept = append(kept, o)
		}
	}
	clear(l.queue[len(kept):])
	l.queue, l.compactAt = kept, 2*len(kept)
}

// wakeWriter tells the writer goroutine to check the send queue.
func (l *conn) wakeWriter() { signal(l.wake) }

// writeNow writes the queued requests on the calling goroutine, or wakes the writer if the write would block. The caller must
// not hold mu.
func (l *conn) writeNow() {
	if !l.WriteNow(l) {
		l.wakeWriter()
	}
}

// Urgent reports whether keep-alives wait to be sent.
func (l *conn) Urgent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.keepAliveQueue) > 0
}

// Next collects queued requests into one message, keep-alives first. It returns nil if nothing is queued. The message is valid
// until the next call.
func (l *conn) Next() *api.ClientFrames {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns.current != l {
		return nil
	}
	for _, ca := range l.writing { // The previous message has been written.
		l.conns.calls.completeLocked(ca, nil, nil)
	}
	l.writing = nil
	now := l.cfg.Now()
	frame := &l.frame
	clear(frame.Requests)
	frame.Requests = frame.Requests[:0]
	size := 0
	for len(l.keepAliveQueue) > 0 && len(frame.Requests) < maxFrameRequests && size < maxFrameBytes {
		n := min(len(l.keepAliveQueue), 1024)
		req := &api.KeepAliveRequest{Cell: l.cfg.Cell, Sessions: make([]*api.KeepAlive, 0, n)}
		for _, source := range l.keepAliveQueue[:n] {
			if keepAlive := source.nextMessageLocked(now); keepAlive != nil {
				req.Sessions = append(req.Sessions, keepAlive)
			}
		}
		clear(l.keepAliveQueue[:n])
		l.keepAliveQueue = l.keepAliveQueue[n:]
		if len(req.Sessions) > 0 {
			frame.Requests = append(frame.Requests, &api.Request{Op: &api.Request_KeepAlive{KeepAlive: req}})
			size += 24 * n
		}
	}
	taken := 0
	var held []queuedRequest
	for _, o := range l.queue {
		if len(frame.Requests) == maxFrameRequests {
			break
		}
		if o.call != nil && (o.call.finished || o.call.conn == l) {
			taken++
			continue
		}
		if o.call != nil && l.holdsBackLocked(o.call) {
			held = append(held, o)
			taken++
			continue
		}
		n := o.req.SizeVT() + 8
		if size+n > maxFrameBytes && len(frame.Requests) > 0 {
			break
		}
		if slowlink.IsLargeRequest(n) {
			if l.renewBeforeLocked(&l.queue[taken], now) || len(frame.Requests) > 0 {
				break // A node reads whole messages, so nothing may wait for the large request in the same message.
			}
			l.transferUntil = max(l.transferUntil, now+slowlink.MaxClientTransferTime(n))
		}
		size += n
		taken++
		frame.Requests = append(frame.Requests, o.req)
		if o.call != nil {
			o.call.markSentLocked(l, now)
			if o.call.finishOnWrite {
				l.writing = append(l.writing, o.call)
			}
		}
	}
	clear(l.queue[:taken])
	switch rest := l.queue[taken:]; {
	case len(held) > 0:
		l.queue = append(held, rest...)
	case len(rest) > 0:
		l.queue = rest
	case cap(l.queue) <= maxFrameRequests && l.compactAt == 0:
		l.queue = l.queue[:0]
	default: // Free the memory that a burst of requests has allocated.
		l.queue, l.compactAt = nil, 0
	}
	if len(frame.Requests) == 0 {
		return nil
	}
	return frame
}

// holdsBackLocked reports whether a call must wait, because a switch to another node would leave its outcome unknown.
func (l *conn) holdsBackLocked(ca *call) bool {
	isDoubtfulRetry := ca.lastRejection != nil && l.suspectSince > l.quorum.confirmedAt
	return ca.policy == nonIdempotent && (l.draining || isDoubtfulRetry)
}

// renewBeforeLocked has the sessions renewed ahead of a large request, which delays all later keep-alives. It reports whether the
// request must wait for those keep-alives.
func (l *conn) renewBeforeLocked(large *queuedRequest, now time.Duration) bool {
	if large.renewed {
		return false
	}
	large.renewed = true
	l.conns.listener.renewEarlyLocked(l, now)
	return len(l.keepAliveQueue) > 0
}

// addInFlightLocked counts a request that was sent on the connection.
func (l *conn) addInFlightLocked(k retryPolicy, now time.Duration) {
	l.inFlight++
	if l.inFlight == 1 {
		l.waitingSince = now
	}
	l.wakeByLocked(now + l.stallDelay())
	if k == nonIdempotent {
		l.nonIdempotentInFlight++
	}
}

// removeInFlightLocked stops counting a request that has completed or was abandoned.
func (l *conn) removeInFlightLocked(k retryPolicy) {
	l.inFlight--
	if l.inFlight == 0 {
		l.transferUntil = 0
	}
	if k != nonIdempotent {
		return
	}
	l.nonIdempotentInFlight--
	if l.nonIdempotentInFlight == 0 && l.drained != nil {
		close(l.drained)
		l.drained = nil
	}
}

// beginDrainLocked stops sending non-idempotent calls. It returns a channel that is closed when no such call is in flight any more, or
// nil if none is in flight now.
func (l *conn) beginDrainLocked() <-chan struct{} {
	l.draining = true
	if l.nonIdempotentInFlight > 0 {
		l.drained = make(chan struct{})
	}
	return l.drained
}

// cancelDrainLocked resumes sending the calls that beginDrainLocked held back.
func (l *conn) cancelDrainLocked() {
	l.draining, l.drained = false, nil
	l.wakeWriter()
}
