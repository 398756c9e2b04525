package backup

import (
	"bytes"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/lineage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode/snapshot"
)

// TestScanningAndLoadingBackupFindSameClusterIncarnation checks that the scan of a state finds the same lineage as loading the
// state, at every level.
func TestScanningAndLoadingBackupFindSameClusterIncarnation(t *testing.T) {
	check := func(name string, file []byte) {
		b, err := ReadBackup(name, bytes.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		content, err := snapshot.OpenBackup(name, bytes.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		want := lineage.Of(b.machine)
		got, err := lineage.FromState(content)
		if err != nil || got != want {
			t.Errorf("%s: FromState returned %+v and the error %v, want %+v and no error", name, got, err, want)
		}
		if got.Incarnation == 0 {
			t.Errorf("%s: the lineage is %+v, want a nonzero incarnation", name, got)
		}
	}
	for name, file := range kept(t) {
		check(name, file)
	}

	m := smallCell(t)
	now := time.Now()
	if err := m.Renew(machine.Renewal{CellIncarnation: 1 << 63, Millis: now.UnixMilli()}); err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if err := writeBackup(m, Describe(m, "conch", machine.DefaultCell, "n1"), &file); err != nil {
		t.Fatal(err)
	}
	check("restored", file.Bytes())
	content, err := snapshot.OpenBackup("restored", &file)
	if err != nil {
		t.Fatal(err)
	}
	want := lineage.Lineage{Incarnation: 1 << 63, OldestEventMillis: now.UnixMilli()}
	if got, found := lineage.FromHeader(content); !found || got != want {
		t.Errorf("FromHeader returned %+v and found = %t, want %+v and true", got, found, want)
	}
}
