package admission

import (
	"fmt"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/service"
)

// Limits of one frame to a client, which accepts up to 4 MiB.
const (
	// targetFrameBytes is the size up to which responses are batched into one frame. MaxResponse is the size of the largest single
	// response.
	targetFrameBytes = 1 << 20
	MaxResponse      = service.MaxResponseBytes
	// targetDataFrameBytes replaces targetFrameBytes for data that others may overtake. A client reads only whole frames, so an
	// acknowledgement waits for all of its own frame, and for the rest of the frame before it.
	targetDataFrameBytes = 128 << 10
)

// guaranteedQueueBytes is how much may be queued for a client even when the node's response budget is exhausted.
const guaranteedQueueBytes = 256 << 10

// Outbox is the queue of responses for one stream. Any goroutine may add responses, and one goroutine at a time takes them.
//
// Responses count until they are written. Beyond the limit, the outbox drops all responses and the stream ends. So a slow
// client delays no other client, and its queue is bounded.
//
// After [Outbox.PrioritizeSessions], data waits in a queue of its own. All messages about sessions and claims keep their order, because
// an acknowledged keep-alive must never overtake the loss of a grant.
type Outbox struct {
	limit    int // the largest allowed value of the field bytes
	budget   *ResponseBudget
	tenantOf func() string // names the stream's current tenant in budget
	wake     chan struct{} // has an element when there is something to write

	mu                sync.Mutex
	tenant            string              // the tenant to which counted is charged
	budgetedBytes     int                 // bytes that are counted in budget
	urgent, data      responseQueue       // data is empty before PrioritizeSessions
	queuedEvents      map[uint64]int      // the number of each watch's responses in data; nil before PrioritizeSessions
	dataWasPassed     bool                // the last frame had nothing from data, although data was waiting
	awaited           map[uint64]struct{} // the IDs of SendFirst that have no response yet; not nil while its timer runs
	bytes             int                 // total size of the responses that are queued or being written
	bytesBeingWritten int                 // the part of bytes that is being written
	ended             *api.Error          // why the stream ends; nil while responses can be added
	overflowed        bool                // the stream ended because the client did not read
	watchesPaused     bool                // HasSpace has returned false, and Written has not reported free space since
}

// NewOutbox returns an outbox for up to limit bytes, which it charges to the tenant that tenantOf names.
func NewOutbox(limit int, budget *ResponseBudget, tenantOf func() string) *Outbox {
	return &Outbox{limit: limit, budget: budget, tenantOf: tenantOf, wake: make(chan struct{}, 1)}
}

// PrioritizeSessions lets all other responses overtake watch events and large results. On a slow link, a client's own reads would
// otherwise delay the acknowledgements of its keep-alives until it loses its locks. It is not for frontends, whose
// protocols promise an order.
func (o *Outbox) PrioritizeSessions() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queuedEvents = map[uint64]int{}
}

// maxDataWait limits [Outbox.SendFirst], because a keep-alive may be lost.
const maxDataWait = time.Second

// SendFirst holds data back until the response with the given ID was added, unless the queue fits into one small frame. The ID
// [service.NextAcknowledgement] stands for an Alive or SessionEnded event. A client that has reconnected may be near its deadline, and
// repeats its reads and watches at once. Nothing can overtake a result that is being written.
func (o *Outbox) SendFirst(id uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.awaited == nil {
		o.awaited = map[uint64]struct{}{}
		time.AfterFunc(maxDataWait, func() {
			o.mu.Lock()
			o.awaited = nil
			o.mu.Unlock()
			o.Signal()
		})
	}
	o.awaited[id] = struct{}{}
}

// holdsDataBackLocked reports whether data waits for [Outbox.SendFirst]. The wait must not cause an overflow.
func (o *Outbox) holdsDataBackLocked() bool {
	return len(o.awaited) > 0 && o.ended == nil && o.bytes > targetDataFrameBytes && o.bytes+MaxResponse <= o.limit && !o.budget.isFull()
}

// maxUrgentResultBytes is the size up to which the result of a read does not wait behind data. Clients probe a node with such reads.
const maxUrgentResultBytes = 1 << 10

// isDataLocked reports whether other responses may overtake a response of the given size.
func (o *Outbox) isDataLocked(r *api.Response, size int) bool {
	switch r.Result.(type) {
	case *api.Response_Watch:
		return true
	case *api.Response_Range, *api.Response_Txn, *api.Response_ListLocks, *api.Response_ListElections, *api.Response_ListSessions,
		*api.Response_LockHistory, *api.Response_ElectionHistory, *api.Response_Audit:
		return size > maxUrgentResultBytes
	case nil: // The error that ends a watch follows the watch's events. Any other error may concern a session.
		return o.queuedEvents[r.Id] > 0
	}
	return false
}

// countEventsLocked updates queuedEvents for a response that enters or leaves the data queue.
func (o *Outbox) countEventsLocked(r *api.Response, delta int) {
	if r.GetWatch() == nil {
		return
	}
	o.queuedEvents[r.Id] += delta
	if o.queuedEvents[r.Id] == 0 {
		delete(o.queuedEvents, r.Id)
	}
}

// updateBudgetLocked reports the unwritten bytes to the budget, rounded down to a multiple of SmallResponse.
func (o *Outbox) updateBudgetLocked() {
	now := o.bytes / SmallResponse * SmallResponse
	if now == o.budgetedBytes {
		return
	}
	if o.budgetedBytes == 0 {
		o.tenant = o.tenantOf()
	}
	o.budget.add(o.tenant, int64(now-o.budgetedBytes))
	o.budgetedBytes = now
}

