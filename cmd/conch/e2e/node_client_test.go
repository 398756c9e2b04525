//go:build unix

package e2e

import (
	"path/filepath"
	"testing"
)

// runNodeTests runs the files of clients/node/test that match a pattern, with the test runner of Node.
func runNodeTests(t *testing.T, pattern string, env []string) {
	t.Helper()
	dir := absolute(t, filepath.Join(repository, "clients", "node"))
	files, err := filepath.Glob(filepath.Join(dir, "test", pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("clients/node/test has no files %s: %v", pattern, err)
	}
	run(t, dir, env, append([]string{"node", "--test"}, files...)...)
}

// TestNodeUnits runs the tests of the Node client that need no cluster.
func TestNodeUnits(t *testing.T) {
	t.Parallel()
	runNodeTests(t, "*.test.mjs", nil)
}

// TestNodeWithCluster runs the tests of the Node client that need a cluster.
func TestNodeWithCluster(t *testing.T) {
	requirePrograms(t, "node")
	t.Parallel()
	c := start(t)
	client := dial(t, c)
	waitFor(t, "the newest feature level", func() bool {
		status, err := client.Status(t.Context())
		return err == nil && status.Level >= 5
	})
	runNodeTests(t, "cluster/*.test.mjs", scriptEnv(c))
}
