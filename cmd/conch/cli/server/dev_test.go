package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

func TestDevKeepsItsNumberOfNodes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	for range 2 {
		if err := recordOrCheckNodeCount(dir, 3); err != nil {
			t.Fatal(err)
		}
	}
	err := recordOrCheckNodeCount(dir, 5)
	if err == nil || app.ExitCodeOf(err) != app.ExitUsage ||
		!strings.Contains(err.Error(), "--nodes 5 does not match the cluster in --data-dir "+dir+", which has 3: use --nodes 3") {
		t.Errorf("five nodes over the data of three: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, nodeCountFile), []byte("many"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := recordOrCheckNodeCount(dir, 3); err == nil || !strings.Contains(err.Error(), `"many"`) {
		t.Errorf("a damaged note: %v", err)
	}
}
