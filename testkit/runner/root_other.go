//go:build !unix

package main

import (
	"errors"
	"os/exec"
)

// switchUser makes cmd fail, because this system has no root.
func switchUser(cmd *exec.Cmd, _ *account) { cmd.Err = errors.ErrUnsupported }
