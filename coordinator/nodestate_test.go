package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/testkit/testnet"
)

// stateOf returns a member's entry in a node's status.
func stateOf(t *testing.T, a *testClient, name string) *api.NodeStatus {
	t.Helper()
	for _, n := range a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().GetNodes() {
		if n.GetName() == name {
			return n
		}
	}
	t.Fatalf("the status does not list the node %s, want it listed", name)
	return nil
}

// TestStatusShowsStateAndDiskSpaceOfAllNodes checks that every node knows the state and the free disk space of all nodes.
func TestStatusShowsStateAndDiskSpaceOfAllNodes(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Limits.Store.QuotaBytes = 1 << 20 })
		stays, stops := 0, []int{1, 2}
		a := connectClient(t, c.addressOf(stays))
		all := func(state peers.State, healthy bool) {
			t.Helper()
			eventually(t, "all nodes in state "+string(state), func() bool {
				for _, n := range c.nodes {
					if s := stateOf(t, a, n.Name()); s.GetState() != string(state) || s.GetHealthy() != healthy {
						return false
					}
				}
				return true
			})
		}
		all(peers.Serving, true)
		for _, m := range c.members {
			eventually(t, "the disk space of "+m.Name, func() bool {
				n := stateOf(t, a, m.Name)
				return n.GetDiskBytes() > 0 && n.GetDiskFreeBytes() <= n.GetDiskBytes()
			})
		}
		if _, body := httpGet(t, "http://"+c.addressOf(stays)+"/metrics"); !strings.Contains(body, `conch_node_state{state="serving"} 1`) {
			t.Error(`the metrics lack conch_node_state{state="serving"} 1`)
		}

		// The values are small, because a large one can stall the nodes of a busy machine until they start an election.
		written := 0
		eventually(t, "a put that fails with NO_SPACE", func() bool {
			written++
			e := a.callAndWait(putRequest(fmt.Sprint("k", written), strings.Repeat("x", 32<<10))).GetError()
			if e != nil && e.GetCode() != api.Code_NO_SPACE && e.GetCode() != api.Code_UNKNOWN_OUTCOME {
				t.Fatalf("put %d got %v, want no error, NO_SPACE or UNKNOWN_OUTCOME", written, e)
			}
			return e.GetCode() == api.Code_NO_SPACE
		})
		all(peers.ReadOnly, true)

		// The state that a node reported before its restart no longer counts.
		c.killNode(stops[0])
		var dead *api.NodeStatus
		eventually(t, "the loss of a node", func() bool {
			dead = stateOf(t, a, c.members[stops[0]].Name)
			return !dead.GetHealthy()
		})
		if heard := dead.GetHeardMs(); heard > 1000 {
			t.Errorf("the dead node became unhealthy %d ms after its last report, want at most 1000", heard)
		}
		stopServer(t, c.nodes[stops[1]])
		c.nodes[stops[1]] = nil
		eventually(t, "the loss of the leader", func() bool {
			return stateOf(t, a, c.members[stays].Name).GetState() == string(peers.Leaderless)
		})
		if code, body := httpGet(t, "http://"+c.addressOf(stays)+"/readyz"); code != 503 || !strings.HasPrefix(body, "leaderless: ") {
			t.Errorf("/readyz without a leader got %d %q, want 503 with the reason leaderless", code, body)
		}
	})
}
