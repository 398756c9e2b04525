package frontends

import (
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

func TestNodeEtcd3UsesKeysWatchesLeasesLocksAndElections(t *testing.T) {
	tier.Require(t, tier.Compat, "runs Node's etcd client")
	requireNodeModule(t, "etcd3")
	c := startCluster(t, 1)
	if out, err := isolatedCommand(t, nil, "node", "clients/etcd3.mjs", c.Endpoints()[0]).CombinedOutput(); err != nil {
		t.Fatalf("clients/etcd3.mjs ended with %v, want exit code 0; its output:\n%s", err, out)
	}
}
