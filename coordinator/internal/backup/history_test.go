package backup

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/sessions"
	"pgregory.net/rapid"
)

const (
	drawnJobs   = 3
	drawnMillis = 1_700_000_000_000 // the wall time at which a drawn cell starts
)

// drawCellWithHistory returns a cell whose jobs have run many times. Each run takes a lock in a new session, and rewrites a large key.
func drawCellWithHistory(t *rapid.T) *machine.Machine {
	m := machine.New(defaultLimits())
	t.Cleanup(m.Close)
	level := rapid.SampledFrom([]machine.Level{machine.Writable, machine.Newest}).Draw(t, "level")
	apply := func(op machine.Op) machine.Reply {
		index, _ := m.Applied()
		header := machine.Header{Level: level, Millis: drawnMillis + int64(index)}
		m.Begin()
		if err := m.Apply(index+1, 1, machine.Command{Origin: 1, Request: index + 1, Op: op}.Append(header.Append(nil))); err != nil {
			t.Fatal(err)
		}
		return m.Commit().Results[0].Reply
	}
	runs := rapid.IntRange(20, 90).Draw(t, "runs")
	for run := range runs {
		job := fmt.Sprint("job", rapid.IntRange(0, drawnJobs-1).Draw(t, "job"))
		labels := sessions.Labels{{Key: "host", Value: fmt.Sprint("host", run)}}
		id := apply(&machine.OpenSession{Nonce: [16]byte{1, byte(run)}, TTL: 10_000, Labels: labels}).Session
		item := locks.Item{Name: locks.Name(job), Mode: rapid.SampledFrom([]locks.Mode{locks.Exclusive, locks.Shared}).Draw(t, "mode")}
		apply(&machine.Acquire{Session: id, Sequence: 1, Items: []locks.Item{item}})
		value := bytes.Repeat([]byte{byte(run)}, rapid.IntRange(4000, 20_000).Draw(t, "value"))
		apply(&machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: job, Value: value}}}}})
		if runs-run > 2 { // The last sessions stay open.
			apply(&machine.EndSession{Session: id, Why: locks.Closed})
		}
	}
	return m
}

// backUpRunning takes a backup as a running node does.
func backUpRunning(t *rapid.T, m *machine.Machine, info BackupInfo) []byte {
	var source Source
	var file bytes.Buffer
	stream := source.Open(t.Context(), inlineLoop{}, m, info, func() *api.Error { return nil })
	defer source.AbortAll(ErrStopping)
	if _, err := stream.WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// backUpStopped writes the whole state to a data directory, and takes a backup of that directory.
func backUpStopped(t *rapid.T, m *machine.Machine, info BackupInfo) []byte {
	dir, err := os.MkdirTemp("", "stopped")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	state := m.Snapshot()
	defer state.Close()
	err = raftnode.RestoreWith(raftnode.RestoreConfig{
		Identity: raftnode.Identity{Cluster: datadir.ClusterID(info.Cluster), Node: 1, Name: info.Node},
		Address:  "127.0.0.1:1", FS: disk.OS{}, Dir: dir, Group: datadir.DefaultGroup, Cell: info.Cell, Index: info.Index, Term: info.Term,
	}, func(raftnode.NodeID) (raftnode.SnapshotSource, int, error) { return state, info.Level, nil })
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if _, err := BackupStoppedAndList(dir, info.Cluster, info.Cell, &file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// backUpAndExport returns the file from which a cell of a cluster backup starts.
func backUpAndExport(t *rapid.T, m *machine.Machine, info BackupInfo) []byte {
	var file bytes.Buffer
	if _, err := mustReadBackup(t, backUpRunning(t, m, info)).Export(RestoreConfig{}, &file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func mustReadBackup(t *rapid.T, file []byte) *Backup {
	b, err := ReadBackup("test", bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// TestSmallBackupRestoresSameStateAndLockHistoryAsFullBackup checks each way to write a backup file. Package machine compares the states
// after random commands of all kinds.
func TestSmallBackupRestoresSameStateAndLockHistoryAsFullBackup(t *testing.T) {
	renew := func(m *machine.Machine) error {
		return m.Renew(machine.Renewal{CellIncarnation: 7, Millis: drawnMillis + 1000})
	}
	initCell := func(m *machine.Machine) error {
		origin := machine.Origin{CellIncarnation: 7, CreatedMillis: drawnMillis + 1000, Level: m.Level()}
		return m.InitFromBackup(&machine.CellRow{Name: "c", Origin: origin})
	}
	ways := []struct {
		name    string
		backUp  func(*rapid.T, *machine.Machine, BackupInfo) []byte
		restore func(*machine.Machine) error
	}{
		{"running node", backUpRunning, renew},
		{"stopped node", backUpStopped, renew},
		{"cell of a cluster backup", backUpAndExport, initCell},
	}
	rapid.Check(t, func(rt *rapid.T) {
		m := drawCellWithHistory(rt)
		info := Describe(m, "conch", machine.DefaultCell, "n1")
		way := ways[rapid.IntRange(0, len(ways)-1).Draw(rt, "way")]
		full, small := backupFile(t, rowsOf(m), info), way.backUp(rt, m, info)
		if len(small) > len(full)/2 {
			rt.Errorf("%s: the backup has %d bytes, want at most half of the full backup's %d", way.name, len(small), len(full))
		}
		want, got := mustReadBackup(rt, full).machine, mustReadBackup(rt, small).machine
		for _, restored := range []*machine.Machine{want, got} {
			if err := way.restore(restored); err != nil {
				rt.Fatal(err)
			}
		}
		holders := 0
		for i := range drawnJobs {
			name := locks.Name(fmt.Sprint("job", i))
			if !reflect.DeepEqual(got.Tenures(name), want.Tenures(name)) {
				rt.Errorf("%s: lock %s has the past holders %+v, want %+v", way.name, name, got.Tenures(name), want.Tenures(name))
			}
			holders += len(got.Tenures(name))
		}
		if holders < 18 {
			rt.Errorf("%s: the restored locks have %d past holders, want at least 18", way.name, holders)
		}
		if got.Store().Hash() != want.Store().Hash() {
			rt.Errorf("%s: the restored state has the hash %x, want %x", way.name, got.Store().Hash(), want.Store().Hash())
		}
	})
}
