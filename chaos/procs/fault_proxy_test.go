//go:build linux

package procs

import (
	"io"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestNodesRecoverFromProxyFaults(t *testing.T) {
	tier.Require(t, tier.Nodes, "waits for the timeouts of real processes")
	testenv.RequireRoot(t, "creates network namespaces")
	binary, err := cluster.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := newRunner(t.Context(), config{nodes: 3, binary: binary, dir: t.TempDir(), out: io.Discard, withoutJava: true})
	defer r.tearDown()
	if err := r.setUp(); err != nil {
		t.Fatal(err)
	}
	defer r.watchHostStalls()()
	fs := &faultFactory{nodeSet: r.nodeSet, ctx: t.Context(), admin: r.admin, outages: r.outages}
	for _, f := range []*fault{fs.forgetIdleConnections(), fs.stallProxy()} {
		if err := f.begin(); err != nil {
			t.Fatalf("injecting the fault failed: %v", err)
		}
	}
	if got := r.history.Violations(); len(got) > 0 {
		t.Errorf("the violations are %q, want none", got)
	}
}
