//go:build !linux

package supervisor

import "errors"

// socket never connects, because conch supervise listens only on Linux.
type socket struct{}

func dial(string) (*socket, error) { return nil, errors.ErrUnsupported }

func (*socket) tryWrite([]byte) (int, error) { return 0, errors.ErrUnsupported }

func (*socket) close() {}
