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
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/testenv"
)

// TestMain also lets the test binary act as conch, and as the guard of the commands that conch runs.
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

// commandResult is the exit code and the output of a command line.
type commandResult struct {
	code     int
	out, err string
}

// String formats the result for a failure message.
func (r commandResult) String() string {
	return fmt.Sprintf("exit code %d (stdout %q, stderr %q)", r.code, r.out, r.err)
}

// checkExit checks the exit code of a command, and that its standard error contains each of the given texts.
func checkExit(t *testing.T, what string, got commandResult, code int, inStderr ...string) {
	t.Helper()
	if got.code != code {
		t.Errorf("%s: got %v, want exit code %d", what, got, code)
	}
	for _, want := range inStderr {
		if !strings.Contains(got.err, want) {
			t.Errorf("%s: stderr is %q, want %q in it", what, got.err, want)
		}
	}
}

// processEndpoint is the endpoint of the in-memory cells of this process. After a loss, conch recognizes a command's processes by
// the endpoints, lock, session and token in their environment. The last three are the same in concurrent runs of a test.
var processEndpoint = fmt.Sprintf("test-%d:7654", os.Getpid())

// newTestApp returns an App that writes to buffers and has the environment env. The App connects to c, or fails with
// dialErr if c is nil. In real time, no session or timeout expires unless the test arranges that.
func newTestApp(c *memcell.Node, dialErr error, env map[string]string) (*app.App, *bytes.Buffer, *bytes.Buffer) {
	var out bytes.Buffer
	patient := c != nil && !memcell.Virtual()
	a, errs := clitest.NewApp(env)
	a.Version, a.Out = Release, &out
	a.Getenv = func(name string) (string, bool) {
		v, ok := env[name]
		if ok || !patient {
			return v, ok
		}
		switch name {
		case "CONCH_TTL", "CONCH_TIMEOUT":
			return testenv.Timeout.String(), true
		case "CONCH_ENDPOINTS":
			return processEndpoint, true
		}
		return "", false
	}
	a.Dial = func(ctx context.Context, cfg sdk.Config) (*sdk.Client, error) {
		if c == nil {
			return nil, cmp.Or(dialErr, errors.New("the test has no cell"))
		}
		return clitest.Dial(ctx, c, cfg)
	}
	return a, &out, errs
}

func execute(c *memcell.Node, args ...string) commandResult { return executeWith(c, nil, args...) }

func executeWith(c *memcell.Node, env map[string]string, args ...string) commandResult {
	a, out, errs := newTestApp(c, nil, env)
	code := runCommandLine(a, args)
	return commandResult{code, out.String(), errs.String()}
}

// executeAndFollow executes a command that runs until stopped, and stops the command after the given number of lines.
func executeAndFollow(c *memcell.Node, lines int, args ...string) commandResult {
	a, out, errs := newTestApp(c, nil, nil)
	stop := signalOnce(syscall.SIGTERM)
	a.Out = afterEachWrite(out, func(string) {
		if strings.Count(out.String(), "\n") >= lines {
			stop()
		}
	})
	code := runCommandLine(a, args)
	return commandResult{code, out.String(), errs.String()}
}

// formatTranscript formats a command line and its result for a golden file.
func formatTranscript(line string, got commandResult) string {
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

// afterEachWrite returns a writer that calls f after each write to w.
func afterEachWrite(w io.Writer, f func(written string)) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		defer f(string(p))
		return w.Write(p)
	})
}

// whenFileExists calls f in the background once a file exists.
func whenFileExists(t *testing.T, file string, f func()) {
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

// lockTenures returns the tenures of a lock so far.
func lockTenures(c *memcell.Node, name string) []*api.LockTenure {
	return c.Ask(&api.LockHistoryRequest{Name: name}).GetLockHistory().GetTenures()
}

// leaderTenures returns the leaderships of an election so far.
func leaderTenures(c *memcell.Node, name string) []*api.LeaderTenure {
	return c.Ask(&api.ElectionHistoryRequest{Name: name}).GetElectionHistory().GetTenures()
}

// describeEndReasons lists how tenures have ended, such as "broken released".
func describeEndReasons[T interface{ GetEnded() api.EndReason }](list []T) string {
	var words []string
	for _, x := range list {
		words = append(words, strings.ToLower(strings.TrimPrefix(x.GetEnded().String(), "END_")))
	}
	return strings.Join(words, " ")
}

// awaitSessions waits until exactly the given sessions are open.
func awaitSessions(t *testing.T, c *memcell.Node, others ...uint64) {
	t.Helper()
	waitUntil(t, "conch has closed its sessions", func() bool { return slices.Equal(c.Sessions(), others) })
}
