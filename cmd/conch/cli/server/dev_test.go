package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

func TestDevRejectsNodeCountThatDiffersFromDataDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	for range 2 {
		if err := recordOrCheckNodeCount(dir, 3); err != nil {
			t.Fatal(err)
		}
	}
	err := recordOrCheckNodeCount(dir, 5)
	want := "--nodes 5 does not match the cluster in --data-dir " + dir + ", which has 3: use --nodes 3"
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("recordOrCheckNodeCount(5) on the data of 3 nodes returned the error %v, want %q in it", err, want)
	}
	if code := app.ExitCodeOf(err); code != app.ExitUsage {
		t.Errorf("the error for --nodes 5 on the data of 3 nodes has exit code %d, want %d", code, app.ExitUsage)
	}
	if err := os.WriteFile(filepath.Join(dir, nodeCountFile), []byte("many"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := recordOrCheckNodeCount(dir, 3); err == nil || !strings.Contains(err.Error(), `"many"`) {
		t.Errorf("with a damaged node count file: got the error %v, want one that quotes \"many\"", err)
	}
}
