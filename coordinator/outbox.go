package coordinator

import (
	"fmt"
	"sync"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/refusal"
)

// Bounds of one frame to a client.
const (
	// frameBytes is from what size on a frame is sent; maxResponse is the largest
	// single response. A client takes up to 4 MiB.
	frameBytes  = 1 << 20
	maxResponse = 3 << 20
)

// fairQueue is how much may always wait for a client, however much waits for others.
const fairQueue = 256 << 10

// outbox is the queue of responses to one stream. Any goroutine may add, one at a time
// takes.
//
// Its bytes are those that wait and those that were taken and are not written
// yet. Beyond the limit, the outbox drops everything and the stream ends. So a client that
// reads slowly delays no other, and its queue is bounded.
type outbox struct {
	limit int
	all   *unread
	payer func() string // the tenant that its bytes count for
	wake  chan struct{} // has an element when there is something to write

	mu             sync.Mutex
	tenant         string // that counted counts for
	counted        int    // bytes that all knows of
	queue          []*api.Response
	sizes          []int
	bytes          int
	taken          int
	ended          *api.Error // why nothing can be added
	cut            bool       // the client did not read
	waitingForRoom bool       // a watch waits until there is room again
}

func newOutbox(limit int, all *unread, payer func() string) *outbox {
	return &outbox{limit: limit, all: all, payer: payer, wake: make(chan struct{}, 1)}
}

// count tells all how much waits, in steps of the size that does not count. It needs mu.
func (o *outbox) count() {
	now := o.bytes / smallAnswer * smallAnswer
	if now == o.counted {
		return
	}
	if o.counted == 0 {
		o.tenant = o.payer()
	}
	o.all.add(o.tenant, int64(now-o.counted))
	o.counted = now
}

// add queues a response without waking the writer. It reports whether that cut the
// client off.
func (o *outbox) add(r *api.Response) (cut bool) {
	size := r.SizeVT() + 8
	if size > maxResponse {
		r = tooLarge(r, size)
		size = r.SizeVT() + 8
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended != nil {
		return false
	}
	if o.bytes+size > o.limit || o.bytes+size > fairQueue && o.all.full() {
		o.ended = &api.Error{
			Code: api.Code_OVERLOADED, RetryAfterMs: refusal.RetryOverload,
			Message: "stream closed: the client did not read its responses, and the send buffer is full",
		}
		o.cut = true
		o.queue, o.sizes = nil, nil
		o.bytes = o.taken
		o.count()
		return true
	}
	o.queue = append(o.queue, r)
	o.sizes = append(o.sizes, size)
	o.bytes += size
	o.count()
	return false
}

// tooLarge replaces a response that is too large for any client.
func tooLarge(r *api.Response, size int) *api.Response {
	return &api.Response{Id: r.Id, Error: &api.Error{
		Code: api.Code_LIMIT_REACHED, // not definite: a transaction has taken effect
		Message: fmt.Sprintf("the request was applied, but its response is too large: %d bytes (limit %d); request less data at a time",
			size, maxResponse),
	}}
}

// signal wakes the writer.
func (o *outbox) signal() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// end lets the writer write what is queued, then e, and then stop.
func (o *outbox) end(e *api.Error) {
	o.mu.Lock()
	if o.ended == nil {
		o.ended = e
	}
	o.mu.Unlock()
	o.signal()
}

// close drops the rest of the queue after the writer has ended.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended == nil {
		o.ended = refusal.Unavailable("the stream is closed")
	}
	o.queue, o.sizes, o.bytes, o.taken = nil, nil, 0, 0
	o.count()
}

// take empties the queue up to the size of a frame. Once it is empty for good, ended has the
// reason.
func (o *outbox) take(into []*api.Response) (list []*api.Response, ended *api.Error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, size := 0, 0
	for n < len(o.queue) && (n == 0 || size+o.sizes[n] <= frameBytes) {
		size += o.sizes[n]
		n++
	}
	list = append(into, o.queue[:n]...)
	clear(o.queue[:n])
	if n == len(o.queue) {
		o.queue, o.sizes = o.queue[:0], o.sizes[:0]
		if cap(o.queue) > 4096 {
			o.queue, o.sizes = nil, nil // a burst does not hold memory for ever
		}
	} else {
		o.queue, o.sizes = o.queue[n:], o.sizes[n:]
	}
	o.taken = size
	if n == 0 {
		return list, o.ended
	}
	return list, nil
}

// written notes that the responses taken last are written. relieved is set when a watch
// waited for room and there is room again.
func (o *outbox) written() (relieved bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.bytes -= o.taken
	o.taken = 0
	o.count()
	if o.waitingForRoom && o.bytes < o.limit/4 {
		o.waitingForRoom = false
		return true
	}
	return false
}

// room reports whether size more bytes fit into the half of the limit that watches may use, and into
// what the tenant may have unread. If not, written reports when to ask again.
func (o *outbox) room(size int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended != nil || o.bytes == 0 || o.bytes+size <= o.limit/2 && (o.bytes+size <= fairQueue || o.all.has(o.payer(), int64(size))) {
		return true
	}
	o.waitingForRoom = true
	return false
}

// isCut reports whether the stream ended because the client did not read.
func (o *outbox) isCut() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.cut
}

// waiting returns the number of bytes that are not written yet.
func (o *outbox) waiting() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes
}
