package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

// exitLost is the exit code of conch lock after it has lost the lock.
const exitLost = 70

// runPartition runs the runners under conch lock. After a third of the files are processed, it cuts the network between the lock holder
// and the cluster. The holder's command receives SIGTERM, finishes its file, and exits before the next runner starts.
func (d *demo) runPartition(ctx context.Context) error {
	defer d.cleanUp()
	network, err := newProxy()
	if err != nil {
		return err
	}
	defer network.close()
	title := fmt.Sprintf("%d batch runners use conch lock while the lock holder is cut off from the cluster", d.runners)
	// The node advertises only the proxy's address, so that clients cannot bypass the cut.
	if err := d.setUp(ctx, title, "--advertise-client", network.address()); err != nil {
		return err
	}
	network.start(d.nodes.Endpoints()[0])

	runners := &runnerGroup{changed: make(chan struct{})}
	defer runners.killAll()
	if err := d.startRunner(runners, "r1", d.lockCommand(ctx, "r1", network.address())); err != nil {
		return err
	}
	if err := runners.waitForFiles(ctx, 1); err != nil {
		return err
	}
	for i := 1; i < d.runners; i++ {
		name := fmt.Sprintf("r%d", i+1)
		if err := d.startRunner(runners, name, d.lockCommand(ctx, name, strings.Join(d.nodes.Endpoints(), ","))); err != nil {
			return err
		}
	}
	if err := runners.waitForFiles(ctx, d.files/3); err != nil {
		return err
	}
	network.cutNetwork()
	cut := time.Now()
	d.logf("*** cut off the lock holder r1 from the cluster")
	if err := waitForExit(ctx, runners.exited[0]); err != nil {
		return err
	}
	var exit *exec.ExitError
	if !errors.As(runners.errs[0], &exit) || exit.ExitCode() != exitLost {
		return fmt.Errorf("runner r1 lost its lock, but conch lock did not exit with code %d: %w", exitLost, runners.errs[0])
	}
	d.logf("*** %.1f s after the cut: %v", time.Since(cut).Seconds(), runners.errs[0])
	runners.errs[0] = nil
	if err := runners.waitForAll(ctx); err != nil {
		return err // includes a runner that detected another runner working
	}

	fmt.Fprintf(d.out, "\nChecks:\n")
	if err := d.checkLedger(ctx); err != nil {
		return err
	}
	d.printPassed("overlap", "no two runners ran at the same time, as verified by a local file lock")
	fmt.Fprintf(d.out, "\nOK: %d runners, %d files, one network partition, in %.0f seconds.\n",
		d.runners, d.files, time.Since(d.startTime).Seconds())
	return nil
}

// lockCommand returns the command that runs a runner under conch lock.
func (d *demo) lockCommand(ctx context.Context, name, endpoints string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, d.conch, "lock", "ledger", "--ttl", "3s", "--",
		d.batchjob, "book", "--dir", d.batchDir(), "--name", name, "--pace", d.pace.String())
	cmd.Env = append(os.Environ(), "CONCH_ENDPOINTS="+endpoints)
	return cmd
}
