package sdk

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/conch-lock/conch/api"
)

// watchBytes bounds the bytes that one watch keeps for its consumer.
const watchBytes = 16 << 20

// revisionBytes bounds one revision that comes in several responses.
const revisionBytes = 256 << 20

// WatchOption configures a watch.
type WatchOption interface{ watch(*watchOptions) }

// watchOption is one of watches alone.
type watchOption func(*watchOptions)

func (f watchOption) watch(o *watchOptions) { f(o) }

// StartOption is an option for both watches and observers.
type StartOption interface {
	WatchOption
	ObserveOption
}

// startOption is that of FromRevision.
type startOption uint64

func (rev startOption) watch(o *watchOptions)     { o.from = uint64(rev) }
func (rev startOption) observe(o *observeOptions) { o.from = uint64(rev) }

type watchOptions struct {
	space    Space
	from     uint64
	prev     bool
	noPut    bool
	noDelete bool
	progress bool
	inPlace  bool // also one batch without events, when the watch is in place

	onConnection func(error) // nil: the connection state is not reported
}

// WatchSpace watches the given space instead of Keys.
func WatchSpace(s Space) WatchOption { return watchOption(func(o *watchOptions) { o.space = s }) }

// FromRevision delivers every change starting at rev. Without it, or if rev is 0, a watch delivers the changes
// after its creation, and an observer starts with the current leader.
func FromRevision(rev uint64) StartOption { return startOption(rev) }

// WithPrev includes the previous version of the key in each event.
func WithPrev() WatchOption { return watchOption(func(o *watchOptions) { o.prev = true }) }

// NoPuts filters out put events.
func NoPuts() WatchOption { return watchOption(func(o *watchOptions) { o.noPut = true }) }

// NoDeletes filters out delete events.
func NoDeletes() WatchOption { return watchOption(func(o *watchOptions) { o.noDelete = true }) }

// WithProgress enables progress notifications, which are batches without events. One is delivered when the watch is
// created, and more periodically while nothing changes.
func WithProgress() WatchOption { return watchOption(func(o *watchOptions) { o.progress = true }) }

// whenInPlace also delivers a batch without events when the watch is in place.
func whenInPlace() WatchOption { return watchOption(func(o *watchOptions) { o.inPlace = true }) }

// Batch holds the events of one or more complete revisions, in order.
type Batch struct {
	Events   []Event
	Revision uint64 // all events up to this revision have been delivered
}

// Event is one change of one key.
type Event struct {
	Deleted bool
	KV      KeyValue
	Prev    *KeyValue // set with WithPrev; nil if the key did not exist
	Time    time.Time // on the Raft leader's clock
}

// Watch yields every change in a range, in order and in complete revisions. It continues across reconnects without
// gaps or duplicates, until ctx is done or the loop exits.
//
// Unless the loop exits, the last element is an error: the context's error, ErrCompacted if the revision to resume
// from has been compacted, ErrFutureRevision if it is beyond the next revision, or another error from the cluster.
// If the cluster was recreated or restored meanwhile, the error also matches ErrCellReplaced.
//
// A watch leaves a node that has lost contact with the quorum, and resumes on another node. While no node has a
// quorum, the watch retries. [OnConnectionChange] reports that.
//
// ErrLagging is the only error that does not end the iteration. Watches share the client's connection with locks,
// so a slow consumer must not block it. Each watch therefore buffers at most Config.WatchBuffer batches. When the
// buffer is full, the client cancels the watch. The consumer receives the buffered batches and then ErrLagging,
// with the revision to resume from in [Error.Revision]. If the loop continues, the watch resumes from that
// revision, and no change is lost unless it has been compacted.
func (c *Client) Watch(ctx context.Context, keys KeyRange, opts ...WatchOption) iter.Seq2[Batch, error] {
	var o watchOptions
	for _, opt := range opts {
		opt.watch(&o)
	}
	return func(yield func(Batch, error) bool) {
		w := &watch{of: c.watches, keys: keys, opts: o, next: o.from, signal: make(chan struct{}, 1)}
		c.mu.Lock()
		if c.closing {
			c.mu.Unlock()
			yield(Batch{}, &Error{Op: "watch", Name: keys.name(), Code: CodeUnavailable, Definite: true, cause: ErrClosed})
			return
		}
		c.watches.add(w)
		c.mu.Unlock()
		defer w.stop()
		for {
			w.reportConnection()
			b, err, ok := w.take()
			switch {
			case ok && err == nil:
				if !yield(b, nil) {
					return
				}
			case ok:
				if !yield(Batch{}, err) || !errors.Is(err, ErrLagging) {
					return
				}
				w.resume()
			default:
				select {
				case <-w.signal:
				case <-ctx.Done():
					yield(Batch{}, &waitError{op: "watch", name: keys.name(), ctx: causeOf(ctx)})
					return
				}
			}
		}
	}
}

