//go:build unix

package conformance

import (
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/tier"
)

// The process of a node is paused while clients send writes. Some clients give up and disconnect.
func TestWriteIsDroppedIfClientDisconnectsWhileNodeIsPaused(t *testing.T) {
	tier.Require(t, tier.Compat, "it builds the binary")
	t.Parallel()
	binary, err := cluster.Build(t.Context(), t.TempDir())
	requireNoError(t, "build", err)
	c, err := cluster.New(cluster.Config{
		Binary: binary, Dir: t.TempDir(), Nodes: 1,
		Args: []string{"--zookeeper-cell=default", "--redis-cell=default", "--consul-cell=default"},
	})
	requireNoError(t, "create the cluster", err)
	defer c.Close()
	requireNoError(t, "start", c.Start(t.Context()))
	n := c.Nodes()[0]
	written := abandonWrites(t, n.Endpoint,
		func() { pauseNode(t, n) },
		func() { requireNoError(t, "resume", n.Signal(syscall.SIGCONT)) })

	requireNoError(t, "stop", n.Signal(syscall.SIGTERM)) // no request is left in flight
	_, err = n.Ended(t.Context())
	requireNoError(t, "stop", err)
	requireNoError(t, "restart", n.Start())
	requireNoError(t, "restart", n.Ready(t.Context()))
	r, err := http.Get("http://" + n.Endpoint + "/keys")
	requireNoError(t, "list the keys", err)
	defer func() { _ = r.Body.Close() }()
	keys, err := io.ReadAll(r.Body)
	requireNoError(t, "list the keys", err)
	checkAbandoned(t, written, func(name string) bool { return strings.Contains(string(keys), name) })
}

// pauseNode stops the process of a node, and waits until the node no longer responds.
func pauseNode(t *testing.T, n *cluster.Node) {
	requireNoError(t, "pause", n.Signal(syscall.SIGSTOP))
	probe := &http.Client{Timeout: 200 * time.Millisecond}
	poll.Eventually(t, "the node to pause", func() bool {
		r, err := probe.Get("http://" + n.Endpoint + "/healthz")
		if err == nil {
			_ = r.Body.Close()
		}
		return err != nil
	})
}
