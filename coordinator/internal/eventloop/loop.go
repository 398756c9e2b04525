// Package eventloop passes work from other goroutines to the one goroutine that owns the state of a cell.
//
// That goroutine belongs to the cell's Raft group and is called the loop. Items are queued in an inbox, and the loop is woken
// once for each batch. Every item with a request either runs or is rejected with an error. Methods that wait for the loop must
// not be called from the loop.
package eventloop

import (
	"context"
	"errors"
	"runtime/debug"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/raftnode"
)

// Group is the part of [raftnode.Group] that the server of a cell uses.
type Group interface {
	Do(f func()) error
	ReadIndex(done func(error)) error
	Send(to raftnode.NodeID, payload []byte) bool
	Status() raftnode.Status
	Members() (members []raftnode.NodeID, changing bool)
	ID() raftnode.GroupID
	ChangeMembers(ctx context.Context, req raftnode.ChangeRequest) error
	TransferLeader(ctx context.Context, to raftnode.NodeID) error
	Done() <-chan struct{}
	Err() error
}

// Loop passes work from any goroutine to the goroutine that drives a cell's Raft group. The exported fields are set before the
// first request arrives and never change afterwards.
type Loop struct {
	Cell    *cell.Cell       // only for use on the loop
	Service *service.Service // only for use on the loop, unless a method says otherwise
	Group   Group            // nil until the group runs
	Log     *zerolog.Logger
	Started time.Time // the zero point of Now
	// CatchUpTimeout limits the wait in CatchUp.
	CatchUpTimeout time.Duration
	// Go runs f on a goroutine that the end of the replica waits for.
	Go func(f func(ctx context.Context))

	inbox      inbox
	spareBatch []service.Item // the previous batch, whose memory the inbox reuses
	nextTurn   turnWaiter
	stateLost  bool // see SetStateLost; only for use on the loop
}

// SetStateLost records whether the cell lacks its state, because a snapshot has failed to load. The group then stops, but first runs
// its queued functions, which must not take the empty state for the cell's. It must be called on the loop, or before the loop starts.
func (l *Loop) SetStateLost(lost bool) { l.stateLost = lost }

// StateLost returns the value of SetStateLost. It must be called on the loop.
func (l *Loop) StateLost() bool { return l.stateLost }

// inbox is the queue of items for the next turn.
type inbox struct {
	mu        sync.Mutex
	items     []service.Item
	scheduled bool // drain is queued in the group, or is running
	closed    bool // the group has ended
}

// QueueLen returns the number of items that wait for the loop.
func (l *Loop) QueueLen() int {
	l.inbox.mu.Lock()
	defer l.inbox.mu.Unlock()
	return len(l.inbox.items)
}

// Submit copies items into the queue of the loop. After the group has ended, the items are rejected.
func (l *Loop) Submit(items ...service.Item) {
	if len(items) == 0 {
		return
	}
	l.inbox.mu.Lock()
	if l.inbox.closed {
		l.inbox.mu.Unlock()
		service.RejectItems(items, apierror.Stopping())
		return
	}
	l.inbox.items = append(l.inbox.items, items...)
	wake := !l.inbox.scheduled
	l.inbox.scheduled = true
	l.inbox.mu.Unlock()
	if wake {
		l.schedule()
	}
}

// Post queues work that belongs to no request, and does not wait for it.
func (l *Loop) Post(f func()) { l.Submit(service.Item{Run: f}) }

// Wake gives the service a turn soon, even without new items.
func (l *Loop) Wake() *api.Error {
	l.inbox.mu.Lock()
	scheduled := l.inbox.scheduled
	l.inbox.scheduled = true
	l.inbox.mu.Unlock()
	if scheduled {
		return nil
	}
	return l.schedule()
}

// schedule queues drain for the group's next turn. If the group's queue is full or the group has ended, schedule rejects all
// items in the inbox and returns their error.
func (l *Loop) schedule() *api.Error {
	switch err := l.Group.Do(l.drain); {
	case err == nil:
		return nil
	case errors.Is(err, raftnode.ErrBusy):
		e := apierror.Overloaded("the node's request queue is full; the request was not applied")
		l.rejectInbox(e, false)
		return e
	default:
		l.Close()
		return apierror.Stopping()
	}
}

// Close rejects the queued items and all later items.
func (l *Loop) Close() { l.rejectInbox(apierror.Stopping(), true) }

func (l *Loop) rejectInbox(e *api.Error, closed bool) {
	l.inbox.mu.Lock()
	l.inbox.closed = l.inbox.closed || closed
	l.inbox.scheduled = false
	items := l.inbox.items
	l.inbox.items = nil
	l.inbox.mu.Unlock()
	service.RejectItems(items, e)
}

// drain gives the service a turn with the items in the inbox.
func (l *Loop) drain() {
	defer l.Service.Flush()
	if l.stateLost {
		l.Close()
		l.Service.Shed(apierror.Stopping())
		return
	}
	l.inbox.mu.Lock()
	items := l.inbox.items
	l.inbox.items = l.spareBatch[:0]
	l.inbox.mu.Unlock()

	more := l.Service.Turn(items)
	clear(items)
	l.spareBatch = items

	l.inbox.mu.Lock()
	more = more || len(l.inbox.items) > 0
	l.inbox.scheduled = more
	l.inbox.mu.Unlock()
	if more {
		if e := l.schedule(); e != nil {
			l.Service.Shed(e)
		}
	}
}

// LogPanic logs a recovered panic with its stack. c is nil for work that belongs to no request.
func (l *Loop) LogPanic(p any, c *service.Call) {
	e := l.Log.Error().Interface("panic", p).Str("stack", string(debug.Stack()))
	if c != nil {
		e = e.Str("method", c.Kind.Name).Stringer("client", c.Address)
	}
	e.Msg("panic while serving a request")
}

// RunRecovering runs f, and recovers and logs a panic in f.
func (l *Loop) RunRecovering(f func()) {
	defer func() {
		if p := recover(); p != nil {
			l.LogPanic(p, nil)
		}
	}()
	f()
}

// Now returns the monotonic time since the server of the cell started.
func (l *Loop) Now() time.Duration { return time.Since(l.Started) }

// Do runs f in a turn of the loop and reports whether f has run. It returns false if the group's queue is full, or if the group
// or ctx ends first; in the last two cases f may still run later.
func (l *Loop) Do(ctx context.Context, f func()) bool {
	ran := make(chan struct{})
	err := l.Group.Do(func() {
		if l.stateLost {
			return
		}
		defer close(ran)
		f()
		l.Service.Flush()
	})
	if err != nil {
		return false
	}
	select {
	case <-ran:
		return true
	case <-l.Group.Done():
	case <-ctx.Done():
	}
	return false
}

// Await polls a condition on the loop until the condition holds, the timeout passes, or ctx or the group ends.
func (l *Loop) Await(ctx context.Context, timeout time.Duration, condition func() bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for ctx.Err() == nil {
		result := make(chan bool, 1)
		l.Do(ctx, func() { result <- condition() })
		select {
		case holds := <-result:
			if holds {
				return
			}
		default: // the loop has ended or is busy
			return
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}
