package cluster

import "syscall"

// ProcessAttributes keep a process out of the terminal's group, so that Ctrl-C
// reaches the one that cleans up, and have the kernel kill it with that one.
func ProcessAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// noForks keeps this process from starting others until the returned function is called.
func noForks() (end func()) {
	syscall.ForkLock.RLock()
	return syscall.ForkLock.RUnlock
}
