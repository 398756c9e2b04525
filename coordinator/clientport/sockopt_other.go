//go:build !linux

package clientport

import "time"

// EndAfterSilence does nothing, because only Linux has TCP_USER_TIMEOUT, which closes a connection whose written data stays
// unacknowledged.
func (c *Conn) EndAfterSilence(time.Duration) error { return nil }

// LimitUnsent does nothing, because nodes are supported only on Linux.
func (c *Conn) LimitUnsent() error { return nil }
