package e2e

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestFrontendsReportTheAdvertisedAddress connects to a node at another address than it advertises, as behind NAT.
func TestFrontendsReportTheAdvertisedAddress(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	c, err := cluster.New(cluster.Config{
		Binary: binary, Dir: t.TempDir(), Nodes: 1,
		Args: []string{"--redis-cell", "default", "--zookeeper-cell", "default", "--advertise-client", "localhost:1"},
	})
	must(t, err)
	closeAtCleanup(t, c)
	n := c.Nodes()[0]
	must(t, n.Start())
	ask := func(request string) string {
		conn, err := net.Dial("tcp", n.Endpoint)
		if err != nil {
			return err.Error()
		}
		defer conn.Close()
		must(t, conn.SetDeadline(time.Now().Add(testenv.Timeout)))
		_, _ = io.WriteString(conn, request) // If this fails, the reply is missing.
		reply, _ := io.ReadAll(conn)
		return string(reply)
	}
	for request, want := range map[string]string{
		"PING\r\nSENTINEL get-master-addr-by-name mymaster\r\nQUIT\r\n": "\r\nlocalhost\r\n$1\r\n1\r\n",
		"conf": "clientPort=1\n",
	} {
		waitFor(t, "a reply with "+want, func() bool { return strings.Contains(ask(request), want) })
	}
}