// watches are the client's watches, across connections.
type watches struct {
	*core
	conns *connector
	calls *calls

	all    map[*watch]struct{}
	placed map[uint64]*watch // by the id of the request on the current connection
}

// add keeps a new watch and puts it in place.
func (c *watches) add(w *watch) {
	c.all[w] = struct{}{}
	if len(c.all) == 1 || w.opts.onConnection != nil {
		c.wakeBy(c.cfg.Now()) // to begin the checks of the connection
	}
	c.place(w)
}

// placeAll puts all watches in place on a new connection.
func (c *watches) placeAll() {
	for w := range c.all {
		c.place(w)
	}
}

// reject ends all watches because the client's credential is rejected.
func (c *watches) reject() {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.conns.dialer.rejection()
	if err == nil {
		return
	}
	for w := range c.all {
		if w.err == nil {
			w.err = &Error{Op: "watch", Name: w.keys.name(), Code: CodeUnauthenticated, Definite: true, Revision: w.next, Message: err.Error()}
			w.notify()
		}
	}
}

// detach notes that the connection is over, and with it the watches on it.
func (c *watches) detach() {
	for w := range c.all {
		w.id = 0
	}
	clear(c.placed)
}

// tend puts watches in place again that were refused for a while, updates their connection
// state, and returns when to look again.
func (c *watches) tend(now time.Duration) time.Duration {
	next := never
	for w := range c.all {
		if w.due != 0 && w.due <= now {
			w.due = 0
			c.place(w)
		} else if w.due != 0 {
			next = min(next, w.due)
		}
		if w.opts.onConnection != nil {
			next = min(next, w.checkConnection(now))
		}
	}
	return next
}

// watch is one watch. core.mu guards its fields below signal.
type watch struct {
	of     *watches
	keys   KeyRange
	opts   watchOptions
	signal chan struct{} // has one element when there is something to take

	id     uint64 // of the request on this link; 0: not in place
	next   uint64 // revision to go on from; 0: not known yet, from now
	life   uint64 // of the cell that next is a revision of; 0: not known
	buffer []Batch
	bytes  int
	sizes  []int
	// partial are events of a revision that is not delivered as a whole yet.
	partial      []Event
	partialBytes int
	lagging      bool
	err          error         // it is over, once the buffer is taken
	due          time.Duration // when to put it in place again; 0: not after a pause
	pause        *backoff.ExponentialBackOff
	connection   watchConnection
}

// place asks for a watch on the current connection.
func (c *watches) place(w *watch) {
	if c.conns.current == nil || w.id != 0 || w.lagging || w.err != nil {
		return
	}
	if life := c.conns.current.Life; life != 0 {
		if w.next != 0 && w.life != 0 && w.life != life {
			w.err = &Error{Op: "watch", Name: w.keys.name(), Code: CodeCompacted, Definite: true, Revision: 1, cause: ErrCellReplaced,
				Message: fmt.Sprintf("%v: revision %d is from before that", ErrCellReplaced, w.next)}
			w.notify()
			return
		}
		w.life = life
	}
	w.id, w.due = c.calls.nextID(), 0
	w.partial, w.partialBytes = nil, 0
	c.placed[w.id] = w
	c.conns.current.push(outgoing{req: &api.Request{Id: w.id, Op: &api.Request_Watch{Watch: &api.WatchRequest{
		Cell: c.cfg.Cell, Space: api.Space(w.opts.space), Key: []byte(w.keys.Key), RangeEnd: []byte(w.keys.End),
		FromRevision: w.next, Prev: w.opts.prev, NoPut: w.opts.noPut, NoDelete: w.opts.noDelete,
		Progress: true, // always, so that a quiet watch can go on from a revision that is not compacted
	}}}})
}

// displace cancels the watch on the connection.
func (w *watch) displace() {
	if w.id == 0 {
		return
	}
	delete(w.of.placed, w.id)
	if w.of.conns.current != nil {
		w.of.conns.current.push(outgoing{req: &api.Request{Op: &api.Request_CancelWatch{CancelWatch: &api.CancelWatchRequest{Watch: w.id}}}})
	}
	w.id = 0
}

