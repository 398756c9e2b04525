package authn

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/conch-lock/conch/coordinator/internal/localsocket"
)

// localAdminCheck determines whether the sender of a request can read this node's data directory, and may therefore create the
// first administrator of a cell. A loopback address alone proves nothing, because the requests that a local proxy forwards also
// come from loopback.
//
// A connection to the Unix socket in the data directory passes the check. A TCP connection passes if its other end belongs to
// root or to the node's own user, unless socketOnly is set. A request with a proxy's header never passes.
type localAdminCheck struct {
	conn       net.Conn                   // nil if the connection is unknown
	headers    func() map[string][]string // returns the request's headers; may be nil
	socketOnly bool                       // TCP connections never pass

	once sync.Once
	err  error

	ownMachine ownMachineCheck
}

// CheckLocal returns the reason why the caller does not count as a local administrator, or nil if it does. The cluster secret
// counts as much as the data directory. CheckLocal implements [service.Caller].
func (c *Caller) CheckLocal() error {
	if c == nil {
		c = anonymous
	}
	if c.usesSecret() {
		return nil
	}
	return c.local.result()
}

// result returns the reason why the check fails, or nil. The first call may read system files, and must not be made from the
// loop.
func (p *localAdminCheck) result() error {
	if p == nil || p.conn == nil {
		return errors.New("cannot determine the local user who sent the request, because it did not arrive over a direct connection")
	}
	p.once.Do(func() { p.err = p.run() })
	return p.err
}

func (p *localAdminCheck) run() error {
	if p.headers != nil {
		if name := proxyHeader(p.headers()); name != "" {
			return fmt.Errorf("the request was forwarded by a proxy (header %s)", name)
		}
	}
	if localsocket.IsClient(p.conn.RemoteAddr()) {
		return nil
	}
	local, ok := p.conn.LocalAddr().(*net.TCPAddr)
	remote, ok2 := p.conn.RemoteAddr().(*net.TCPAddr)
	switch {
	case !ok || !ok2:
		return errRemoteClient
	case p.socketOnly:
		return errors.New("the request did not come through the socket in the data directory")
	}
	owner, err := peerUID(local.AddrPort(), remote.AddrPort())
	if err != nil {
		return err
	}
	if owner != 0 && owner != os.Geteuid() {
		return fmt.Errorf("the request comes from uid %d, which is neither root nor the node's user", owner)
	}
	return nil
}

// proxyHeader returns the name of a header that shows that a proxy has forwarded the request, or "".
func proxyHeader(headers map[string][]string) string {
	for name := range headers {
		if n := strings.ToLower(name); slices.Contains(proxyHeaders, n) || strings.HasSuffix(n, "-ip") ||
			slices.ContainsFunc(proxyHeaderPrefixes, func(p string) bool { return strings.HasPrefix(n, p) }) {
			return name
		}
	}
	return ""
}

// Headers that proxies, load balancers and service meshes add, in addition to the headers that end in -ip, such as X-Real-IP
// and CF-Connecting-IP. No client of Conch or etcd sends any of them.
var (
	proxyHeaders        = []string{"via", "forwarded", "cdn-loop", "front-end-https", "x-scheme"}
	proxyHeaderPrefixes = []string{
		"x-forwarded", "x-original-", "x-envoy-", "x-proxy", "x-amzn-", "x-amz-cf-", "x-azure-", "x-arr-", "x-goog-", "cf-", "l5d-",
	}
)

// ViaSocket reports whether the request came through the Unix socket in the data directory, and not from a proxy.
func (c *Caller) ViaSocket() bool {
	p := c.local
	return p != nil && p.conn != nil && localsocket.IsClient(p.conn.RemoteAddr()) && p.result() == nil
}
