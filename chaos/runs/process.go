package runs

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/conch-lock/conch/internal/testing/cluster"
)

// ErrHangs is the cause of a context that ends since a command does not come to an
// end: its processes say where their goroutines are.
var ErrHangs = errors.New("it did not come to an end")

// ErrEnough is the cause of a context that ends since nothing more is wanted of a
// command, which is killed.
var ErrEnough = errors.New("that is enough")

// patience is how long the processes of a command may take to end after SIGTERM.
const patience = time.Minute

// Execute runs a command in a process group of its own. The group gets SIGTERM with the
// end of the context, and what is left of it after a minute, or after the end of the command,
// is killed. The command itself also ends when this process is killed.
func Execute(ctx context.Context, cmd *exec.Cmd) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	// The kernel takes the end of the thread that started a process for that of its parent.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = cluster.ProcessAttributes()
	cmd.WaitDelay = patience // what it started may have its output and not end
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
	case errors.Is(cause, ErrHangs):
		how = syscall.SIGQUIT
	case errors.Is(cause, ErrEnough):
		how = syscall.SIGKILL
	}
	_ = syscall.Kill(group, how) // it may have ended just now
	select {
	case err := <-ended:
		return fmt.Errorf("%w: %w", context.Cause(ctx), errors.Join(err, errEnded))
	case <-time.After(patience):
		_ = syscall.Kill(group, syscall.SIGKILL)
		return fmt.Errorf("%w: %w", context.Cause(ctx), errors.Join(<-ended, errEnded))
	}
}

// errEnded: the command did not end by itself.
var errEnded = errors.New("it was ended")
