package runs

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
)

// ErrHung is the cancellation cause for a command that does not finish. The command's processes get SIGQUIT, and print their goroutine
// stacks.
var ErrHung = errors.New("the command did not finish")

// ErrNotNeeded is the cancellation cause for a command whose further output is not needed. The command is killed.
var ErrNotNeeded = errors.New("the command's output is no longer needed")

// terminateTimeout is how long the processes of a command may take to exit after SIGTERM.
const terminateTimeout = time.Minute

// Execute runs a command in its own process group. The group gets SIGTERM when ctx ends. Remaining processes are killed a minute
// later, or when the command exits. The command also exits if this process is killed.
func Execute(ctx context.Context, cmd *exec.Cmd) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	// The kernel sends the parent-death signal when the thread that started the process exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = cluster.ProcessAttributes()
	cmd.WaitDelay = terminateTimeout // A child of the command may keep the output open.
	if err := cmd.Start(); err != nil {
		return err
	}
	group := -cmd.Process.Pid
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	defer syscall.Kill(group, syscall.SIGKILL)
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	how := syscall.SIGTERM
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, ErrHung):
		how = syscall.SIGQUIT
	case errors.Is(cause, ErrNotNeeded):
		how = syscall.SIGKILL
	}
	_ = syscall.Kill(group, how) // The group may have just exited.
	select {
	case err := <-ended:
		return fmt.Errorf("%w: %w", context.Cause(ctx), errors.Join(err, errTerminated))
	case <-time.After(terminateTimeout):
		_ = syscall.Kill(group, syscall.SIGKILL)
		return fmt.Errorf("%w: %w", context.Cause(ctx), errors.Join(<-ended, errTerminated))
	}
}

// errTerminated reports that a command did not exit by itself.
var errTerminated = errors.New("the command was terminated")
