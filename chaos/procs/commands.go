//go:build linux

package procs

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
)

const (
	// commandCell keeps the commands out of the default cell, where a recorded request must explain every change.
	commandCell = "cron"
	// commandTimeout is the default of conch --timeout.
	commandTimeout = 5 * time.Second
	// commandPause is the time between two commands.
	commandPause = 300 * time.Millisecond
	// maxCommandTime is how long a command may hang before it is killed and counts as failed.
	maxCommandTime = time.Minute
	// commandStallLimit is the longest host stall that a command must survive. A failover and the reconnection to another node take
	// the rest of the command's timeout.
	commandStallLimit = commandTimeout - failoverTime - 1500*time.Millisecond
)

// failedCommand is a call of conch that did not run its job, or did not exit with 0.
type failedCommand struct {
	line     string
	from, to instant
	outcome  string
	site     string // The node at whose site the command ran. Empty in a run without sites.
}

// createCommandCell creates the cell of the commands on all nodes.
func (r *runner) createCommandCell(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, maxCommandTime)
	defer cancel()
	endpoints := strings.Join(r.cluster.Endpoints(), ",")
	for {
		out, err := r.runConch(ctx, nil, "cells", "create", commandCell, "--endpoints", endpoints)
		if err == nil {
			return nil
		}
		if _, err := r.runConch(ctx, nil, "locks", "ls", "--cell", commandCell, "--endpoints", endpoints); err == nil {
			return nil // An earlier attempt has created the cell.
		}
		if ctx.Err() != nil {
			return fmt.Errorf("cannot create the cell %s: %w: %s", commandCell, err, out)
		}
		recorder.Sleep(ctx, commandPause)
	}
}

// runConch runs a conch command without the settings in this process's environment, and returns the command's output. enter is
// the command prefix of a site, or nil.
func (r *runner) runConch(ctx context.Context, enter []string, args ...string) ([]byte, error) {
	line := slices.Concat(enter, []string{r.cluster.Nodes()[0].Binary}, args)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env, cmd.WaitDelay = []string{"PATH=" + os.Getenv("PATH")}, time.Second
	return cmd.CombinedOutput()
}

// runCommands starts conch lock and conch once as cron does: each in a new process, with a short timeout. Every call uses a new lock
// name and shuffles the endpoints. runCommands returns the failed calls when ctx ends.
func (r *runner) runCommands(ctx context.Context) (failed []failedCommand) {
	rng := rand.New(rand.NewPCG(r.cfg.seed, 3))
	for i := 0; ctx.Err() == nil; i++ {
		args := []string{"lock", fmt.Sprint("cron/", i)}
		if i%2 == 1 {
			// By default, conch once would wait for minutes, and so hide a slow failover.
			args = []string{"once", fmt.Sprint("cron/", i), "--every", "1d", "--timeout", commandTimeout.String()}
		}
		endpoints := r.cluster.Endpoints()
		rng.Shuffle(len(endpoints), func(i, j int) { endpoints[i], endpoints[j] = endpoints[j], endpoints[i] })
		args = append(args, "--cell", commandCell, "--endpoints", strings.Join(endpoints, ","), "--", "echo", "job done")

		var enter []string
		pause, site := commandPause, ""
		if r.sites != nil {
			enter, pause, site = r.sites.Enter(i%r.cfg.nodes), siteCommandPause, r.node(i%r.cfg.nodes).Name
		}
		call, cancel := context.WithTimeout(r.ctx, maxCommandTime)
		from := now()
		out, err := r.runConch(call, enter, args...)
		cancel()
		if err == nil && strings.Contains(string(out), "job done") {
			r.history.Count("conch " + args[0])
		} else if r.ctx.Err() == nil {
			r.history.Count("conch " + args[0] + " that failed")
			failed = append(failed, failedCommand{strings.Join(args, " "), from, now(), fmt.Sprintf("%v: %s", err, out), site})
		}
		recorder.Sleep(ctx, pause)
	}
	return failed
}

// checkCommands returns a violation for each command that failed although the same quorum was healthy while the command ran.
func checkCommands(failed []failedCommand, outages []outage, nodes int) (violations []string) {
	for _, c := range failed {
		ownSiteLost := func(o outage) bool { return slices.Contains(o.nodes, c.site) && o.overlapsInterval(c.from, c.to) }
		if slices.ContainsFunc(outages, ownSiteLost) {
			continue
		}
		if quorumHealthy(outages, nodes, c.from, c.to) && hostStallTime(outages, c.from, c.to) <= commandStallLimit {
			violations = append(violations, fmt.Sprintf("conch %s failed at %v after %v, although a quorum was healthy: %s",
				c.line, c.to, (c.to-c.from).Round(time.Millisecond), c.outcome))
		}
	}
	return violations
}

// quorumHealthy reports whether a majority of the nodes had no fault in an interval, and had recovered from earlier faults.
func quorumHealthy(outages []outage, nodes int, from, to instant) bool {
	var impaired []string
	for _, o := range outages {
		if !o.overlapsInterval(from-recoveryTime, to) {
			continue
		}
		if o.delaysAllClients {
			return false
		}
		impaired = append(impaired, o.nodes...)
	}
	slices.Sort(impaired)
	return nodes-len(slices.Compact(impaired)) > nodes/2
}
