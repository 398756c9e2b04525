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
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/testenv"
)

// TestMain also lets the test binary act as the guard of the commands that it runs.
func TestMain(m *testing.M) {
	testenv.Reset()
	// The first use of package signal starts a goroutine, which must not belong to a test in virtual time.
	first := make(chan os.Signal, 1)
	signal.Notify(first, os.Interrupt)
	signal.Stop(first)
	os.Exit(m.Run())
}

// clientConfig returns the configuration of a client of c that uses the clock of package time.
func clientConfig(c *memcell.Node) sdk.Config {
	began := time.Now().Add(-time.Second)
	return sdk.Config{
		Endpoints:      []string{"n1:1"},
		Dial:           c.Dial,
		SilenceTimeout: time.Hour,
		Now:            func() time.Duration { return time.Since(began) },
	}
}

// newTestProgram returns a Program that connects to c, has an empty environment, and passes its messages to said.
func newTestProgram(c *memcell.Node, said func(string)) *Program {
	p := report.New(io.Discard, false)
	p.Zone = time.UTC
	var saying sync.Mutex
	printMessage := func(format string, args ...any) {
		saying.Lock()
		defer saying.Unlock()
		said("conch: " + fmt.Sprintf(format, args...))
	}
	return &Program{
		Connect: func(ctx context.Context) (*sdk.Client, error) { return sdk.Dial(ctx, clientConfig(c)) },
		Timeout: 5 * time.Second, Results: p, Messages: p,
		PrintAlways: printMessage, Inform: printMessage,
		Getenv:      lookupEnvIn(nil),
		Environment: func([]string, ...string) []string { return os.Environ() },
	}
}

func lookupEnvIn(env map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		v, ok := env[name]
		return v, ok
	}
}

// newTestWaiter returns an empty cell, and a waiter whose session does not expire.
func newTestWaiter(t *testing.T, r *Request, said func(string)) (*memcell.Node, *waiter) {
	t.Helper()
	c := memcell.NewNode(t, time.Now())
	r.TTL = testenv.Timeout
	p := &waiter{program: newTestProgram(c, said), request: r}
	p.program.Timeout = testenv.Timeout
	p.program.Connect = func(ctx context.Context) (*sdk.Client, error) {
		cfg := clientConfig(c)
		cfg.DialTimeout = testenv.Timeout
		return sdk.Dial(ctx, cfg)
	}
	t.Cleanup(func() { p.close() })
	if err := p.connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c, p
}
