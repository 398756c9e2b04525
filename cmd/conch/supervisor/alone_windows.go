package supervisor

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"

	"github.com/conch-lock/conch/cmd/conch/run"
)

// runAlone runs the program, and returns its exit code as a *run.Status.
func runAlone(path string, cmd []string) error {
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // The console sends Ctrl-C to the program too.
	program := &exec.Cmd{Path: path, Args: cmd, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	err := program.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return &run.Status{Code: exit.ExitCode()}
	}
	return err
}
