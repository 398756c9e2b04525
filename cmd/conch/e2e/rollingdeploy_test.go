//go:build linux

package e2e

import (
	"bufio"
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestGuideLeadersHandOverQuicklyInRollingDeploy runs three replicas of each guide's leader with TLS and a token, and replaces them twice.
// A replica prints a line every 0.1 s while it leads.
func TestGuideLeadersHandOverQuicklyInRollingDeploy(t *testing.T) {
	tier.Require(t, tier.Release, "starts nine replicas in each language")
	testenv.RequireIdle(t, "it measures the pause of the work")
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir()})
	must(t, err)
	closeAtCleanup(t, c)
	clients := absolutePath(t, filepath.Join(repository, "clients"))
	env := append(startSecureCluster(t, c), "CONCH_ENDPOINTS="+strings.Join(c.Endpoints(), ","), "PYTHONPATH="+clients+"/python")
	for language, prepare := range map[string]func(t *testing.T, dir, clients string) []string{
		"go": prepareGoLeader, "java": prepareJavaLeader, "node": prepareNodeLeader, "python": preparePythonLeader,
	} {
		t.Run(language, func(t *testing.T) {
			d := &deployment{t: t, operator: dialCluster(t, c), command: prepare(t, t.TempDir(), clients), env: env}
			for range 3 {
				d.startReplica()
			}
			for _, place := range []int{1, 0, 0, 0, 0, 0} { // After one waiting replica, each step stops the leader.
				d.startReplica()
				d.stopReplica(place)
			}
			for place := range slices.Backward(d.replicas) {
				d.stopReplica(place)
			}
			t.Logf("the work paused for %v", d.gaps)
			if len(d.gaps) != 5 || slices.Max(d.gaps) >= time.Second {
				t.Errorf("the work moved between replicas with the pauses %v, want five moves with less than 1s each", d.gaps)
			}
		})
	}
}

// onlyJavaInformation matches no output, and the two lines that Java's default logger prints for each message of the level INFO.
var onlyJavaInformation = regexp.MustCompile(`^(.*\nINFO: .*\n)*$`)

// guideElection is the election of the guides' leaders.
const guideElection = "billing/outbox"

// writeLeader writes a program into a directory, and returns the file's path.
func writeLeader(t *testing.T, dir, name, text string) string {
	path := filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// prepareGoLeader builds the guide's leader service.
func prepareGoLeader(t *testing.T, dir, _ string) []string {
	source := exampleWith(t, "docs/go-client.md", "SIGTERM")
	testcache.Disable()
	program := filepath.Join(dir, "leader")
	runInstaller(t, repository, "go", "build", "-o", program, writeLeader(t, dir, "main.go", source))
	return []string{program}
}

// prepareJavaLeader inserts the leader into the guide's first program.
func prepareJavaLeader(t *testing.T, dir, clients string) []string {
	requireJava(t)
	const page = "clients/java/README.md"
	source := strings.Replace(exampleWith(t, page, javaPlaceholder), javaPlaceholder, exampleWith(t, page, "addShutdownHook"), 1)
	java := javaclient.Command(clients, "")
	java[len(java)-1] = writeLeader(t, dir, "Example.java", source)
	return java
}

func prepareNodeLeader(t *testing.T, dir, clients string) []string {
	programs.Require(t, "node")
	must(t, os.Mkdir(filepath.Join(dir, "node_modules"), 0o700))
	must(t, os.Symlink(filepath.Join(clients, "node"), filepath.Join(dir, "node_modules", "conch-client")))
	return []string{"node", writeLeader(t, dir, "leader.mjs", exampleWith(t, "clients/node/README.md", "SIGTERM"))}
}

func preparePythonLeader(t *testing.T, dir, _ string) []string {
	programs.Require(t, "python3")
	return []string{"python3", "-B", writeLeader(t, dir, "leader.py", exampleWith(t, "clients/python/README.md", "signal.SIGTERM"))}
}

// deployment is a set of replicas of one program.
type deployment struct {
	t            *testing.T
	operator     *sdk.Client
	command, env []string
	replicas     []*deployedReplica // in the order of the election's queue, the leader first

	mu       sync.Mutex
	worker   *deployedReplica // the replica that has worked last
	workedAt time.Time
	gaps     []time.Duration // the pause at each move of the work to another replica
}

type deployedReplica struct {
	cmd    *exec.Cmd
	stderr bytes.Buffer
	exited chan struct{}
}

// startReplica starts a replica, and waits until it campaigns and the leader works.
func (d *deployment) startReplica() {
	r := &deployedReplica{cmd: exec.CommandContext(d.t.Context(), d.command[0], d.command[1:]...), exited: make(chan struct{})}
	r.cmd.Env, r.cmd.Stderr = append(os.Environ(), d.env...), &r.stderr
	out, err := r.cmd.StdoutPipe()
	must(d.t, err)
	must(d.t, r.cmd.Start())
	d.t.Cleanup(func() { <-r.exited })
	go func() {
		defer close(r.exited)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if lines.Text() == "working" {
				d.recordWork(r)
			}
		}
		_ = r.cmd.Wait() // stopReplica checks the exit code.
	}()
	d.replicas = append(d.replicas, r)
	d.awaitReplicas()
}

// stopReplica sends SIGTERM to the replica at a place in the queue, and waits until it has exited cleanly and a leader works.
func (d *deployment) stopReplica(place int) {
	r := d.replicas[place]
	d.replicas = slices.Delete(slices.Clone(d.replicas), place, place+1)
	must(d.t, r.cmd.Process.Signal(syscall.SIGTERM))
	select {
	case <-r.exited:
	case <-time.After(testenv.Timeout):
		d.t.Fatal("timed out waiting for a replica to exit after SIGTERM")
	}
	const jvmExitCode = 128 + int(syscall.SIGTERM)
	if code := r.cmd.ProcessState.ExitCode(); (code != 0 && code != jvmExitCode) || !onlyJavaInformation.Match(r.stderr.Bytes()) {
		d.t.Errorf("a replica ended with %v and printed %q, want a normal exit and no error", r.cmd.ProcessState, &r.stderr)
	}
	if len(d.replicas) > 0 {
		d.awaitReplicas()
	}
}

func (d *deployment) awaitReplicas() {
	waitFor(d.t, "the oldest replica to work, and the others to wait", func() bool {
		e, err := d.operator.ShowElection(d.t.Context(), guideElection)
		d.mu.Lock()
		defer d.mu.Unlock()
		return err == nil && e.CandidateCount == len(d.replicas)-1 && d.worker == d.replicas[0]
	})
}

func (d *deployment) recordWork(r *deployedReplica) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.worker != nil && d.worker != r {
		d.gaps = append(d.gaps, time.Since(d.workedAt).Round(time.Millisecond))
	}
	d.worker, d.workedAt = r, time.Now()
}
