package recorder

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/sdk"
)

// Worker does one job again and again, such as to contend for a lock. It has a session
// of its own, and a new one when that is lost.
type Worker struct {
	Client
	SDK    *sdk.Client
	Rand   *rand.Rand
	TTL    time.Duration
	Pace   time.Duration      // the longest time for which it usually holds something, and rests
	Pinned string             // the only node that it connects to; empty: any
	Opened func(*sdk.Session) // called with every new session; may be nil
	Served atomic.Int64       // grants and answers so far

	session *sdk.Session
	values  int
	seen    map[string]string // the newest value of each key that it knows
	usual   string            // the lock that it keeps
	blocks  sync.Map          // the first token of each keptGrant
}

// Work does a job until the context ends.
func (w *Worker) Work(ctx context.Context, job Job) {
	w.seen = map[string]string{}
	for ctx.Err() == nil {
		jobs[job](w, ctx)
		Rest(ctx, w.upTo(w.Pace))
	}
	if w.session != nil && w.session.Err() != nil {
		w.Over(w.session, w.Pinned)
	}
}

// Rest waits for some time, or until the context ends.
func Rest(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// upTo is a time up to a bound, by chance.
func (w *Worker) upTo(most time.Duration) time.Duration {
	return time.Duration(w.Rand.Int64N(int64(most) + 1))
}

// oneOf returns true once in n times, by chance.
func (w *Worker) oneOf(n int) bool { return w.Rand.IntN(n) == 0 }

// value is unique. It has the process in it, since a client that is killed starts counting again.
func (w *Worker) value() string {
	w.values++
	return fmt.Sprintf("%s-%d-%d", w.Name, os.Getpid(), w.values)
}

// current is the worker's session, a new one when the last was lost; nil: none can be
// opened at the moment.
func (w *Worker) current(ctx context.Context) *sdk.Session {
	if s := w.session; s != nil {
		if s.Err() == nil {
			return s
		}
		w.Over(s, w.Pinned)
	}
	w.session = w.open(ctx, w.TTL)
	return w.session
}

func (w *Worker) open(ctx context.Context, ttl time.Duration) *sdk.Session {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s, err := w.SDK.NewSession(ctx, sdk.WithTTL(ttl))
	if err != nil {
		w.Sink.Count("sessions not opened")
		return nil
	}
	w.Sink.Count("sessions opened")
	if w.Opened != nil {
		w.Opened(s)
	}
	return s
}

// held is a lock or a lead.
type held interface {
	ID() int
	Name() string
	Token() sdk.Token
	Session() *sdk.Session
	Done() <-chan struct{}
	Err() error
	Deadline() time.Time
}

// Keep holds a grant for a time, or until it is lost. It writes to the resources that the grant protects, and records until
// when the client believed that it held the grant.
func (w *Worker) Keep(ctx context.Context, g held, hold time.Duration, protected ...string) {
	w.write(g, protected)
	timer := time.NewTimer(hold)
	select {
	case <-timer.C:
	case <-g.Done():
	case <-ctx.Done():
	}
	timer.Stop()
	w.write(g, protected)
	w.Sink.Until(g.ID(), w.believed(g))
	err := g.Err()
	if err == nil {
		return
	}
	if w.TakenAway(g.Session(), g.Name(), g.Token(), err) {
		w.Sink.Count("notified of an end by an operator")
	}
	for _, n := range protected { // like a process that was paused and does not know
		if w.Sink.Write(n, g.Token()) != nil {
			w.Sink.Count("late writes refused for their token")
		}
	}
}

// believed is until when the client has believed that it holds the grant: until now, or until its deadline, which may have
// passed while the client was stopped.
func (w *Worker) believed(g held) check.Time {
	until := w.Now()
	if g.Err() != nil {
		until = min(until, w.moment(g.Deadline()))
	}
	return until
}

// RefusedHolder is counted when the resource refuses the token of a client that holds the lock before and after its write.
// That is a violation, unless an operator took the lock away.
const RefusedHolder = "the resource refused the token of a client that holds the lock"

// write writes to what is protected.
func (w *Worker) write(g held, protected []string) {
	for _, n := range protected {
		switch {
		case g.Err() != nil || w.Sink.Write(n, g.Token()) == nil || g.Err() != nil:
		case w.Sink.Doomed(uint64(g.Session().ID()), uint64(g.Token())):
			w.Sink.Count("writes refused before the holder was notified of an operator")
		default:
			w.Sink.Count(RefusedHolder)
		}
	}
}

// take claims locks, holds them for a while and gives them back.
func (w *Worker) take(ctx context.Context, s *sdk.Session, hold time.Duration, try bool, items []check.Item, opts ...sdk.LockOption) {
	g, err := w.Lock(ctx, s, try, items, opts...)
	if err != nil {
		return
	}
	w.Served.Add(1)
	var protected []string
	if items[0].Mode == "" {
		protected = g.Names()
	}
	w.Keep(ctx, g, hold, protected...)
	release, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if g.Err() != nil && w.oneOf(2) {
		_ = g.EndDelay(release) // it works under the lock no more
	}
	_ = w.Unlock(release, g) // the history has the outcome
}
