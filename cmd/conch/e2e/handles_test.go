//go:build unix

package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// locksRunner runs conch locks commands against three nodes.
type locksRunner struct {
	*testing.T
	cluster *cluster.Cluster
	client  *sdk.Client
}

func newLocksRunner(t *testing.T) *locksRunner {
	c := startThreeNodes(t)
	return &locksRunner{t, c, dialCluster(t, c)}
}

// runCommand runs a command, checks its exit code, and returns its output.
func (r *locksRunner) runCommand(code int, command string) string {
	r.Helper()
	got := runConch(timeoutContext(r.T, testenv.Timeout), "", nil,
		strings.Fields("locks --timeout=30s "+endpointsFlag(r.cluster)+" "+command)...)
	if got.code != code {
		r.Fatalf("conch locks %s exited with code %d, want %d: %s%s", command, got.code, code, got.out, got.errors)
	}
	return got.out
}

// startWaiter starts conch locks acquire, and waits until the lock has the given number of waiters.
func (r *locksRunner) startWaiter(waiters int, name, flags string) (*exec.Cmd, *bytes.Buffer) {
	r.Helper()
	p := exec.CommandContext(timeoutContext(r.T, testenv.Timeout), binary,
		strings.Fields("locks acquire "+name+" "+flags+" "+endpointsFlag(r.cluster))...)
	output := &bytes.Buffer{}
	p.SysProcAttr, p.Stdout, p.Stderr = cluster.ProcessAttributes(), output, output
	must(r.T, p.Start())
	r.awaitWaiters(name, waiters, testenv.Timeout)
	return p, output
}

func (r *locksRunner) awaitWaiters(name string, waiters int, timeout time.Duration) {
	r.Helper()
	for ctx := timeoutContext(r.T, timeout); ; {
		info, err := r.client.ShowLock(ctx, name)
		if err == nil && info.WaiterCount == waiters {
			return
		}
		if !sleepContext(ctx, 20*time.Millisecond) {
			r.Fatalf("after %v, ShowLock(%q) returned %+v and error %v, want %d waiters and no error", timeout, name, info, err, waiters)
		}
	}
}

// killLeader kills the Raft leader, and returns a function that starts it again.
func (r *locksRunner) killLeader() (restart func()) {
	r.Helper()
	leader, err := r.cluster.Leader(timeoutContext(r.T, testenv.Timeout))
	must(r.T, err)
	must(r.T, leader.Kill())
	return func() {
		must(r.T, leader.Start())
		must(r.T, r.cluster.Healthy(timeoutContext(r.T, testenv.Timeout)))
	}
}

func firstWord(text string) string { return strings.Fields(text)[0] }

// TestLockHandleSurvivesLeaderFailover holds a lock by its handle while the Raft leader and a waiter are killed.
func TestLockHandleSurvivesLeaderFailover(t *testing.T) {
	tier.Require(t, tier.Failover, "waits for a session to expire")
	t.Parallel()
	r := newLocksRunner(t)
	first := firstWord(r.runCommand(0, "acquire deploy --ttl 30m"))
	killed, _ := r.startWaiter(1, "deploy", "--ttl 24h")
	next, output := r.startWaiter(2, "deploy", "--ttl 30m --quiet")
	must(t, killed.Process.Kill())
	_ = killed.Wait() // reports the signal
	began := time.Now()
	restart := r.killLeader()
	r.runCommand(0, "renew "+first)
	r.awaitWaiters("deploy", 1, 10*time.Second-time.Since(began))
	t.Logf("the killed waiter left the queue after %v", time.Since(began))
	restart()

	defer r.killLeader()()
	r.runCommand(0, "release "+first)
	must(t, next.Wait())
	r.runCommand(0, "release "+first)
	r.runCommand(70, "renew "+first)
	r.runCommand(75, "acquire deploy --try")
	r.runCommand(0, "renew "+firstWord(output.String()))
}

// TestLocksAcquireCommandReleasesLockIfStdoutPipeIsClosed checks that a lock does not stay held if the reader of its handle has exited, as
// a missing jq does.
func TestLocksAcquireCommandReleasesLockIfStdoutPipeIsClosed(t *testing.T) {
	tier.Require(t, tier.Failover, "starts a cluster for one command")
	t.Parallel()
	r := newLocksRunner(t)
	reader, writer, err := os.Pipe()
	must(t, err)
	defer writer.Close()
	must(t, reader.Close())
	p := exec.CommandContext(timeoutContext(t, testenv.Timeout), binary, "locks", "acquire", "deploy", endpointsFlag(r.cluster))
	p.Stdout, p.Stderr = writer, writer
	if err := p.Run(); p.ProcessState.ExitCode() != 1 {
		t.Errorf("conch locks acquire ended with exit code %d and error %v, want exit code 1", p.ProcessState.ExitCode(), err)
	}
	r.runCommand(0, "acquire deploy --try")
}

// TestSemaphoreResizeWorksDuringLeaderFailover grows and shrinks a semaphore, each time just after the Raft leader was killed.
func TestSemaphoreResizeWorksDuringLeaderFailover(t *testing.T) {
	tier.Require(t, tier.Failover, "kills the leader twice")
	t.Parallel()
	r := newLocksRunner(t)
	first := firstWord(r.runCommand(0, "acquire render --permits 2 --capacity 2"))
	small, output := r.startWaiter(1, "render", "--permits 1 --capacity 2 --quiet")
	large, rejection := r.startWaiter(2, "render", "--permits 2 --capacity 2")
	restart := r.killLeader()
	r.runCommand(0, "resize render 3")
	must(t, small.Wait())
	restart()

	restart = r.killLeader()
	r.runCommand(0, "resize render 1")
	if err := large.Wait(); err == nil || !strings.Contains(rejection.String(), "resized to a capacity of 1") {
		t.Errorf("the waiter for two permits ended with error %v and printed %q, want a failure with \"resized to a capacity of 1\"",
			err, rejection)
	}
	r.runCommand(0, "renew "+first)
	r.runCommand(0, "release "+first)
	r.runCommand(75, "acquire render --permits 1 --capacity 2 --try")
	r.runCommand(0, "release "+firstWord(output.String()))
	r.runCommand(0, "acquire render --permits 1 --capacity 2 --try")
	r.runCommand(75, "acquire render --permits 1 --capacity 3 --try")
	restart()
	checkSameState(t, r.cluster, r.client)
}
