package sdk

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"time"
)

// never is a time on the client's clock that is later than all others.
const never = time.Duration(math.MaxInt64)

// core holds what all components of a client share: the configuration, one mutex and one timer goroutine.
//
// A client has two layers of components. The transport layer delivers requests:
//
//	callTable     pending requests and their retries
//	connector     the current connection (conn), the standby, and switching to another node
//	dialer        which nodes to try, and why they could not be reached
//
// The session layer calls the transport layer, and is called back only through the interfaces in layers.go and call.onFinish:
//
//	sessionTable  sessions, their keep-alives, deadlines and locks
//	watchTable    watches, across reconnects
//
// One mutex guards all components, because a response, an event or a lost connection changes several of them at once.
// The caller of a function whose name ends in Locked or AndUnlock must hold mu. All other functions lock mu themselves if they
// need it. Plain data structures, such as sequenceTracker and the heaps, are guarded like the fields that hold them.
type core struct {
	cfg       Config
	log       *slog.Logger
	ctx       context.Context // canceled when the client is closed
	cancel    context.CancelFunc
	wg        sync.WaitGroup // the client's goroutines
	timerWake chan struct{}  // wakes the timer goroutine, Client.runTimers

	mu      sync.Mutex
	closing bool          // Close was called, so new requests of the application are rejected
	wakeAt  time.Duration // when the timer goroutine runs next
}

func newCore(cfg Config) *core {
	co := &core{cfg: cfg, log: loggerOf(cfg), timerWake: make(chan struct{}, 1), wakeAt: never}
	co.ctx, co.cancel = context.WithCancel(context.Background())
	return co
}

// wakeByLocked makes the timer goroutine run no later than at.
func (co *core) wakeByLocked(at time.Duration) {
	if at >= co.wakeAt {
		return
	}
	co.wakeAt = at
	signal(co.timerWake)
}

// signal notifies a channel of capacity 1 without blocking.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
