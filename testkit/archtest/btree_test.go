package archtest

import (
	"bytes"
	"os"
	"slices"
	"testing"
)

// btreeUsers are the packages that create B-trees, and so compile their methods.
var btreeUsers = []string{
	"internal/ordered", "coordinator/rbac", "coordinator/store", "coordinator/watch", "coordinator/service", "coordinator/webui",
}

// TestGenericBTreeIsCompiledOnlyInPackageOrdered checks that no other package recompiles the generic B-tree methods, which would double
// the build time after a change in the core. Package ordered has the explanation.
func TestGenericBTreeIsCompiledOnlyInPackageOrdered(t *testing.T) {
	exports := exportData(t)
	for _, p := range packages(t) {
		archive := exports[p.ImportPath]
		if archive == "" {
			continue
		}
		compiled, err := os.ReadFile(archive)
		if err != nil {
			t.Fatal(err)
		}
		hasMethods := bytes.Contains(compiled, []byte("tidwall/btree.(*Map[go.shape")) ||
			bytes.Contains(compiled, []byte("tidwall/btree.(*BTreeG[go.shape"))
		switch {
		case hasMethods && !slices.Contains(btreeUsers, p.path()):
			t.Errorf("%s compiles a B-tree that it reaches through an imported type: use ordered.Map there", p.path())
		case !hasMethods && p.path() == "coordinator/rbac":
			t.Error("found no compiled B-tree methods in package rbac, want some: update the symbol names in this test")
		}
	}
}
