//go:build unix && !linux

package cluster

import "syscall"

// ProcessAttributes keep a process out of the terminal's group, so that Ctrl-C
// reaches the one that cleans up.
func ProcessAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// noForks does nothing, as package net takes [syscall.ForkLock] itself on some of these systems.
func noForks() (end func()) { return func() {} }
