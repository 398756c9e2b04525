package sdk

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"time"
)

// never is the time of what does not happen.
const never = time.Duration(math.MaxInt64)

// core is what all parts of a client share: settings, one lock and one timer.
//
// A client has these parts. Each one alone changes its fields; the others call its
// methods.
//
//	calls      requests until they are answered, and their repetition
//	sessions   sessions, their keep-alives and deadlines
//	watches    watches, across connections
//	connector  the connection in use (conn), and the move to another one
//	dialer     which nodes to try, and why they could not be reached
//
// One lock guards all of them, because an answer, an event or a lost connection
// changes several at once. Unexported methods of calls, sessions, watches, conn, Session,
// beats, claims, claim, grant, keeps, turns, block and watch are called with it held, unless their comment says
// "Locks mu".
type core struct {
	cfg    Config
	log    *slog.Logger
	ctx    context.Context // ends with the client
	cancel context.CancelFunc
	wg     sync.WaitGroup // the client's goroutines
	poke   chan struct{}  // wakes the keeper

	mu      sync.Mutex
	closing bool          // no new requests of users
	wakeAt  time.Duration // when the keeper wakes by itself
}

func newCore(cfg Config) *core {
	co := &core{cfg: cfg, log: loggerOf(cfg), poke: make(chan struct{}, 1), wakeAt: never}
	co.ctx, co.cancel = context.WithCancel(context.Background())
	return co
}

// wakeBy makes sure that the keeper runs again at that time. Needs mu.
func (co *core) wakeBy(at time.Duration) {
	if at >= co.wakeAt {
		return
	}
	co.wakeAt = at
	signal(co.poke)
}

// signal puts an element into a channel with room for one, unless it has one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
