//go:build unix

package e2e

import (
	"path/filepath"
	"sync"
	"testing"
)

// runNodeTests runs the files of clients/node/test that match a pattern. They use node:test.
func runNodeTests(t *testing.T, pattern string, env []string) {
	t.Helper()
	dir := absolute(t, filepath.Join(repository, "clients", "node"))
	files, err := filepath.Glob(filepath.Join(dir, "test", pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("clients/node/test has no files %s: %v", pattern, err)
	}
	var running sync.WaitGroup // The files mostly wait, so they take no turns with other parallel tests.
	defer running.Wait()
	for _, file := range files {
		running.Go(func() {
			t.Run(filepath.Base(file), func(t *testing.T) { run(t, dir, env, "node", file) })
		})
	}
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
