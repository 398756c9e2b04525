package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestMembersRecoverKeepsDataAfterMajorityLosesDisks first checks that a clone of a node exits while the original is running. Then two of
// three nodes lose their disks. They must print the recovery command, and the recovered cluster must have the third node's keys.
func TestMembersRecoverKeepsDataAfterMajorityLosesDisks(t *testing.T) {
	tier.Require(t, tier.CI, "restarts nodes many times")
	t.Parallel()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 4})
	must(t, err)
	closeAtCleanup(t, c)
	n1, n2, n3, clone := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2], c.Nodes()[3]
	members := []string{n1.Name + "=" + n1.Peer, n2.Name + "=" + n2.Peer, n3.Name + "=" + n3.Peer}
	three := []*cluster.Node{n1, n2, n3}
	for _, n := range three {
		n.Members = strings.Join(members, ",")
		n.Env = append(n.Env, "CONCH_REJOIN=true")
		must(t, n.Start())
	}
	for _, n := range three {
		must(t, n.Ready(timeoutContext(t, time.Minute)))
	}
	client := dialCluster(t, c)
	cluster.MustPut(t, client, "key", []byte("value"))

	// 1. The machine of n3 is cloned.
	must(t, n3.Kill())
	must(t, os.RemoveAll(filepath.Join(n3.Data, "local"))) // This removes the node's socket.
	must(t, os.CopyFS(clone.Data, os.DirFS(n3.Data)))
	must(t, n3.Start())
	must(t, n3.Ready(timeoutContext(t, time.Minute)))
	clone.Name, clone.Members = n3.Name, strings.Join(append(members[:2:2], n3.Name+"="+clone.Peer), ",")
	must(t, clone.Start())
	if code, err := clone.Ended(timeoutContext(t, time.Minute)); code != 1 || err != nil {
		t.Errorf("the copy of n3 ended with exit code %d and error %v, want 1 and no error", code, err)
	}
	must(t, n3.Ready(timeoutContext(t, time.Minute)))

	// 2. A majority of the nodes lose their disks.
	awaitStoredAddresses(t, n1, n2, n3)
	for _, n := range []*cluster.Node{n2, n3} {
		must(t, n.Kill())
		must(t, os.RemoveAll(n.Data))
		must(t, n.Start())
	}
	waitForNotReady(t, n2, "conch members recover --data-dir "+n1.Data)

	// 3. The cluster is recovered from n1.
	must(t, n1.Kill())
	if o := runConch(timeoutContext(t, time.Minute), "", nil, "members", "recover", "--data-dir", n1.Data); o.code != 0 {
		t.Fatalf("conch members recover exited with code %d, want 0: %s", o.code, o.errors)
	}
	must(t, n1.Start())
	for _, n := range three {
		must(t, n.Ready(timeoutContext(t, time.Minute)))
	}
	waitForVoters(t, client, 3)
	if got, err := client.Get(timeoutContext(t, 10*time.Second), "key"); err != nil || string(got.Value) != "value" {
		t.Errorf("Get after the recovery returned the value %q and error %v, want \"value\" and no error", got.Value, err)
	}
}

// awaitStoredAddresses waits until a node has the client addresses of other nodes in its data directory.
func awaitStoredAddresses(t *testing.T, n *cluster.Node, others ...*cluster.Node) {
	t.Helper()
	for _, other := range others {
		waitFor(t, n.Name+" to store the address of "+other.Name, func() bool {
			stored, _ := os.ReadFile(filepath.Join(n.Data, "members"))
			return strings.Contains(string(stored), other.Endpoint)
		})
	}
}