// receive handles a response.
func (w *watch) receive(r *api.Response, now time.Duration) {
	if r.GetError() != nil {
		w.refused(fromWire("watch", w.keys.name(), r.GetError()), now)
		return
	}
	w.pause = nil
	if w.connection.rejection != nil {
		w.connection.rejection = nil
		w.of.conns.current.refusedSince = 0
		w.of.wakeBy(now)
	}
	resp := r.GetWatch()
	if resp.GetStarted() && w.next == 0 {
		w.next = resp.GetRevision() + 1
	}
	for _, e := range resp.GetEvents() {
		if rev := e.GetKv().GetModRevision(); rev != 0 && rev < w.next {
			continue // delivered before
		}
		ev := Event{Deleted: e.GetDeleted(), Prev: keyValuePtr(e.GetPrev()), Time: time.UnixMilli(e.GetUnixMs())}
		if e.GetKv() != nil {
			ev.KV = keyValueOf(e.GetKv())
		}
		w.partial = append(w.partial, ev)
	}
	w.partialBytes += resp.SizeVT()
	if resp.GetStarted() {
		// In place from where it was asked for, and nothing delivered yet.
		if w.opts.progress || w.opts.inPlace {
			w.opts.inPlace = false
			w.keep(Batch{Revision: w.next - 1}, 0)
		}
		return
	}
	// A revision too large for one response comes in several, of which only
	// the last says that it is delivered. Until then it is put aside, so that
	// a connection that breaks in between repeats no half of it.
	whole := 0
	for whole < len(w.partial) && w.partial[whole].KV.ModRevision <= resp.GetRevision() {
		whole++
	}
	b := Batch{Revision: resp.GetRevision(), Events: w.partial[:whole:whole]}
	w.partial = w.partial[whole:]
	size := 0
	if len(w.partial) == 0 {
		w.partial, size, w.partialBytes = nil, w.partialBytes, 0
	}
	w.next = max(w.next, b.Revision+1)
	if len(b.Events) > 0 || w.opts.progress && len(w.partial) == 0 {
		w.keep(b, size)
	}
	if w.partialBytes > revisionBytes {
		w.displace()
		w.err = &Error{Op: "watch", Name: w.keys.name(), Code: CodeLimitReached, Definite: true, Revision: w.next,
			Message: fmt.Sprintf("the changes of revision %d exceed %d bytes: watch a smaller range, or omit the previous versions", w.next, revisionBytes)}
		w.notify()
	}
}

// keep puts a batch into the buffer, and takes the watch down when that is
// full.
func (w *watch) keep(b Batch, size int) {
	w.buffer, w.sizes, w.bytes = append(w.buffer, b), append(w.sizes, size), w.bytes+size
	if len(w.buffer) >= w.of.cfg.WatchBuffer || w.bytes >= watchBytes {
		w.lagging = true
		w.displace()
	}
	w.notify()
}

// refused handles an error answer, which ends the watch on this connection.
func (w *watch) refused(err *Error, now time.Duration) {
	delete(w.of.placed, w.id)
	w.id = 0
	switch err.Code {
	case CodeLagging:
		w.lagging = true
		if w.next == 0 {
			w.next = err.Revision
		}
	case CodeNoLeader, CodeUnavailable, CodeOverloaded, CodeUnknownOutcome:
		w.retry(err, now)
		return
	default:
		w.err = err
	}
	w.notify()
}

// retry puts the watch in place again after a pause.
func (w *watch) retry(err *Error, now time.Duration) {
	if w.of.conns.current != nil && (err.Code == CodeNoLeader || err.Code == CodeUnavailable) {
		w.of.conns.current.inTrouble(err)
	}
	if w.connection.rejection == nil {
		w.of.wakeBy(now)
	}
	w.connection.rejection = err
	if w.pause == nil {
		w.pause = newBackoff(50*time.Millisecond, 2*time.Second)
	}
	w.due = now + max(w.pause.NextBackOff(), min(err.RetryAfter, time.Minute))
	w.of.wakeBy(w.due)
}

// take returns the next batch, or the error once all are taken, or nothing. Locks mu.
func (w *watch) take() (Batch, error, bool) {
	w.of.mu.Lock()
	defer w.of.mu.Unlock()
	if len(w.buffer) > 0 {
		b := w.buffer[0]
		w.bytes -= w.sizes[0]
		w.buffer[0] = Batch{}
		w.buffer, w.sizes = w.buffer[1:], w.sizes[1:]
		return b, nil, true
	}
	switch {
	case w.err != nil:
		return Batch{}, w.err, true
	case w.lagging:
		return Batch{}, &Error{Op: "watch", Name: w.keys.name(), Code: CodeLagging, Definite: true, Revision: w.next,
			Message: "the consumer fell behind"}, true
	}
	return Batch{}, nil, false
}

// resume puts the watch in place again after it lagged. Locks mu.
func (w *watch) resume() {
	w.of.mu.Lock()
	defer w.of.mu.Unlock()
	w.lagging = false
	w.of.place(w)
}

// stop forgets the watch. Locks mu.
func (w *watch) stop() {
	w.of.mu.Lock()
	defer w.of.mu.Unlock()
	w.displace()
	delete(w.of.all, w)
}

// fail ends the watch.
func (w *watch) fail(cause error) {
	if w.err == nil {
		w.err = &Error{Op: "watch", Name: w.keys.name(), Code: CodeUnavailable, cause: cause}
	}
	w.notify()
}

// notify wakes the consumer.
func (w *watch) notify() { signal(w.signal) }
