package cluster

import "syscall"

// ProcessAttributes returns attributes that put a child in its own process group, so that Ctrl-C reaches only the parent,
// which cleans up. The kernel kills the child when the parent dies.
func ProcessAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// noForks keeps this process from forking until the returned function is called.
func noForks() (end func()) {
	syscall.ForkLock.RLock()
	return syscall.ForkLock.RUnlock
}
