package failover

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// httpStagger is how long a readiness check may take before the next node is tried in parallel.
const httpStagger = 250 * time.Millisecond

// HTTPConfig says how to reach the nodes over HTTP.
type HTTPConfig struct {
	Endpoints []string
	TLS       *tls.Config // nil for plain HTTP
	// CellPath is the path of the cell whose readiness counts, such as /cells/team. It is empty for the default cell.
	CellPath string
	// Dial connects to an address. If it is nil, the connection is plain TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Failed reports why an endpoint was of no use.
	Failed func(endpoint string, err error)
}

// Node sends HTTP requests to one node. It reuses its connection, so a load balancer does not lead to another node.
type Node struct {
	Target
	URL url.URL // has no path

	tls       *tls.Config // as in HTTPConfig
	transport *http.Transport
	ready     bool
}

// NewNode returns a node that is not connected yet.
func (c HTTPConfig) NewNode(target Target) *Node {
	n := &Node{Target: target, URL: url.URL{Scheme: "http", Host: target.Endpoint}, tls: c.TLS}
	n.transport = &http.Transport{
		DisableCompression: true, ExpectContinueTimeout: 5 * time.Second,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			if c.Dial != nil {
				return c.Dial(ctx, target.Address)
			}
			return new(net.Dialer).DialContext(ctx, network, target.Address)
		},
	}
	if c.TLS != nil {
		n.URL.Scheme, n.transport.TLSClientConfig = "https", clusterurl.ForEndpoint(c.TLS, target.Endpoint)
	}
	return n
}

// RoundTrip implements [http.RoundTripper].
func (n *Node) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := n.transport.RoundTrip(r)
	if clusterurl.IsWrongKey(n.tls, err) {
		return nil, clusterurl.WrongKeyError(n.tls)
	}
	if err == nil && resp.Status == clusterurl.StatusHTTPSRequired {
		_ = resp.Body.Close()
		return nil, errNeedsTLS
	}
	return resp, err
}

var errNeedsTLS = errors.New("the node uses TLS: set CONCH_URL to a URL from conch access, or --cacert or CONCH_CACERT")

// Close closes the node's idle connections.
func (n *Node) Close() { n.transport.CloseIdleConnections() }

// FindReady returns a node whose readiness check passes, or else any node that responds. It returns nil if no node responds.
func (c HTTPConfig) FindReady(ctx context.Context) *Node {
	race := Race[*Node]{
		Endpoints: c.Endpoints, LookupHost: net.DefaultResolver.LookupHost, Stagger: httpStagger, Try: c.checkReady,
		Degraded: func(n *Node) bool { return !n.ready }, Discard: (*Node).Close, Failed: c.Failed,
		Balancer: PossibleBalancer(c.Endpoints),
	}
	n, ok := race.Run(ctx)
	if !ok && ctx.Err() == nil && len(c.Endpoints) > 1 {
		n, _ = race.Run(ctx) // Each of several load balancers leads to another node this time.
	}
	return n
}

func (c HTTPConfig) checkReady(ctx context.Context, target Target) (*Node, error) {
	n := c.NewNode(target)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL.String()+c.CellPath+"/readyz", nil)
	if err != nil {
		return nil, err
	}
	resp, err := n.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // The connection is reused only after its response was read.
	if resp.StatusCode == http.StatusBadGateway || resp.StatusCode == http.StatusGatewayTimeout {
		n.Close()
		return nil, errors.New("a proxy responded with " + resp.Status)
	}
	n.ready = resp.StatusCode == http.StatusOK
	return n, nil
}
