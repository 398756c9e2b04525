package child

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// openInput returns a pipe from which a process can read text. The caller must close the pipe.
func openInput(text string) (*os.File, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("cannot create a pipe for the command's input: %w", err)
	}
	go func() { // This goroutine ends with the text, or when the pipe has no reader any more.
		defer writer.Close()
		_, _ = strings.NewReader(text).WriteTo(writer)
	}()
	return reader, nil
}

// RunWithInput runs a program that reads input, and returns an error unless the program exits with 0. The program writes to the standard
// error of conch. Its background processes keep running, unless ctx ends first, which kills its whole process group. user may be nil.
func RunWithInput(ctx context.Context, user *User, path string, args, env []string, input string) error {
	stdin, err := openInput(input)
	if err != nil {
		return err
	}
	defer stdin.Close()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = env, stdin, os.Stderr, os.Stderr, ownProcessGroup()
	if user.IsOther() {
		finish, err := switchUser(cmd, user, stdin)
		if err != nil {
			return err
		}
		defer finish()
	}
	err = cmd.Run()
	if err != nil && ctx.Err() != nil && cmd.Process != nil {
		killProcessGroup(cmd.Process.Pid)
		return context.Cause(ctx)
	}
	return err
}
