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
func (*Pool) Start(_, _ []string) (pid int, err error) { return 0, errUnsupported }

// Changed returns nil.
func (*Pool) Changed() <-chan os.Signal { return nil }

// Reap returns nil.
func (*Pool) Reap() []Exit { return nil }

// RequestStop has no effect.
func (*Pool) RequestStop() {}

// Signal has no effect.
func (*Pool) Signal(int, syscall.Signal) {}

// ListenForStop always fails on this system.
func ListenForStop() (<-chan struct{}, error) { return nil, errUnsupported }
