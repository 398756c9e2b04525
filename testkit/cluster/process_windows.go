package cluster

import "syscall"

// ProcessAttributes returns attributes that put a child in its own process group, so that Ctrl-C reaches only the parent,
// which cleans up.
func ProcessAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// noForks does nothing, because Windows does not fork.
func noForks() (end func()) { return func() {} }
