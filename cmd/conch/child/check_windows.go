package child

import (
	"context"
	"os/exec"
	"syscall"
)

// shellCommand returns a command that runs line with cmd.exe, which does not follow the usual quoting rules.
func shellCommand(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "cmd.exe")
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd.exe /d /s /c "` + line + `"`}
	return cmd
}

func ownProcessGroup() *syscall.SysProcAttr { return nil }

// killProcessGroup does nothing, because Windows has no process groups that can be killed.
func killProcessGroup(int) {}
