package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

const (
	// numbersPerPhase is how many numbers the client requests before each event, and after the last event.
	numbersPerPhase = 10
	// loadAllowance is the extra time allowed on a busy machine.
	loadAllowance = 30 * time.Second
)

// runDemo runs three members and a client, requests a handover, kills the primary, and checks the issued numbers.
func runDemo(ctx context.Context, endpoints []string, binary string, ttl time.Duration, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	var mu sync.Mutex // the members write concurrently
	lines := writerFunc(func(p []byte) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		return out.Write(p)
	})
	logf := func(format string, args ...any) { fmt.Fprintf(lines, "-- "+format+"\n", args...) }

	// 1. Start a cluster and three members, which campaign one after the other.
	if len(endpoints) == 0 {
		dir, err := os.MkdirTemp("", "campaign-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		c, err := startCluster(ctx, binary, dir)
		if err != nil {
			return err
		}
		defer c.Close()
		endpoints = c.Endpoints()
		logf("started a %d-node cluster", len(c.Nodes()))
	}
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: endpoints, Name: "campaign show"})
	if err != nil {
		return err
	}
	defer client.Close()
	members := &memberGroup{endpoints: endpoints, ttl: ttl, out: lines, procs: make(map[string]*exec.Cmd)}
	defer members.stopAll(os.Kill)
	for i, name := range []string{"a", "b", "c"} {
		if err := members.startMember(ctx, name); err != nil {
			return err
		}
		if err := members.waitForCandidates(ctx, client, i); err != nil {
			return err
		}
	}

	// 2. Start a client that keeps requesting numbers from the primary.
	var numbers []number
	progress := make(chan number, 1000)
	followed := make(chan error, 1)
	go func() { // ends after the last number, or when ctx ends
		followed <- requestNumbers(ctx, client, 3*numbersPerPhase, 20*time.Millisecond, func(n number) { progress <- n })
		close(progress)
	}()
	waitForNumbers := func(n int) {
		for x := range progress {
			numbers = append(numbers, x)
			if len(numbers) >= n {
				return
			}
		}
	}

	// 3. Hand the leadership over to the last candidate in the queue.
	waitForNumbers(numbersPerPhase)
	if err := requestHandover(ctx, client, "c", lines); err != nil {
		return err
	}
	// 4. Kill the primary.
	waitForNumbers(2 * numbersPerPhase)
	if err := members.killMember("c"); err != nil {
		return err
	}
	logf("*** killed the primary c with SIGKILL")
	waitForNumbers(3 * numbersPerPhase)
	if err := <-followed; err != nil {
		return fmt.Errorf("the client: %w", err)
	}

	// 5. Stop the remaining members, and check the numbers.
	if err := members.stopAll(syscall.SIGTERM); err != nil {
		return err
	}
	return checkNumbers(numbers, []string{"a", "c", "b"}, ttl+sdk.DefaultLockDelay+loadAllowance, lines)
}

// checkNumbers verifies that the numbers increase, that they came from the primaries in the expected order, and that each new primary
// took over quickly.
func checkNumbers(numbers []number, order []string, gap time.Duration, out io.Writer) error {
	var problems []error
	primaries := []string{}
	var longest time.Duration
	for i, n := range numbers {
		if len(primaries) == 0 || primaries[len(primaries)-1] != n.from {
			primaries = append(primaries, n.from)
		}
		if i == 0 {
			continue
		}
		before := numbers[i-1]
		if n.n <= before.n {
			problems = append(problems, fmt.Errorf("%d from %s came after %d from %s", n.n, n.from, before.n, before.from))
		}
		if n.from != before.from {
			fmt.Fprintf(out, "-- failover from %s to %s took %v\n", before.from, n.from, n.at.Sub(before.at).Round(time.Millisecond))
		}
		longest = max(longest, n.at.Sub(before.at))
	}
	if longest > gap {
		problems = append(problems, fmt.Errorf("%v passed without a number; the limit is %v", longest, gap))
	}
	if strings.Join(primaries, " ") != strings.Join(order, " ") {
		problems = append(problems, fmt.Errorf("the primaries were %q, not %q", primaries, order))
	}
	if err := errors.Join(problems...); err != nil {
		return fmt.Errorf("the numbers are WRONG:\n%w", err)
	}
	fmt.Fprintf(out, "the numbers are correct: %d unique numbers from %s\n", len(numbers), strings.Join(primaries, ", then "))
	return nil
}

// memberGroup manages the members' processes.
type memberGroup struct {
	endpoints []string
	ttl       time.Duration
	out       io.Writer
	procs     map[string]*exec.Cmd // the members that have not been killed, by name
}

// startMember runs this program as a member in a new process.
func (c *memberGroup) startMember(ctx context.Context, name string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, self, "serve", "--name", name, "--endpoints", strings.Join(c.endpoints, ","), "--ttl", c.ttl.String())
	cmd.Stdout, cmd.Stderr = c.out, os.Stderr
	cmd.SysProcAttr = cluster.ProcessAttributes()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start member %s: %w", name, err)
	}
	c.procs[name] = cmd
	return nil
}

// waitForCandidates blocks until the election has a leader and n waiting candidates.
func (c *memberGroup) waitForCandidates(ctx context.Context, client *sdk.Client, n int) error {
	for {
		e, err := client.ShowElection(ctx, electionName)
		if err == nil && e.Leader != nil && len(e.Candidates) == n {
			return nil
		}
		if err != nil && !errors.Is(err, sdk.ErrNotFound) {
			return err
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// killMember kills one member with SIGKILL.
func (c *memberGroup) killMember(name string) error {
	cmd := c.procs[name]
	delete(c.procs, name)
	err := cmd.Process.Kill()
	_ = cmd.Wait()
	return err
}

// stopAll sends a signal to all members and waits for them to exit. The error reports members that failed.
func (c *memberGroup) stopAll(sig os.Signal) error {
	var errs []error
	for _, cmd := range c.procs {
		errs = append(errs, cmd.Process.Signal(sig))
	}
	for name, cmd := range c.procs {
		if err := cmd.Wait(); err != nil {
			errs = append(errs, fmt.Errorf("member %s: %w", name, err))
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
