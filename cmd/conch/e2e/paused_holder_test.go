package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// writerVariable names the environment variable that makes this test binary the command that runs under a lock. The value
// is the address of the protected resource.
const writerVariable = "CONCH_E2E_WRITER"

// runWriter waits for the resource's permission, which may take a long time, and then writes. The exit code reports the
// outcome of the write.
func runWriter() int {
	signal.Ignore(syscall.SIGTERM) // This imitates a command that does not stop when asked.
	resource, token := os.Getenv(writerVariable), os.Getenv("CONCH_TOKEN")
	if _, err := httpPost(resource + "/begin?token=" + token); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	said, err := httpPost(resource + "/write?token=" + token)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	fmt.Println(said)
	return 0
}

func httpPost(url string) (string, error) {
	resp, err := http.Post(url, "text/plain", nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.Status + " " + string(body), err
}

// fencedResource is the resource that the lock protects. The resource checks the fencing token of every write.
type fencedResource struct {
	began    chan sdk.Token // receives the token of each writer that starts
	gate     chan struct{}  // closed when the first writer may write
	hasBegun atomic.Bool    // the first writer has started

	mu       sync.Mutex
	guard    fence.Guard
	written  []sdk.Token
	refused  []sdk.Token
	refusals chan error
}

func (r *fencedResource) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	n, err := strconv.ParseUint(req.URL.Query().Get("token"), 10, 64)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	token := sdk.Token(n)
	if req.URL.Path == "/begin" {
		isFirst := r.hasBegun.CompareAndSwap(false, true)
		r.began <- token
		if isFirst {
			select {
			case <-r.gate:
			case <-req.Context().Done():
			}
		}
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	err = r.guard.Do("resource", token, func() error {
		r.written = append(r.written, token)
		return nil
	})
	if err != nil {
		r.refused = append(r.refused, token)
		http.Error(w, err.Error(), http.StatusConflict)
		r.refusals <- err
	}
}

func TestLateWriteOfPausedHolderIsRejectedByFencingToken(t *testing.T) {
	t.Parallel()
	checkLateWriteIsRejected(t, "10m", func(c *cluster.Cluster, token sdk.Token) {
		args := []string{"locks", "break", "resource", fmt.Sprint("--token=", token), "--force", "--reason=test", endpointsFlag(c)}
		must(t, runConch(timeoutContext(t, time.Minute), "", nil, args...).err())
	})
}

func TestLateWriteOfHolderPausedBeyondTTLIsRejectedByFencingToken(t *testing.T) {
	tier.Require(t, tier.Commands, "waits for a session to expire")
	testenv.RequireIdle(t, "the holder must start within a TTL of 3 s")
	checkLateWriteIsRejected(t, "3s", func(*cluster.Cluster, sdk.Token) {})
}

// checkLateWriteIsRejected pauses a holder and all its processes, and calls whilePaused. The next holder must acquire the lock, and
// the first holder's late write must be rejected.
func checkLateWriteIsRejected(t *testing.T, ttl string, whilePaused func(*cluster.Cluster, sdk.Token)) {
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		t.Skip("/proc is needed to find the processes of a command: run the test on Linux")
	}
	c := startCluster(t)
	r := &fencedResource{began: make(chan sdk.Token, 4), gate: make(chan struct{}), refusals: make(chan error, 4)}
	server := httptest.NewServer(r)
	defer server.Close()

	// 1. The first holder has started.
	first := lockWriter(t, c, server.URL, "--ttl="+ttl, "--kill-after=1m", "--lock-delay=0s")
	stale := first.awaitStart(t, r)

	// 2. The first holder is paused: conch, its guard and the command.
	family := append([]int{first.cmd.Process.Pid}, descendantPIDs(t, first.cmd.Process.Pid)...)
	if len(family) < 3 {
		t.Fatalf("the first holder has the process IDs %v, want at least 3: conch, its supervisor process and the command", family)
	}
	signalAll(t, family, syscall.SIGSTOP)
	whilePaused(c, stale)

	// 3. The second holder acquires the lock and writes.
	second := lockWriter(t, c, server.URL)
	current := second.awaitStart(t, r)
	if current != stale+1 {
		t.Fatalf("the second holder has the fencing token %d, want %d", current, stale+1)
	}
	if code := second.waitForExit(t); code != 0 || !strings.HasPrefix(second.out.String(), "200") {
		t.Errorf("the second holder exited with code %d and printed %q, want 0 and HTTP status 200; stderr: %s",
			code, second.out.String(), second.errors.String())
	}

	// 4. The first holder's command resumes before anything can kill it, and writes.
	signalAll(t, family[2:], syscall.SIGCONT)
	close(r.gate)
	select {
	case err := <-r.refusals:
		t.Logf("the late write: %v", err)
	case <-time.After(testenv.Timeout):
		t.Error("timed out waiting for the resource to reject the first holder's late write")
	}

	// 5. Then conch resumes and reports that the lock was lost.
	signalAll(t, family[:1], syscall.SIGCONT)
	_ = syscall.Kill(family[1], syscall.SIGCONT) // conch may already have killed its overdue guard.
	if code := first.waitForExit(t); code != 70 || !strings.Contains(first.errors.String(), "lost") {
		t.Errorf("the first holder exited with code %d and printed %q, want 70 and a message with \"lost\"", code, first.errors.String())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if fmt.Sprint(r.written, r.refused) != fmt.Sprintf("[%d] [%d]", current, stale) {
		t.Errorf("the resource accepted the tokens %v and rejected %v, want [%d] and [%d]", r.written, r.refused, current, stale)
	}
}

// runningCommand is a running conch process.
type runningCommand struct {
	cmd         *exec.Cmd
	out, errors bytes.Buffer  // complete once exited is closed
	exited      chan struct{} // closed when the process has exited
}

// lockWriter starts a conch lock whose command is the writer.
func lockWriter(t *testing.T, c *cluster.Cluster, resource string, flags ...string) *runningCommand {
	t.Helper()
	args := append([]string{"lock", "resource", endpointsFlag(c)}, flags...)
	l := &runningCommand{cmd: exec.Command(binary, append(args, "--", testBinary)...), exited: make(chan struct{})}
	l.cmd.Env = append(os.Environ(), writerVariable+"="+resource)
	l.cmd.Stdout, l.cmd.Stderr = &l.out, &l.errors
	l.cmd.SysProcAttr = cluster.ProcessAttributes()
	if err := l.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(l.exited)
		_ = l.cmd.Wait() // waitForExit returns the exit code.
	}()
	t.Cleanup(func() {
		select {
		case <-l.exited:
		default:
			for _, pid := range append(descendantPIDs(t, l.cmd.Process.Pid), l.cmd.Process.Pid) {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			<-l.exited
		}
	})
	return l
}

// awaitStart returns the token with which the writer has begun. The test fails at once if conch exits before that.
func (l *runningCommand) awaitStart(t *testing.T, r *fencedResource) sdk.Token {
	t.Helper()
	select {
	case <-l.exited:
	case token := <-r.began:
		return token
	case <-time.After(testenv.Timeout):
		t.Fatal("timed out waiting for the writer to begin")
	}
	if len(r.began) == 0 {
		t.Fatalf("conch lock ended with %v before its command began: %s", l.cmd.ProcessState, l.errors.String())
	}
	return <-r.began
}

// waitForExit waits until the process exits, and returns the exit code.
func (l *runningCommand) waitForExit(t *testing.T) int {
	t.Helper()
	late := time.AfterFunc(testenv.Timeout, func() { _ = l.cmd.Process.Kill() })
	defer late.Stop()
	<-l.exited
	return l.cmd.ProcessState.ExitCode()
}

// descendantPIDs returns the descendants of a process, parents before children.
func descendantPIDs(t *testing.T, pid int) []int {
	t.Helper()
	children := map[int][]int{}
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range stats {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // The process has exited.
		}
		// The format is "pid (name) state ppid …", and the name may contain any character.
		end := bytes.LastIndexByte(text, ')')
		fields := strings.Fields(string(text[end+1:]))
		child, err1 := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		parent, err2 := strconv.Atoi(fields[1])
		if err1 == nil && err2 == nil {
			children[parent] = append(children[parent], child)
		}
	}
	var out []int
	for queue := children[pid]; len(queue) > 0; queue = queue[1:] {
		out = append(out, queue[0])
		queue = append(queue, children[queue[0]]...)
	}
	return out
}

func signalAll(t *testing.T, pids []int, sig syscall.Signal) {
	t.Helper()
	for _, pid := range pids {
		if err := syscall.Kill(pid, sig); err != nil {
			t.Fatalf("sending the signal %q to process %d failed: %v", sig, pid, err)
		}
	}
}
