package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
)

// demo is one run of the demonstration.
type demo struct {
	conch, batchjob string // the paths of the binaries
	files, runners  int
	pace            time.Duration
	out             io.Writer

	startTime time.Time
	dir       string // the temporary directory for all data
	nodes     *cluster.Cluster
}

// runFailover lets the runners compete while the leader is killed, and checks the outcome.
func (d *demo) runFailover(ctx context.Context) error {
	defer d.cleanUp()
	title := fmt.Sprintf("%d batch runners share one lock while the Raft leader is killed", d.runners)
	if err := d.setUp(ctx, title); err != nil {
		return err
	}

	// Start the runners, and kill the leader when a third of the work is done.
	runners, err := d.startRunners(ctx)
	defer runners.killAll()
	if err != nil {
		return err
	}
	d.logf("started %d runners, which compete for the lock \"ledger\"", d.runners)
	if err := runners.waitForFiles(ctx, d.files/3); err != nil {
		return err
	}
	if err := d.killLeader(ctx, runners); err != nil {
		return err
	}
	if err := runners.waitForAll(ctx); err != nil {
		return err
	}
	d.logf("all runners have finished")
	return d.verifyResults(ctx)
}

// setUp starts a three-node cluster, passing args to conch serve, and fills the inbox.
func (d *demo) setUp(ctx context.Context, title string, args ...string) (err error) {
	for _, program := range []string{d.conch, d.batchjob} {
		if _, err := os.Stat(program); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("binary %s not found: run make demo to build it", program)
		}
	}
	d.dir, err = os.MkdirTemp("", "conch-demo-")
	if err != nil {
		return err
	}
	d.startTime = time.Now()
	fmt.Fprintf(d.out, "Conch: %s.\n\n", title)
	cluster.UnsetUserSettings()
	d.nodes, err = cluster.New(cluster.Config{Binary: d.conch, Dir: d.dir, Args: args})
	if err != nil {
		return err
	}
	if err := d.nodes.Start(ctx); err != nil {
		return err
	}
	leader, err := d.nodes.Leader(ctx)
	if err != nil {
		return err
	}
	d.logf("started a 3-node cluster: %s; the Raft leader is %s", strings.Join(d.nodes.Endpoints(), ", "), leader.Name)
	filled, err := exec.CommandContext(ctx, d.batchjob, "fill", "--dir", d.batchDir(), "--files", fmt.Sprint(d.files)).Output()
	if err != nil {
		return fmt.Errorf("fill the inbox: %w", withStderr(err))
	}
	d.logf("%s", strings.TrimSpace(string(filled)))
	return nil
}

// cleanUp stops the cluster and removes its files.
func (d *demo) cleanUp() {
	if d.nodes != nil {
		d.nodes.Close()
	}
	if d.dir != "" {
		_ = os.RemoveAll(d.dir)
	}
}

// killLeader kills the Raft leader's process, waits for the work to resume, and restarts the node.
func (d *demo) killLeader(ctx context.Context, runners *runnerGroup) error {
	leader, err := d.nodes.Leader(ctx)
	if err != nil {
		return err
	}
	before := runners.processedFiles()
	if err := leader.Kill(); err != nil {
		return err
	}
	killed := time.Now()
	d.logf("*** killed the leader %s with SIGKILL after %d of %d files", leader.Name, before, d.files)
	// A runner may have been processing one file when the leader died. Only the file after that proves that the new leader grants
	// locks.
	if err := runners.waitForFiles(ctx, before+2); err != nil {
		return err
	}
	gap := time.Since(killed)
	next, err := d.nodes.Leader(ctx)
	if err != nil {
		return err
	}
	d.logf("*** the new leader is %s; two more files were processed within %d ms of the kill", next.Name, gap.Milliseconds())
	if err := leader.Start(); err != nil {
		return err
	}
	if err := leader.Ready(ctx); err != nil {
		return err
	}
	d.logf("*** restarted %s", leader.Name)
	return nil
}

func (d *demo) batchDir() string { return filepath.Join(d.dir, "batch") }

// logf prints a line, prefixed with the elapsed time.
func (d *demo) logf(format string, args ...any) {
	fmt.Fprintf(d.out, "%6.2fs  %s\n", time.Since(d.startTime).Seconds(), fmt.Sprintf(format, args...))
}

// withStderr adds a failed program's standard error to its error.
func withStderr(err error) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(exit.Stderr)))
	}
	return err
}
