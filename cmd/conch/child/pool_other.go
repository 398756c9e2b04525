//go:build !unix

package child

import (
	"os"
	"syscall"
)

// Pool cannot be created on this system, so its methods are never called.
type Pool struct{}

// NewPool always fails on this system.
func NewPool() (*Pool, error) { return nil, errUnsupported }

// Start always fails.
func (*Pool) Start(_, _ []string) (pid int, link *Link, err error) { return 0, nil, errUnsupported }

// Exec always fails on this system.
func Exec(_, _ []string) error { return errUnsupported }

// Changed returns nil.
func (*Pool) Changed() <-chan os.Signal { return nil }

// Reap returns nil.
func (*Pool) Reap() []Exit { return nil }

// Signal has no effect.
func (*Pool) Signal(int, syscall.Signal) {}

// OpenPoolLink always fails on this system.
func OpenPoolLink() (*PoolLink, error) { return nil, errUnsupported }
