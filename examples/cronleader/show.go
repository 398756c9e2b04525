package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

// loadAllowance is how late a tick may be on a busy machine.
const loadAllowance = 30 * time.Second

// ticksPerPhase is how many ticks run before each kill, and after the last kill.
const ticksPerPhase = 4

// runDemo runs workers against a cluster, kills the active worker, and checks the rows that the workers wrote.
func runDemo(ctx context.Context, s settings, binary string, kills int, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "cronleader-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var mu sync.Mutex // the workers write concurrently
	lines := writerFunc(func(p []byte) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		return out.Write(p)
	})
	logf := func(format string, args ...any) { fmt.Fprintf(lines, "-- "+format+"\n", args...) }

	// 1. Start a cluster and create the database.
	if len(s.endpoints) == 0 && s.by != byNothing {
		c, err := startCluster(ctx, binary, dir)
		if err != nil {
			return err
		}
		defer c.Close()
		s.endpoints = c.Endpoints()
		logf("started a %d-node cluster", len(c.Nodes()))
	}
	if s.db == "" {
		s.db = filepath.Join(dir, "ticks.db")
	}
	db, err := openDatabase(ctx, s.db)
	if err != nil {
		return err
	}
	defer db.Close()

	// 2. Start three workers.
	workers := &workerGroup{settings: s, out: lines, procs: make(map[string]*exec.Cmd)}
	defer workers.stopAll(os.Kill)
	for range 3 {
		if err := workers.startWorker(ctx); err != nil {
			return err
		}
	}

	// 3. Kill the active worker, and start a replacement.
	count := 0
	for range kills {
		last, err := workers.waitForTicks(ctx, db, count+ticksPerPhase)
		if err != nil {
			return err
		}
		if err := workers.killWorker(last.worker); err != nil {
			return err
		}
		logf("*** killed the active worker %s (token %d) with SIGKILL", last.worker, last.token)
		if err := workers.startWorker(ctx); err != nil {
			return err
		}
		all, err := readRuns(ctx, db)
		if err != nil {
			return err
		}
		count = len(all)
		next, err := workers.waitForTicks(ctx, db, count+1)
		if err != nil {
			return err
		}
		logf("*** %s took over with token %d, %v after the previous tick; the TTL is %v, and the lock delay %v",
			next.worker, next.token, next.due.Sub(last.due), s.ttl, sdk.DefaultLockDelay)
	}
	if _, err := workers.waitForTicks(ctx, db, count+ticksPerPhase); err != nil {
		return err
	}

	// 4. Stop all workers, and check the rows.
	if err := workers.stopAll(syscall.SIGTERM); err != nil {
		return err
	}
	return checkRuns(ctx, s, s.ttl+sdk.DefaultLockDelay+2*s.every+loadAllowance, lines)
}

// workerGroup manages the workers' processes.
type workerGroup struct {
	settings
	out     io.Writer
	started int
	procs   map[string]*exec.Cmd // the workers that have not been killed, by name
}

// startWorker runs this program as a worker in a new process.
func (c *workerGroup) startWorker(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c.started++
	name := fmt.Sprintf("w%d", c.started)
	cmd := exec.CommandContext(ctx, self, "run", "--name", name, "--db", c.db, "--by", c.by, "--every", c.every.String(),
		"--ttl", c.ttl.String(), "--endpoints", strings.Join(c.endpoints, ","))
	cmd.Stdout, cmd.Stderr = c.out, os.Stderr
	cmd.SysProcAttr = cluster.ProcessAttributes()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start worker %s: %w", name, err)
	}
	c.procs[name] = cmd
	return nil
}

// waitForTicks waits until n ticks have run, and returns the last run.
func (c *workerGroup) waitForTicks(ctx context.Context, db *sql.DB, n int) (tickRun, error) {
	for {
		all, err := readRuns(ctx, db)
		if err != nil {
			return tickRun{}, err
		}
		if len(all) >= n {
			return all[len(all)-1], nil
		}
		select {
		case <-ctx.Done():
			return tickRun{}, fmt.Errorf("only %d of %d ticks ran: %w", len(all), n, ctx.Err())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// killWorker kills one worker with SIGKILL.
func (c *workerGroup) killWorker(name string) error {
	cmd := c.procs[name]
	if cmd == nil {
		return fmt.Errorf("worker %s ran a tick but is not running", name)
	}
	delete(c.procs, name)
	err := cmd.Process.Kill()
	_ = cmd.Wait()
	return err
}

// stopAll sends a signal to all workers and waits for them to exit. The error reports workers that failed.
func (c *workerGroup) stopAll(sig os.Signal) error {
	var errs []error
	for _, cmd := range c.procs {
		errs = append(errs, cmd.Process.Signal(sig))
	}
	for name, cmd := range c.procs {
		if err := cmd.Wait(); err != nil {
			errs = append(errs, fmt.Errorf("worker %s: %w", name, err))
		}
		delete(c.procs, name)
	}
	return errors.Join(errs...)
}

func startCluster(ctx context.Context, binary, dir string) (*cluster.Cluster, error) {
	if binary == "" {
		var err error
		binary, err = cluster.Build(ctx, dir)
		if err != nil {
			return nil, err
		}
	}
	cluster.UnsetUserSettings()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: dir})
	if err != nil {
		return nil, err
	}
	if err := c.Start(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
