//go:build unix

package child

import (
	"context"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// shellCommand returns a command that runs line with sh, in its own process group.
func shellCommand(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	cmd.SysProcAttr = ownProcessGroup()
	return cmd
}

func ownProcessGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// killProcessGroup kills what is left of a process group. It reaps the members that this process has adopted as a subreaper,
// which would otherwise accumulate as zombies.
func killProcessGroup(group int) {
	if unix.Kill(-group, unix.SIGKILL) != nil {
		return
	}
	for {
		if _, err := unix.Wait4(-group, nil, 0, nil); err != nil && err != unix.EINTR {
			return
		}
	}
}