// Add queues a response without waking the writer. It reports whether the response made the outbox overflow, which ends the
// stream.
func (o *Outbox) Add(r *api.Response) (overflowed bool) {
	size := r.SizeVT() + 8
	if size > MaxResponse {
		r = TooLarge(r, size)
		size = r.SizeVT() + 8
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended != nil {
		return false
	}
	if o.bytes+size > o.limit || (o.bytes+size > guaranteedQueueBytes && o.budget.isFull()) {
		o.ended = &api.Error{
			Code: api.Code_OVERLOADED, RetryAfterMs: apierror.RetryOverload,
			Message: "stream closed: the client did not read its responses, and the send buffer is full",
		}
		o.overflowed = true
		o.urgent, o.data = responseQueue{}, responseQueue{}
		o.bytes = o.bytesBeingWritten
		o.updateBudgetLocked()
		return true
	}
	if o.queuedEvents != nil && o.isDataLocked(r, size) {
		o.data.push(r, size)
		o.countEventsLocked(r, 1)
	} else {
		o.urgent.push(r, size)
	}
	if r.Id != 0 || r.GetAlive() != nil || r.GetSessionEnded() != nil {
		delete(o.awaited, r.Id)
	}
	o.bytes += size
	o.updateBudgetLocked()
	return false
}

// TooLarge returns the error response that replaces a response larger than MaxResponse.
func TooLarge(r *api.Response, size int) *api.Response {
	return &api.Response{Id: r.Id, Error: &api.Error{
		Code: api.Code_LIMIT_REACHED, // not definite, because a transaction has taken effect
		Message: fmt.Sprintf("the request was applied, but its response is too large: %d bytes (limit %d); request less data at a time",
			size, MaxResponse),
	}}
}

// Signal wakes the writer.
func (o *Outbox) Signal() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// End makes the writer write the queued responses, then e, and then stop.
func (o *Outbox) End(e *api.Error) {
	o.mu.Lock()
	if o.ended == nil {
		o.ended = e
	}
	o.mu.Unlock()
	o.Signal()
}

// Close drops the remaining responses after the writer has stopped.
func (o *Outbox) Close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended == nil {
		o.ended = apierror.Unavailable("the stream is closed")
	}
	o.urgent, o.data, o.bytes, o.bytesBeingWritten = responseQueue{}, responseQueue{}, 0, 0
	o.updateBudgetLocked()
}

// Take removes the responses for one frame from the queue and appends them to into. After the last response of an ended stream,
// it returns the reason for the end.
func (o *Outbox) Take(into []*api.Response) (list []*api.Response, ended *api.Error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.holdsDataBackLocked() {
		list, o.bytesBeingWritten = o.urgent.take(into, 0, targetFrameBytes)
		o.dataWasPassed = false
		return list, nil
	}
	list, size := into, 0
	if !o.dataWasPassed || len(o.data.responses) == 0 { // Otherwise a busy link would never carry a large response.
		list, size = o.urgent.take(list, size, targetFrameBytes)
	}
	firstData := len(list)
	list, size = o.data.take(list, size, targetDataFrameBytes)
	for _, r := range list[firstData:] {
		o.countEventsLocked(r, -1)
	}
	o.dataWasPassed = len(list) == firstData && len(o.data.responses) > 0
	o.bytesBeingWritten = size
	if size == 0 {
		return list, o.ended
	}
	return list, nil
}

// Written records that the responses from the last Take are written. It reports whether paused watches may continue.
func (o *Outbox) Written() (resumeWatches bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.bytes -= o.bytesBeingWritten
	o.bytesBeingWritten = 0
	o.updateBudgetLocked()
	if o.watchesPaused && o.bytes < o.limit/4 {
		o.watchesPaused = false
		return true
	}
	return false
}

// HasSpace reports whether watches may add size bytes. Watches may use half of the limit, within the tenant's response budget.
// After a false result, Written reports when to try again.
func (o *Outbox) HasSpace(size int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended != nil || o.bytes == 0 ||
		(o.bytes+size <= o.limit/2 && (o.bytes+size <= guaranteedQueueBytes || o.budget.hasSpace(o.tenantOf(), int64(size)))) {
		return true
	}
	o.watchesPaused = true
	return false
}

// Overflowed reports whether the stream ended because the client did not read.
func (o *Outbox) Overflowed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.overflowed
}

// Bytes returns the number of bytes that are not written yet.
func (o *Outbox) Bytes() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes
}

// Ready returns a channel that has an element when Take may return something new.
func (o *Outbox) Ready() <-chan struct{} { return o.wake }

// responseQueue is a FIFO queue of responses.
type responseQueue struct {
	responses []*api.Response
	sizes     []int // the encoded size of each response
}

// maxReusedQueueSlots is the largest capacity that an empty queue keeps, so that one burst does not hold memory forever.
const maxReusedQueueSlots = 4096

func (q *responseQueue) push(r *api.Response, size int) {
	q.responses, q.sizes = append(q.responses, r), append(q.sizes, size)
}

// take moves as many responses as fit into a frame that has size of its target bytes so far. An empty frame takes any response.
func (q *responseQueue) take(frame []*api.Response, size, target int) ([]*api.Response, int) {
	n := 0
	for n < len(q.responses) && (size == 0 || size+q.sizes[n] <= target) {
		size += q.sizes[n]
		n++
	}
	frame = append(frame, q.responses[:n]...)
	clear(q.responses[:n])
	switch {
	case n < len(q.responses):
		q.responses, q.sizes = q.responses[n:], q.sizes[n:]
	case cap(q.responses) > maxReusedQueueSlots:
		*q = responseQueue{}
	default:
		q.responses, q.sizes = q.responses[:0], q.sizes[:0]
	}
	return frame, size
}
