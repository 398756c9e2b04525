//go:build unix

package rules

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
)

const (
	// name is the lock or election of all workers and guides.
	name         = "billing/outbox"
	rivalHost    = "rival-host"
	pollInterval = 50 * time.Millisecond
)

// These patterns match lines of a process.
const (
	working = "^working$"
	ended   = "^ended "
	exited  = "^exited "
)

// A cell is one row running against one client, with a node of its own.
type cell struct {
	*testing.T
	client    client
	differs   bool // the row expects this client to differ from the others
	isDelayed bool // the row expects this client to hand over after the lock delay
	tools     *toolbox
	node      *cluster.Node
	dir       string

	operator    *sdk.Client
	operatorEnv []string // also the environment of the rivals
	workerEnv   []string
	rivalTTL    time.Duration // by default, it outlasts every outage
}

func startCell(t *testing.T, tools *toolbox, c client, differs bool) *cell {
	dir := t.TempDir()
	nodes, err := cluster.New(cluster.Config{Binary: tools.binary, Dir: dir, Nodes: 1})
	must(t, err)
	t.Cleanup(nodes.Close)
	must(t, nodes.Start(t.Context()))
	nodes.Disconnect()
	env := slices.Clip(append(tools.environment(), "CONCH_ENDPOINTS="+nodes.Endpoints()[0]))
	started := &cell{T: t, client: c, differs: differs, tools: tools, node: nodes.Nodes()[0], dir: dir, operatorEnv: env, workerEnv: env}
	started.rivalTTL = 10 * time.Minute
	started.connectOperator("")
	return started
}

func (c *cell) connectOperator(credentialFile string) {
	cfg := sdk.Config{Endpoints: []string{c.node.Endpoint}, CredentialFile: credentialFile, SilenceTimeout: time.Minute}
	operator, err := sdk.Dial(c.Context(), cfg)
	must(c.T, err)
	c.Cleanup(func() { operator.Close() })
	c.operator = operator
}

// start starts the client's worker. testdata/worker.go describes the arguments.
func (c *cell) start(call, work string, waitSeconds int) *process {
	return startProcess(c.T, c.tools.workerCommand(c.T, c.client, call, work, waitSeconds), c.workerEnv, c.client == command)
}

// startHolder starts the client's worker, and waits until it works.
func (c *cell) startHolder(call, work string) *process {
	p := c.start(call, work, 0)
	p.expectEver(working)
	return p
}

// startQueued starts a rival that holds the lock or leads, and the client's worker as the first in the queue.
func (c *cell) startQueued(call, work string, waitSeconds int) (rival, worker *process) {
	rival = c.startRival(call, name)
	rival.expectEver(working)
	worker = c.start(call, work, waitSeconds)
	c.awaitQueue(call, name, 1)
	return rival, worker
}

// startRival starts a conch command. It prints one line "working", and SIGTERM makes it release.
func (c *cell) startRival(call, name string) *process {
	args := append(c.tools.conchCommand(call, name), "--ttl="+c.rivalTTL.String(), "--timeout=1m", "--label=host="+rivalHost,
		"--", "sh", "-c", shellWork["hang"])
	return startProcess(c.T, args, c.operatorEnv, true)
}

// startSuccessor starts a rival, and waits until it has the given place in the queue.
func (c *cell) startSuccessor(call string, place int) *process {
	p := c.startRival(call, name)
	c.awaitQueue(call, name, place)
	return p
}

func (c *cell) awaitQueue(call, name string, length int) {
	c.Helper()
	await(c.T, "the queue of "+name, func() bool {
		if call == "lead" {
			election, err := c.operator.ShowElection(c.Context(), name)
			return err == nil && election.CandidateCount == length
		}
		lock, err := c.operator.ShowLock(c.Context(), name)
		return err == nil && lock.WaiterCount == length
	})
}

func (c *cell) showLock() sdk.LockInfo {
	lock, err := c.operator.ShowLock(c.Context(), name)
	must(c.T, err)
	return lock
}

// depose takes the lock or the leadership away without --force, and returns the time before that.
func (c *cell) depose(call string) time.Time {
	now := time.Now()
	if call == "lead" {
		c.conch("elections", "resign", name)
	} else {
		c.conch("locks", "break", name, "--token", c.showLock().Token.String(), "--reason=test")
	}
	return now
}

// conch runs a command of the operator, and returns its standard output.
func (c *cell) conch(args ...string) []byte {
	c.Helper()
	cmd := exec.CommandContext(c.Context(), c.tools.binary, args...)
	cmd.Env = c.operatorEnv
	out, err := cmd.Output()
	if exit, ok := err.(*exec.ExitError); ok {
		c.Fatalf("conch %q has failed: %s", args, exit.Stderr)
	}
	must(c.T, err)
	return out
}

// stopNode begins an outage, and returns its start.
func (c *cell) stopNode() time.Time {
	now := time.Now()
	must(c.T, c.node.Kill())
	return now
}

// restartNode ends an outage, and returns the time before the restart.
func (c *cell) restartNode() time.Time {
	now := time.Now()
	must(c.T, c.node.Start())
	must(c.T, c.node.Ready(c.Context()))
	return now
}

// pauseNode causes an outage of an exact length, which a restart cannot.
func (c *cell) pauseNode(length time.Duration) {
	must(c.T, c.node.Signal(syscall.SIGSTOP))
	time.Sleep(length)
	must(c.T, c.node.Signal(syscall.SIGCONT))
}

// enableAuth makes the workers the identity "app", which has neither a role nor a token yet.
func (c *cell) enableAuth() {
	adminToken := filepath.Join(c.dir, "admin.token")
	c.conch("auth", "enable", "--data-dir", c.node.Data, "--out", adminToken)
	c.operatorEnv = append(c.operatorEnv, "CONCH_CREDENTIAL_FILE="+adminToken)
	c.workerEnv = append(c.workerEnv, "CONCH_CREDENTIAL_FILE="+filepath.Join(c.dir, "app.token"))
	c.connectOperator(adminToken)
}

func (c *cell) grantRole() { c.conch("auth", "grant", "add", "client", "app") }

// issueToken replaces the workers' access token, and returns the new token's ID.
func (c *cell) issueToken() string {
	file := filepath.Join(c.dir, "new.token")
	var created struct{ ID string }
	must(c.T, json.Unmarshal(c.conch("auth", "credential", "create", "app", "--out", file, "-o", "json"), &created))
	must(c.T, os.Rename(file, filepath.Join(c.dir, "app.token")))
	return created.ID
}

// revoke revokes an access token, and returns the time before that.
func (c *cell) revoke(id string) time.Time {
	now := time.Now()
	c.conch("auth", "credential", "revoke", id)
	return now
}

// warning returns the pattern of the client's warnings about a subject. The messages of the command have no level.
func (c *cell) warning(subject string) string {
	if c.client == command {
		return "(?i)^conch.*(" + subject + ")"
	}
	return "(?i)warn.*(" + subject + ")"
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, poll.Until(ctx, what, condition))
}
