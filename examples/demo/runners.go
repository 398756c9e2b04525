package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync"

	"github.com/conch-lock/conch/testkit/cluster"
)

// runnerGroup manages the processes of the competing runners.
type runnerGroup struct {
	cmds   []*exec.Cmd
	exited []chan struct{} // one channel per runner, closed when the runner has exited
	errs   []error         // each runner's result; valid once its channel in exited is closed

	mu      sync.Mutex
	files   int           // the number of files that the runners have reported as processed
	changed chan struct{} // closed and replaced when files changes
}

// startRunners starts the runners. It returns a non-nil group even with an error.
func (d *demo) startRunners(ctx context.Context) (*runnerGroup, error) {
	c := &runnerGroup{changed: make(chan struct{})}
	for i := range d.runners {
		name := fmt.Sprintf("r%d", i+1)
		err := d.startRunner(c, name, exec.CommandContext(ctx, d.batchjob, "run", "--dir", d.batchDir(), "--name", name,
			"--endpoints", strings.Join(d.nodes.Endpoints(), ","), "--pace", d.pace.String(),
			"--ttl", "1m")) // No runner fails, so a slow machine must not cost one its lock.
		if err != nil {
			return c, err
		}
	}
	return c, nil
}

// startRunner starts a runner and adds it to the group.
func (d *demo) startRunner(c *runnerGroup, name string, cmd *exec.Cmd) error {
	cmd.SysProcAttr = cluster.ProcessAttributes()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start runner %s: %w", name, err)
	}
	i, exited := len(c.cmds), make(chan struct{})
	c.cmds, c.exited, c.errs = append(c.cmds, cmd), append(c.exited, exited), append(c.errs, nil)
	go func() { // ends when the runner exits
		defer close(exited)
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			d.logf("%s", lines.Text())
			c.countIfProcessed(lines.Text())
		}
		if err := cmd.Wait(); err != nil {
			c.errs[i] = fmt.Errorf("runner %s: %w: %s", name, err, strings.TrimSpace(stderr.String()))
		}
	}()
	return nil
}

// countIfProcessed counts a line of a runner's output if the line reports a processed file, such as "r1 token 7 orders-…".
func (c *runnerGroup) countIfProcessed(line string) {
	if !strings.Contains(line, "  token ") || !strings.Contains(line, " orders, ") {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.files++
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *runnerGroup) processedFiles() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.files
}

// waitForFiles waits until the runners have processed the given number of files.
func (c *runnerGroup) waitForFiles(ctx context.Context, files int) error {
	for {
		c.mu.Lock()
		have, changed := c.files, c.changed
		c.mu.Unlock()
		if have >= files {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("only %d of %d files were processed: %w", have, files, ctx.Err())
		}
	}
}

// waitForAll waits for all runners to exit, and returns their errors.
func (c *runnerGroup) waitForAll(ctx context.Context) error {
	for _, exited := range c.exited {
		if err := waitForExit(ctx, exited); err != nil {
			return err
		}
	}
	return errors.Join(c.errs...)
}

// waitForExit waits for one runner to exit.
func waitForExit(ctx context.Context, exited <-chan struct{}) error {
	select {
	case <-exited:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for a runner to exit: %w", ctx.Err())
	}
}

func (c *runnerGroup) killAll() {
	for _, cmd := range c.cmds {
		_ = cmd.Process.Kill()
	}
	for _, exited := range c.exited {
		<-exited
	}
}
