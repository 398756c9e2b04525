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
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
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

// outcome is what a command line came to.
type outcome struct {
	code     int
	out, err string
}

// runner is an App on buffers with the environment env. It reaches c, or without one fails with dialErr. In real time
// no session or timeout runs out unless the test says so.
func runner(c *memcell.Node, dialErr error, env map[string]string) (*app.App, *bytes.Buffer, *bytes.Buffer) {
	var out bytes.Buffer
	patient := c != nil && !memcell.Virtual()
	a, errs := clitest.NewApp(env)
	a.Version, a.Out = Release, &out
	a.Getenv = func(name string) (string, bool) {
		v, ok := env[name]
		if !ok && patient && (name == "CONCH_TTL" || name == "CONCH_TIMEOUT") {
			return testenv.Timeout.String(), true
		}
		return v, ok
	}
	a.Dial = func(ctx context.Context, cfg sdk.Config) (*sdk.Client, error) {
		if c == nil {
			return nil, cmp.Or(dialErr, errors.New("the test has no cell"))
		}
		return clitest.Dial(ctx, c, cfg)
	}
	return a, &out, errs
}

func execute(c *memcell.Node, args ...string) outcome { return executeWith(c, nil, args...) }

func executeWith(c *memcell.Node, env map[string]string, args ...string) outcome {
	a, out, errs := runner(c, nil, env)
	code := runCommandLine(a, args)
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
	code := runCommandLine(a, args)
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
		words = append(words, strings.ToLower(strings.TrimPrefix(x.GetEnded().String(), "END_")))
	}
	return strings.Join(words, " ")
}

// awaitSessions waits until just these sessions are open.
func awaitSessions(t *testing.T, c *memcell.Node, others ...uint64) {
	t.Helper()
	await(t, "conch has closed its sessions", func() bool { return slices.Equal(c.Sessions(), others) })
}
