package coordinator

import (
	"context"
	"errors"
	"runtime/debug"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/raftnode"
)

// tickEvery is how often the server handles timeouts.
const tickEvery = 100 * time.Millisecond

// group is what the loop needs of [raftnode.Group].
type group interface {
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

// loop brings work from other goroutines into the turns of a cell's group. The parts of the server share it.
type loop struct {
	*cell.Cell
	service *service.Service
	group   group // nil until the group runs

	cfg   Config
	name  string // of the cell
	self  raftnode.NodeID
	log   zerolog.Logger
	load  *load
	begin time.Time
	// background runs f on a goroutine that the end of the node waits for.
	background func(f func(ctx context.Context))

	inbox inbox
	spare []service.Item // its space is used again for the inbox
	turn  turn           // health checks wait for the next one
}

// inbox takes items from any goroutine.
type inbox struct {
	mu        sync.Mutex
	items     []service.Item
	scheduled bool // drain will run
	dead      bool // the group has ended
}

func (in *inbox) len() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.items)
}

// submit queues items for the loop. They are copied; after the end of the group they are
// refused.
func (l *loop) submit(items ...service.Item) {
	if len(items) == 0 {
		return
	}
	l.inbox.mu.Lock()
	if l.inbox.dead {
		l.inbox.mu.Unlock()
		service.Refuse(items, refusal.Stopping())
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

// soon queues the node's own work for the loop.
func (l *loop) soon(f func()) { l.submit(service.Item{Run: f}) }

// wake makes drain run soon, also without new items.
func (l *loop) wake() *api.Error {
	l.inbox.mu.Lock()
	scheduled := l.inbox.scheduled
	l.inbox.scheduled = true
	l.inbox.mu.Unlock()
	if scheduled {
		return nil
	}
	return l.schedule()
}

// schedule makes drain run in the group's next turn. If the group's queue is full or the
// group has ended, it refuses what is in the inbox and returns that error.
func (l *loop) schedule() *api.Error {
	switch err := l.group.Do(l.drain); {
	case err == nil:
		return nil
	case errors.Is(err, raftnode.ErrBusy):
		e := refusal.Overloaded("the node's request queue is full; the request was not applied")
		l.refuseInbox(e, false)
		return e
	default:
		l.die()
		return refusal.Stopping()
	}
}

// die refuses what is in the inbox and all that follows.
func (l *loop) die() { l.refuseInbox(refusal.Stopping(), true) }

func (l *loop) refuseInbox(e *api.Error, dead bool) {
	l.inbox.mu.Lock()
	l.inbox.dead = l.inbox.dead || dead
	l.inbox.scheduled = false
	items := l.inbox.items
	l.inbox.items = nil
	l.inbox.mu.Unlock()
	service.Refuse(items, e)
}

// drain gives the service a turn with what has gathered in the inbox.
func (l *loop) drain() {
	defer l.service.Settle()
	l.inbox.mu.Lock()
	items := l.inbox.items
	l.inbox.items = l.spare[:0]
	l.inbox.mu.Unlock()

	more := l.service.Turn(items)
	clear(items)
	l.spare = items

	l.inbox.mu.Lock()
	more = more || len(l.inbox.items) > 0
	l.inbox.scheduled = more
	l.inbox.mu.Unlock()
	if more {
		if e := l.schedule(); e != nil {
			l.service.Shed(e)
		}
	}
}

// panicked logs a defect. c is nil in the node's own work.
func (l *loop) panicked(p any, c *service.Call) {
	e := l.log.Error().Interface("panic", p).Str("stack", stack())
	if c != nil {
		e = e.Str("method", c.Kind.Name).Stringer("client", c.Address)
	}
	e.Msg("panic while serving a request")
}

// guard runs f; a panic in it is logged.
func (l *loop) guard(f func()) {
	defer func() {
		if p := recover(); p != nil {
			l.panicked(p, nil)
		}
	}()
	f()
}

// now is the time since the server started.
func (l *loop) now() time.Duration { return time.Since(l.begin) }

// do runs f in a turn of the loop and waits for it, unless the group or ctx ends. It reports
// whether f has run; if not, f may still do so after the end of either.
func (l *loop) do(ctx context.Context, f func()) bool {
	ran := make(chan struct{})
	err := l.group.Do(func() {
		defer close(ran)
		f()
		l.service.Settle()
	})
	if err != nil {
		return false
	}
	select {
	case <-ran:
		return true
	case <-l.group.Done():
	case <-ctx.Done():
	}
	return false
}

// await waits until a condition holds on the loop, for a limited time.
func (l *loop) await(ctx context.Context, patience time.Duration, condition func() bool) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for ctx.Err() == nil {
		result := make(chan bool, 1)
		l.do(ctx, func() { result <- condition() })
		select {
		case fine := <-result:
			if fine {
				return
			}
		default: // the loop has ended
			return
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// turn lets any number of callers wait for the loop's next turn. They share one function
// in its queue, so that health checks do not fill the queue of a slow loop.
type turn struct {
	mu    sync.Mutex
	taken chan struct{} // closed when the function in the queue is run; nil: none is there
}

// after returns a channel that is closed once the loop has had a turn after this call. do
// queues a function for the loop.
func (t *turn) after(do func(func()) error) (<-chan struct{}, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.taken != nil {
		return t.taken, nil
	}
	taken := make(chan struct{})
	err := do(func() {
		t.mu.Lock()
		t.taken = nil
		t.mu.Unlock()
		close(taken)
	})
	if err != nil {
		return nil, err
	}
	t.taken = taken
	return taken, nil
}

// stack returns the stack of the calling goroutine.
func stack() string { return string(debug.Stack()) }
