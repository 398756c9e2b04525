//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestNewestReleaseRestoresBackupAtItsLevel checks that a backup without the history of keys can serve a rollback, with its keys and the
// past holders of its locks.
func TestNewestReleaseRestoresBackupAtItsLevel(t *testing.T) {
	tier.Require(t, tier.Upgrades, "runs released commands and servers")
	t.Parallel()
	old, args := released.Newest().NeedProgram(t), []string{"--max-level", fmt.Sprint(released.Newest().Level)}
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1, Args: args})
	must(t, err)
	closeAtCleanup(t, c)
	n, _ := startSingleNode(t, c)
	const runs = 5
	var value string
	for i := range runs {
		value = strings.Repeat(fmt.Sprint(i), 20_000)
		mustRun(t, binary, n, "lock nightly -- true")
		mustRun(t, binary, n, "kv put record", value)
	}
	pastHolders := func() []map[string]any {
		var history struct{ Tenures []map[string]any }
		must(t, json.Unmarshal([]byte(mustRun(t, binary, n, "locks history nightly -o json")), &history))
		return history.Tenures
	}
	holders := pastHolders()
	backup := filepath.Join(t.TempDir(), "backup")
	mustRun(t, binary, n, "snapshot save", backup)
	must(t, n.Kill())
	must(t, os.RemoveAll(n.Data))

	mustRun(t, old, n, "snapshot restore --name n1 --peer "+n.Peer+" --data-dir", n.Data, backup)
	n.Binary = old
	startAll(t, c)
	if got := strings.TrimSpace(mustRun(t, old, n, "kv get record --raw")); got != value {
		t.Errorf("the restored key has the value %.20q of %d bytes, want %.20q of %d", got, len(got), value, len(value))
	}
	if got := pastHolders(); len(got) != runs || !reflect.DeepEqual(got, holders) {
		t.Errorf("the restored lock has the past holders\n%v\nwant these %d:\n%v", got, runs, holders)
	}
}
