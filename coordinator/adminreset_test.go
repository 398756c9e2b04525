package coordinator

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/raftnode/disk"
)

// TestOfflineAdministratorResetReplacesLostAccessToken checks that someone with access to the data directory of a stopped node
// can reset the administrator, that the reset file is removed, and that the lost access token is removed.
func TestOfflineAdministratorResetReplacesLostAccessToken(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	atNewestLevel(t, c.nodes[0])
	changePermissions(t, c.nodes[0], credentialChange("admin"), grantChange("admin", "admin"),
		modeChange(api.RightsMode_RIGHTS_ON))
	dir, token := c.nodes[0].cfg.DataDir, tokenOf("new")
	if err := ResetAdministrator(dir, token.ID(), token.Hash()); err == nil || !strings.Contains(err.Error(), "while a node is using it") {
		t.Fatalf("ResetAdministrator on a running node = %v, want an error that says that a node is using the directory", err)
	}
	c.killNode(0)
	if err := ResetAdministrator(dir, token.ID(), token.Hash()); err != nil {
		t.Fatal(err)
	}
	s := c.startNode(0, nil)
	waitReady(t, s)
	eventually(t, "the new administrator's credential", func() bool { return s.defaultCell.auth.Table().Credential(token.ID()) != nil })
	table := s.defaultCell.auth.Table()
	if who, ok := table.Identify(token.ID(), token.Hash(), 0); !ok || who != "admin" {
		t.Errorf("Identify of the new access token returned the identity %q and ok = %t, want admin and true", who, ok)
	}
	if lost := table.Credential(tokenOf("admin").ID()); lost != nil {
		t.Errorf("the lost credential is %v after the reset, want it removed", lost)
	}
	eventually(t, "the reset file to be removed", func() bool {
		left, err := datadir.ReadReset(s.cfg.FS, dir, DefaultCell)
		return left == nil && err == nil
	})
}

// TestDamagedResetFileIsRejected checks that a damaged reset file is rejected with an error that names the file.
func TestDamagedResetFileIsRejected(t *testing.T) {
	fs, dir := disk.OS{}, t.TempDir()
	for _, text := range []string{"", "id", "id zz\n", "id 00ff\n"} {
		if err := datadir.ReplaceFile(fs, dir+"/"+datadir.ResetFile, []byte(text)); err != nil {
			t.Fatal(err)
		}
		x, err := datadir.ReadReset(fs, dir, DefaultCell)
		if x != nil {
			t.Errorf("ReadReset of the damaged file %q returned %v, want no reset", text, x)
		}
		if err == nil || !strings.Contains(err.Error(), datadir.ResetFile) {
			t.Errorf("ReadReset of the damaged file %q: got the error %v, want one that names %s", text, err, datadir.ResetFile)
		}
	}
}
