package server

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// A node and the commands on its machine share one configuration file.
func TestNodeAcceptsCellInFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conch.toml")
	if err := os.WriteFile(file, []byte("cell = 'team'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a, serve := &app.App{}, ServeCommand()
	root := &cobra.Command{}
	root.AddCommand(serve)
	a.Global.Register(root.PersistentFlags())
	_, err := applyConfigFile(serve, file)
	if err != nil || a.Global.Cell != app.DefaultCell {
		t.Errorf("the node would start with the cell %q: %v", a.Global.Cell, err)
	}
}

func TestChanged(t *testing.T) {
	got := changedKeys(map[string]string{"a": "1", "b": "1", "c": "1"}, map[string]string{"a": "1", "b": "2", "d": "1"})
	if want := []string{"b", "c", "d"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
