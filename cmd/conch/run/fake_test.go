package run

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func TestMain(m *testing.M) {
	// The first use of package signal starts a goroutine, which must not belong to a test in virtual time.
	first := make(chan os.Signal, 1)
	signal.Notify(first, os.Interrupt)
	signal.Stop(first)
	os.Exit(m.Run())
}

var noon = time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)

// program has no environment but env, and hands its messages to said.
func program(c Cell, env map[string]string, said func(string)) *Program {
	p := report.New(io.Discard, false)
	p.Now, p.Zone = func() time.Time { return noon }, time.UTC
	var saying sync.Mutex
	return &Program{
		Connect: func(context.Context) (Cell, error) { return c, nil }, Timeout: 5 * time.Second, Results: p, Messages: p,
		Insist: func(format string, args ...any) {
			saying.Lock()
			defer saying.Unlock()
			said("conch: " + fmt.Sprintf(format, args...))
		},
		Getenv: func(name string) (string, bool) { v, ok := env[name]; return v, ok },
	}
}

// fakeCell is a cell with set answers.
type fakeCell struct {
	Cell
	err       error
	locks     []sdk.LockInfo
	elections []sdk.ElectionInfo
	session   *fakeSession
	open      func(context.Context) (Session, error) // instead of session
}

func (f *fakeCell) Open(ctx context.Context, _ ...sdk.SessionOption) (Session, error) {
	if f.open != nil {
		return f.open(ctx)
	}
	return f.session, nil
}
func (f *fakeCell) Close() error { return nil }

func (f *fakeCell) ShowLock(_ context.Context, name string) (sdk.LockInfo, error) {
	for _, l := range f.locks {
		if l.Name == name {
			return l, f.err
		}
	}
	return sdk.LockInfo{}, &sdk.Error{Op: "show lock", Name: name, Code: sdk.CodeLockNotFound, Message: "nobody holds or awaits it", Definite: true}
}

func (f *fakeCell) ShowElection(_ context.Context, name string) (sdk.ElectionInfo, error) {
	for _, e := range f.elections {
		if e.Name == name {
			return e, f.err
		}
	}
	return sdk.ElectionInfo{}, &sdk.Error{Op: "show election", Name: name, Code: sdk.CodeNotFound, Message: "no such election", Definite: true}
}

// fakeSession grants what its claim says.
type fakeSession struct {
	claim  func(ctx context.Context, try bool) (Held, error)
	stand  func(ctx context.Context) (Leading, error)
	txn    sdk.TxnResult
	closed bool

	mu   sync.Mutex
	over error // why it is over
}

// end makes the session one that is over.
func (s *fakeSession) end(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = why
}

func (s *fakeSession) ID() sdk.SessionID { return 17 }
func (s *fakeSession) Claim(ctx context.Context, _ string, _ ...sdk.LockOption) (Held, error) {
	return s.claim(ctx, false)
}
func (s *fakeSession) TryClaim(ctx context.Context, _ string, _ ...sdk.LockOption) (Held, error) {
	return s.claim(ctx, true)
}
func (s *fakeSession) Stand(ctx context.Context, _ string, _ []byte, _ ...sdk.CampaignOption) (Leading, error) {
	return s.stand(ctx)
}
func (s *fakeSession) Txn(context.Context, sdk.Txn) (sdk.TxnResult, error) { return s.txn, nil }
func (s *fakeSession) Done() <-chan struct{}                               { return nil }
func (s *fakeSession) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.over
}
func (s *fakeSession) Close(context.Context) error { s.closed = true; return nil }

// fakeLock is held until lose.
type fakeLock struct {
	mu       sync.Mutex
	done     chan struct{}
	err      error
	deadline time.Time
	released bool
	ended    bool                        // EndDelay was called
	refuse   error                       // what Unlock answers
	unlock   func(context.Context) error // does it instead, if set
	before   sdk.Predecessor

	contended chan struct{} // what Contended answers
}

func newFakeLock() *fakeLock {
	return &fakeLock{done: make(chan struct{}), deadline: time.Now().Add(time.Hour)}
}

func (l *fakeLock) lose(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = err
		close(l.done)
	}
}
func (l *fakeLock) Name() string          { return "x" }
func (l *fakeLock) Token() sdk.Token      { return 91 }
func (l *fakeLock) Since() time.Time      { return noon }
func (l *fakeLock) Done() <-chan struct{} { return l.done }
func (l *fakeLock) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}
func (l *fakeLock) Deadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deadline
}

func (l *fakeLock) Predecessor() sdk.Predecessor { return l.before }
func (l *fakeLock) Session() *sdk.Session        { return nil }
func (l *fakeLock) Contended() <-chan struct{}   { return l.contended }

func (l *fakeLock) Contention() (sdk.Contention, error) { return sdk.Contention{Waiters: 1}, l.refuse }

func (l *fakeLock) EndDelay(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	return nil
}

func (l *fakeLock) Unlock(ctx context.Context) error {
	if l.unlock != nil {
		return l.unlock(ctx)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.released = true
	return l.refuse
}

// fakeLead is a leadership until lose.
type fakeLead struct{ fakeLock }

func newFakeLead() *fakeLead {
	return &fakeLead{fakeLock: fakeLock{done: make(chan struct{}), deadline: time.Now().Add(time.Hour)}}
}
func (l *fakeLead) Term() uint64                     { return 3 }
func (l *fakeLead) Delay() time.Duration             { return time.Minute }
func (l *fakeLead) Resign(ctx context.Context) error { return l.Unlock(ctx) }
