//go:build unix

package main

import (
	"os/exec"
	"syscall"
)

// switchUser makes cmd run as the account, without root's groups.
func switchUser(cmd *exec.Cmd, a *account) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: a.uid, Gid: a.gid}}
}
