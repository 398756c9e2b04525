package conchtest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/sdk"
)

const (
	// maxNodes is the largest value that Nodes accepts.
	maxNodes = 5
	// clusterTimeout limits each wait for the cluster. It is generous, because the machine may be busy.
	clusterTimeout = 30 * time.Second
)

// Cluster is a running test cluster. Its methods stop the test on failure, so call them from the test's goroutine.
// If the cluster comes from [Start], they panic instead. Faults are injected one at a time.
type Cluster struct {
	t     testReporter
	nodes []*node

	mu      sync.Mutex // held while a fault is injected; guards the fields below and each node's server
	clients map[*sdk.Client]*connSet
	closed  bool
}

// testReporter is the part of testing.TB that a Cluster uses.
type testReporter interface {
	Helper()
	Fatalf(format string, args ...any)
}

// panicReporter reports failures by panicking, for a cluster that Start created outside a test.
type panicReporter struct{}

func (panicReporter) Helper()                           {}
func (panicReporter) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// Option configures the cluster that New or Start runs.
type Option func(*options)

type options struct {
	nodes         int
	tokensFromOne bool
}

// Nodes sets the number of nodes, from 1 to 5. The default is 1.
func Nodes(n int) Option { return func(o *options) { o.nodes = n } }

// TokensFromOne starts the fencing tokens at 1, instead of from the clock. [sdk.KeepFor] then caches locks at once, which a new
// cluster does only after a minute. A database that an earlier test has fenced rejects such tokens.
func TokensFromOne() Option { return func(o *options) { o.tokensFromOne = true } }

// New starts a cluster that runs until the test ends. It returns when the cluster is ready for requests.
func New(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	c, err := Start(opts...)
	if err != nil {
		t.Fatal(err)
	}
	c.t = t
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// Start starts a cluster that several tests can share. Call it from TestMain, and close the cluster afterwards.
func Start(opts ...Option) (*Cluster, error) {
	o := options{nodes: 1}
	for _, change := range opts {
		change(&o)
	}
	if o.nodes < 1 || o.nodes > maxNodes {
		return nil, fmt.Errorf("conchtest: invalid number of nodes %d: must be between 1 and %d", o.nodes, maxNodes)
	}
	c := &Cluster{t: panicReporter{}, clients: map[*sdk.Client]*connSet{}}
	if err := c.start(o); err != nil {
		return nil, fmt.Errorf("conchtest: %w", errors.Join(err, c.shutDownNodes()))
	}
	return c, nil
}

func (c *Cluster) start(o options) error {
	var members []coordinator.Member
	for i := range o.nodes {
		n, err := newNode(fmt.Sprintf("n%d", i+1))
		if err != nil {
			return err
		}
		c.nodes = append(c.nodes, n)
		members = append(members, coordinator.Member{Name: n.name, Peer: n.peers.Addr().String()})
	}
	err := c.forEachNode(func(n *node) error {
		n.members, n.tokensFromOne = members, o.tokensFromOne
		return n.start()
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	return c.forEachNode(func(n *node) error { return n.server.AwaitReady(ctx) })
}

// forEachNode calls f for all nodes concurrently, and joins the errors.
func (c *Cluster) forEachNode(f func(*node) error) error {
	errs := make([]error, len(c.nodes))
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		wg.Go(func() { errs[i] = f(n) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Endpoints returns the client addresses of the nodes, for [sdk.Config] or conch --endpoints. A node keeps its
// address when it restarts.
func (c *Cluster) Endpoints() []string {
	var out []string
	for _, n := range c.nodes {
		out = append(out, n.clients.Addr().String())
	}
	return out
}

// Close closes the clients, stops the cluster, and waits until everything has stopped. If a node had stopped
// unexpectedly, the error names the node and the cause. A cluster from [New] is closed automatically, but a test
// may close it earlier.
func (c *Cluster) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil
	}
	c.closed = true
	var wg sync.WaitGroup
	for client := range c.clients {
		wg.Go(func() { _ = client.Close() }) // Close always returns nil.
	}
	wg.Wait()
	if err := c.shutDownNodes(); err != nil {
		return fmt.Errorf("conchtest: %w", err)
	}
	return nil
}

func (c *Cluster) shutDownNodes() error { return c.forEachNode((*node).shutDown) }
