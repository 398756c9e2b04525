// Package runtest has sessions, locks and leaderships with set answers, for the tests of commands under a lock.
package runtest

import (
	"context"
	"sync"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// Noon is the time of all grants.
var Noon = time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)

// Session grants what its functions say. H and L are run.Held and run.Leading, whose package tests with this one.
type Session[H, L any] struct {
	OnClaim func(ctx context.Context, try bool) (H, error)
	OnStand func(ctx context.Context) (L, error)
	Result  sdk.TxnResult // of every transaction
	Closed  bool

	mu   sync.Mutex
	over error
}

// End makes the session one that is over.
func (s *Session[H, L]) End(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = why
}

// ID is always 17.
func (s *Session[H, L]) ID() sdk.SessionID { return 17 }

// Claim calls OnClaim.
func (s *Session[H, L]) Claim(ctx context.Context, _ string, _ ...sdk.LockOption) (H, error) {
	return s.OnClaim(ctx, false)
}

// TryClaim calls OnClaim with try.
func (s *Session[H, L]) TryClaim(ctx context.Context, _ string, _ ...sdk.LockOption) (H, error) {
	return s.OnClaim(ctx, true)
}

// Stand calls OnStand.
func (s *Session[H, L]) Stand(ctx context.Context, _ string, _ []byte, _ ...sdk.CampaignOption) (L, error) {
	return s.OnStand(ctx)
}

// Txn returns Result.
func (s *Session[H, L]) Txn(context.Context, sdk.Txn) (sdk.TxnResult, error) { return s.Result, nil }

// Done is never closed.
func (s *Session[H, L]) Done() <-chan struct{} { return nil }

// Err is what End was given.
func (s *Session[H, L]) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.over
}

// Close sets Closed.
func (s *Session[H, L]) Close(context.Context) error { s.Closed = true; return nil }

// Lock is the lock x with token 91. It is held until Lose.
type Lock struct {
	Refuse   error                       // what Unlock and Contention answer
	OnUnlock func(context.Context) error // takes the place of Unlock, if set
	Before   sdk.Predecessor
	Waiting  chan struct{} // what Contended answers

	done chan struct{}

	// Mu guards the fields below.
	Mu         sync.Mutex
	Until      time.Time // its deadline
	Released   bool
	DelayEnded bool
	err        error
}

// NewLock returns a lock that is safe for an hour.
func NewLock() *Lock { return &Lock{done: make(chan struct{}), Until: time.Now().Add(time.Hour)} }

// Lose ends the lock with a reason, unless it has ended.
func (l *Lock) Lose(err error) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if l.err == nil {
		l.err = err
		close(l.done)
	}
}

// Name is always x.
func (l *Lock) Name() string { return "x" }

// Token is always 91.
func (l *Lock) Token() sdk.Token { return 91 }

// Since is always Noon.
func (l *Lock) Since() time.Time { return Noon }

// Done is closed by Lose.
func (l *Lock) Done() <-chan struct{} { return l.done }

// Err is what Lose was given.
func (l *Lock) Err() error {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return l.err
}

// Deadline returns Until.
func (l *Lock) Deadline() time.Time {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return l.Until
}

// Predecessor returns Before.
func (l *Lock) Predecessor() sdk.Predecessor { return l.Before }

// Session is always nil.
func (l *Lock) Session() *sdk.Session { return nil }

// Contended returns Waiting.
func (l *Lock) Contended() <-chan struct{} { return l.Waiting }

// Contention reports one waiter.
func (l *Lock) Contention() (sdk.Contention, error) { return sdk.Contention{Waiters: 1}, l.Refuse }

// EndDelay sets DelayEnded.
func (l *Lock) EndDelay(context.Context) error {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.DelayEnded = true
	return nil
}

// Unlock sets Released.
func (l *Lock) Unlock(ctx context.Context) error {
	if l.OnUnlock != nil {
		return l.OnUnlock(ctx)
	}
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Released = true
	return l.Refuse
}

// Lead is a leadership in term 3, with a delay of a minute.
type Lead struct{ *Lock }

// NewLead returns a leadership that is safe for an hour.
func NewLead() *Lead { return &Lead{NewLock()} }

// Term is always 3.
func (l *Lead) Term() uint64 { return 3 }

// Delay is always a minute.
func (l *Lead) Delay() time.Duration { return time.Minute }

// Resign is Unlock.
func (l *Lead) Resign(ctx context.Context) error { return l.Unlock(ctx) }
