package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestStatusReportsRestartedNodeHealthyOnlyWhenReady restarts the nodes one by one, each as soon as conch status shows that all nodes
// are healthy. Some nodes are killed, so they cannot announce their exit. The restarted node must be serving by then, so that stopping
// the next node leaves a quorum.
func TestStatusReportsRestartedNodeHealthyOnlyWhenReady(t *testing.T) {
	tier.Require(t, tier.CI, "restarts nodes with 24 MiB of data")
	t.Parallel()
	c := startThreeNodes(t)
	client := dialCluster(t, c)
	value := incompressibleBytes(t, 1<<20)
	for i := range 24 { // Each node has to load this data when it restarts.
		cluster.MustPut(t, client, fmt.Sprint("load/", i), value)
	}
	for round, how := range []os.Signal{syscall.SIGTERM, os.Kill} {
		for _, n := range c.Nodes() {
			must(t, n.Signal(how))
			_, err := n.Ended(timeoutContext(t, time.Minute))
			must(t, err)
			must(t, n.Start())
			begin := time.Now()
			waitFor(t, "conch status to report 3 healthy nodes", func() bool { // An operator goes on when this command says so.
				status := runConch(timeoutContext(t, time.Minute), "", nil, endpointsFlag(c), "status")
				return strings.Contains(status.out, "3 of 3 nodes healthy")
			})
			took := time.Since(begin)
			r, err := http.Get("http://" + n.Endpoint + "/readyz")
			if err != nil {
				t.Fatalf("round %d: conch status reported 3 healthy nodes after %v, but %s is unreachable: %v", round, took, n.Name, err)
			}
			_ = r.Body.Close()
			if r.StatusCode != http.StatusOK {
				t.Fatalf("round %d: conch status reported 3 healthy nodes after %v, but /readyz of %s returned %s, want 200",
					round, took, n.Name, r.Status)
			}
			_, err = client.Put(timeoutContext(t, 10*time.Second), "written", []byte("x"))
			if err != nil && !errors.Is(err, sdk.ErrUnknownOutcome) {
				t.Errorf("round %d: a write after the restart of %s returned %v, want no error or ErrUnknownOutcome", round, n.Name, err)
			}
			t.Logf("%s, %v: all are healthy after %v", n.Name, how, took.Round(time.Millisecond))
		}
	}
	checkSameState(t, c, client)
}
