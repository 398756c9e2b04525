package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/testing/memcell"
	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/sdk"
)

// The test binary is also conch, and the guard of the commands that it runs.
func TestMain(m *testing.M) {
	if os.Getenv("PLAY_CONCH") != "" {
		os.Exit(New().Run(os.Args[1:]))
	}
	testenv.Reset()
	os.Setenv("GORACE", "atexit_sleep_ms=0") // the race detector delays every exit by a second
	// The first use of package signal starts a goroutine, which must not belong to a test in virtual time.
	first := make(chan os.Signal, 1)
	signal.Notify(first, os.Interrupt)
	signal.Stop(first)
	os.Exit(m.Run())
}

// noon is when the tests take place.
var noon = time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)

// newCell is an empty cell in memory.
func newCell(t *testing.T) *memcell.Node {
	c := memcell.NewNode(t, noon)
	c.Set(&api.ListCellsResponse{}) // it has no directory of cells
	return c
}

// atNoon runs f with an empty cell in virtual time. It must not start processes or send signals.
func atNoon(t *testing.T, f func(t *testing.T, c *memcell.Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(noon))
		f(t, newCell(t))
	})
}

// outcome is what a command line came to.
type outcome struct {
	code     int
	out, err string
}

// runner is an App on buffers with the environment env. It reaches c, or without one fails with dialErr. In real time
// no session or timeout runs out unless the test says so.
func runner(c *memcell.Node, dialErr error, env map[string]string) (*App, *bytes.Buffer, *bytes.Buffer) {
	var out, errs bytes.Buffer
	patient := c != nil && !memcell.Virtual()
	a := &App{
		In: bytes.NewReader(nil), Out: &out, Err: &errs,
		Now: func() time.Time { return noon }, Zone: time.UTC,
		Getenv: func(name string) (string, bool) {
			v, ok := env[name]
			if !ok && patient && (name == "CONCH_TTL" || name == "CONCH_TIMEOUT") {
				return testenv.Timeout.String(), true
			}
			return v, ok
		},
		Environ: func() (list []string) {
			for name, value := range env {
				list = append(list, name+"="+value)
			}
			return list
		},
		dial: func(ctx context.Context, cfg sdk.Config) (*sdk.Client, error) {
			if c == nil {
				return nil, cmp.Or(dialErr, errors.New("the test has no cell"))
			}
			return dial(ctx, c, cfg)
		},
	}
	return a, &out, &errs
}

// dial connects to c, with the clock of package time.
func dial(ctx context.Context, c *memcell.Node, cfg sdk.Config) (*sdk.Client, error) {
	began := time.Now().Add(-time.Second)
	cfg.Dial, cfg.GetTLS, cfg.SilenceTimeout, cfg.Now = c.Dial, nil, time.Hour, func() time.Duration { return time.Since(began) }
	return sdk.Dial(ctx, cfg)
}

// clientOf is a client of c until the test ends.
func clientOf(t *testing.T, c *memcell.Node) *sdk.Client {
	t.Helper()
	client, err := dial(t.Context(), c, sdk.Config{Endpoints: []string{defaultEndpoint}, DialTimeout: deadline})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func execute(c *memcell.Node, args ...string) outcome { return executeWith(c, nil, args...) }

func executeWith(c *memcell.Node, env map[string]string, args ...string) outcome {
	a, out, errs := runner(c, nil, env)
	code := a.Run(args)
	return outcome{code, out.String(), errs.String()}
}

// follow executes a command that goes on until it is stopped, and stops it after so many lines.
func follow(c *memcell.Node, lines int, args ...string) outcome {
	a, out, errs := runner(c, nil, nil)
	stop := signalOnce(syscall.SIGTERM)
	a.Out = after(out, func(string) {
		if strings.Count(out.String(), "\n") >= lines {
			stop()
		}
	})
	code := a.Run(args)
	return outcome{code, out.String(), errs.String()}
}

// transcript is a command line and what it came to, as golden files have it.
func transcript(line string, got outcome) string {
	text := "$ conch " + line + "\n" + got.out + got.err
	if got.code != 0 {
		text += fmt.Sprintf("(exit status %d)\n", got.code)
	}
	return text + "\n"
}

// signalOnce returns a function whose first call sends this process a signal.
func signalOnce(s syscall.Signal) func() {
	return sync.OnceFunc(func() { _ = syscall.Kill(os.Getpid(), s) })
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// after calls f after each write to w.
func after(w io.Writer, f func(written string)) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		defer f(string(p))
		return w.Write(p)
	})
}

// when calls f in the background once a file is there.
func when(t *testing.T, file string, f func()) {
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for ; t.Context().Err() == nil; time.Sleep(time.Millisecond) {
			if _, err := os.Stat(file); err == nil {
				f()
				return
			}
		}
	}()
}

// tenures are the grants of a lock so far.
func tenures(c *memcell.Node, name string) []*api.LockTenure {
	return c.Ask(&api.LockHistoryRequest{Name: name}).GetLockHistory().GetTenures()
}

// terms are the leaderships of an election so far.
func terms(c *memcell.Node, name string) []*api.LeaderTenure {
	return c.Ask(&api.ElectionHistoryRequest{Name: name}).GetElectionHistory().GetTenures()
}

// ends words how tenures or terms have ended, such as "broken released".
func ends[T interface{ GetEnded() api.EndReason }](list []T) string {
	var words []string
	for _, x := range list {
		words = append(words, enumDisplayName(x.GetEnded().String(), "END_"))
	}
	return strings.Join(words, " ")
}

// awaitSessions waits until just these sessions are open.
func awaitSessions(t *testing.T, c *memcell.Node, others ...uint64) {
	t.Helper()
	await(t, "conch has closed its sessions", func() bool { return slices.Equal(c.Sessions(), others) })
}
