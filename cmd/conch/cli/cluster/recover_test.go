package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/cli/server"
	"github.com/conch-lock/conch/coordinator"
)

// TestRecoverReadsClusterNameFromConfigFile checks that recovery uses the cluster name that conch serve would read from CONCH_CONFIG,
// even with --data-dir.
func TestRecoverReadsClusterNameFromConfigFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conch.toml")
	if err := os.WriteFile(file, []byte("cluster = 'prod'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for named, want := range map[string]string{file: "prod", "": "conch"} {
		a, _ := clitest.NewApp(map[string]string{"CONCH_CONFIG": named})
		a.DefaultConfigFile = file // This file belongs to another data directory.
		root, cmd := &cobra.Command{}, membersRecoverCommand()
		root.AddCommand(server.ServeCommand(), cmd)
		cfg := coordinator.RestoreConfig{DataDir: "data", Cluster: "conch"}
		fillFromNodeConfig(a, cmd, &cfg)
		if cfg.Cluster != want {
			t.Errorf("with CONCH_CONFIG=%q, recovery uses the cluster name %q, want %q", named, cfg.Cluster, want)
		}
	}
}
