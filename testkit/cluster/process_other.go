//go:build unix && !linux

package cluster

import "syscall"

// ProcessAttributes returns attributes that put a child in its own process group, so that Ctrl-C reaches only the parent,
// which cleans up.
func ProcessAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// noForks does nothing, as package net takes [syscall.ForkLock] itself on some of these systems.
func noForks() (end func()) { return func() {} }
