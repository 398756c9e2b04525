package authn

import (
	"net"
	"sync"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
)

// gateRetryMillis is how long a client that was shut out should wait before it tries the same node again.
const gateRetryMillis = 1000

// Gate shuts out clients while a cell does not enforce authentication. It always admits the Unix socket in the data directory, a
// client that proves the cluster secret, and the node's own work. The zero value admits every client.
type Gate struct {
	// Reason returns the message for a client that is shut out. Any goroutine may call it. If it is nil, the gate admits every client.
	Reason func() string
	// AdmitsOwnMachine also admits TCP connections from this machine, except for requests that show that a proxy forwarded them.
	AdmitsOwnMachine bool
}

// UseGate sets the cell's gate, before the first client connects.
func (a *Authenticator) UseGate(g Gate) { a.gate = g }

// GateClosed reports whether the cell shuts out other machines now.
func (a *Authenticator) GateClosed() bool {
	return a.gate.Reason != nil && !a.Table().Mode().Enforced()
}

// CheckGate returns a retryable error if the cell shuts out a caller, whatever credential the caller presents. It does not block.
func (a *Authenticator) CheckGate(c *Caller) *api.Error {
	if !a.GateClosed() {
		return nil
	}
	if c != nil && (c.current().internalIdentity != "" || c.ControlsNode() || (a.gate.AdmitsOwnMachine && c.local.onOwnMachine())) {
		return nil
	}
	e := apierror.Unavailable("%s", a.gate.Reason())
	e.RetryAfterMs = gateRetryMillis
	return e
}

// ownMachineCheck caches the result of [localAdminCheck.onOwnMachine].
type ownMachineCheck struct {
	once   sync.Once
	passed bool
}

// onOwnMachine reports whether the request began on this machine, as far as its connection and its headers show. The kernel gives
// a connection to one of the machine's own addresses that same address as its source.
func (p *localAdminCheck) onOwnMachine() bool {
	if p == nil || p.conn == nil {
		return false
	}
	p.ownMachine.once.Do(func() {
		local, localIsTCP := p.conn.LocalAddr().(*net.TCPAddr)
		remote, remoteIsTCP := p.conn.RemoteAddr().(*net.TCPAddr)
		direct := p.headers == nil || proxyHeader(p.headers()) == ""
		p.ownMachine.passed = localIsTCP && remoteIsTCP && direct && (remote.IP.IsLoopback() || remote.IP.Equal(local.IP))
	})
	return p.ownMachine.passed
}
