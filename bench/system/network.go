package system

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/relay"
)

// Networked is a system that can be measured on a network with latency.
type Networked interface {
	System
	// StartOn is like Start, but clients and peers reach the servers through the network.
	StartOn(ctx context.Context, dir string, network *relay.Network) (Cluster, error)
	// ConnectAndLock connects a new Go client, opens a session and acquires a lock, in the quickest way that the library offers.
	// disconnect frees the lock and closes the client.
	ConnectAndLock(ctx context.Context, endpoint, lock string) (disconnect func(), err error)
	// Programs returns the installed clients that run in their own processes. It is valid after Prepare.
	Programs() []Program
}

// Program is a client that starts without a connection, uses a lock, and times its steps.
type Program struct {
	Name  string
	Steps []string
	// Run returns one duration for each step.
	Run func(ctx context.Context, endpoint, lock string) ([]time.Duration, error)
}

// LockCommand returns the program for a tool that runs a command under a lock. args returns the tool's command line up to that
// command.
func LockCommand(args func(endpoint, lock string) []string) Program {
	const started = "started"
	run := func(ctx context.Context, endpoint, lock string) ([]time.Duration, error) {
		line := slices.Concat(args(endpoint, lock), []string{"echo", started})
		cmd := exec.CommandContext(ctx, line[0], line[1:]...)
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		stdout, err := cmd.StdoutPipe()
		if err != nil {
			return nil, err
		}
		begin := time.Now()
		if err := cmd.Start(); err != nil {
			return nil, err
		}
		output, _ := bufio.NewReader(stdout).ReadString('\n') // The output is checked below.
		untilStart := time.Since(begin)
		err = cmd.Wait()
		untilExit := time.Since(begin)
		if output != started+"\n" {
			err = errors.Join(err, fmt.Errorf("the output is %q, want %q", output, started))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w: %s", cmd, err, stderr.Bytes())
		}
		return []time.Duration{untilStart, untilExit}, nil
	}
	return Program{Name: "command line", Steps: []string{"until the command starts", "until the exit"}, Run: run}
}
