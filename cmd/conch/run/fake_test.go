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
	"github.com/conch-lock/conch/cmd/conch/run/runtest"
	"github.com/conch-lock/conch/sdk"
)

func TestMain(m *testing.M) {
	// The first use of package signal starts a goroutine, which must not belong to a test in virtual time.
	first := make(chan os.Signal, 1)
	signal.Notify(first, os.Interrupt)
	signal.Stop(first)
	os.Exit(m.Run())
}

var noon = runtest.Noon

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

type fakeSession = runtest.Session[Held, Leading]
