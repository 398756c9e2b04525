package backup

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/coordinator/lineage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// smallCell is a cell with rows of all kinds.
func smallCell(t testing.TB) *machine.Machine {
	t.Helper()
	m := machine.New(machine.Limits{})
	t.Cleanup(m.Close)
	entry := (&machine.Header{Level: machine.Newest, Millis: 1}).Append(nil)
	put := func(value string, session uint64) machine.Op {
		return &machine.Txn{
			Txn: store.Txn{
				Success: []store.Op{{Put: &store.PutOp{Key: fmt.Sprint("key", session), Value: []byte(value), Session: session}}},
			},
		}
	}
	for _, op := range []machine.Op{
		&machine.OpenSession{Nonce: [16]byte{1}, TTL: 1000, Labels: sessions.Labels{{Key: "host", Value: "a"}}},
		&machine.Acquire{Session: 1, Sequence: 1, Items: []locks.Item{{Name: "a"}}, Delay: 5},
		&machine.Acquire{Session: 1, Sequence: 2, Items: []locks.Item{{Name: "a"}}},
		&machine.Campaign{Session: 1, Sequence: 3, Name: "e"},
		put("v", 0), put("w", 0), put("x", 1),
	} {
		entry = machine.Command{Op: op}.Append(entry)
	}
	m.Begin()
	if err := m.Apply(1, 1, entry); err != nil {
		t.Fatal(err)
	}
	m.Commit()
	return m
}

// rowsOf returns the whole state of a cell, with its history.
func rowsOf(m *machine.Machine) (state []byte) {
	source := m.Snapshot()
	defer source.Close()
	for done := false; !done; {
		var piece []byte
		piece, done = source.Next(nil)
		state = append(state, piece...)
	}
	return state
}

// backupFile is a backup of a state, which no cell needs to have had.
func backupFile(t testing.TB, state []byte, info BackupInfo) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := newBackupWriter(&out, info, lineage.Lineage{})
	if err == nil {
		_, err = w.Write(state)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// keptBackups are backups that each level has written.
const keptBackups = "testdata/backups"

// TestBackupsOfEveryFeatureLevelCanBeRestored checks that the stored backups of every feature level can be restored. For a new
// level, the test writes a backup file, which must be committed.
func TestBackupsOfEveryFeatureLevelCanBeRestored(t *testing.T) {
	newest := filepath.Join(keptBackups, fmt.Sprintf("level%d.snapshot", machine.Newest))
	if _, err := os.Stat(newest); os.IsNotExist(err) {
		m := smallCell(t)
		if err := os.WriteFile(newest, backupFile(t, rowsOf(m), Describe(m, "conch", machine.DefaultCell, "n1")), 0o644); err != nil {
			t.Fatal(err)
		}
		t.Errorf("the newest feature level had no stored backup, so the test wrote %s: commit that file", newest)
	}
	for name, file := range kept(t) {
		b, err := ReadBackup(name, bytes.NewReader(file))
		if err != nil {
			t.Errorf("ReadBackup of %s failed: %v. If its feature level was never released, remove the file, and run the test again",
				name, err)
			continue
		}
		got := [5]int{b.Keys, b.Sessions, b.Locks, b.Waiters, b.Elections}
		if want := [5]int{2, 1, 1, 1, 1}; got != want {
			t.Errorf("%s: the numbers of keys, sessions, locks, waiters and elections are %v, want %v", name, got, want)
		}
		if _, err := b.Restore(RestoreConfig{DataDir: t.TempDir(), Name: "n1", Peer: "127.0.0.1:1"}); err != nil {
			t.Errorf("restoring %s failed: %v", name, err)
		}
		b.machine.Close()
	}
}

func kept(t testing.TB) map[string][]byte {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(keptBackups, "*.snapshot"))
	out := map[string][]byte{}
	for _, name := range names {
		out[name], err = os.ReadFile(name)
		if err != nil {
			break
		}
	}
	if err != nil || len(out) == 0 {
		t.Fatalf("read %d stored backups with the error %v, want at least 1 and no error", len(out), err)
	}
	return out
}

// FuzzBackup reads damaged backup files, and states that no real cell could have. Every accepted backup must be
// restorable.
func FuzzBackup(f *testing.F) {
	for _, file := range kept(f) {
		f.Add(true, file)
		f.Add(true, file[:len(file)/2])
	}
	m := smallCell(f)
	info := Describe(m, "conch", machine.DefaultCell, "n1")
	f.Add(false, rowsOf(m))
	valid, err := ReadBackup("seed", bytes.NewReader(backupFile(f, rowsOf(m), info)))
	if err != nil {
		f.Fatalf("ReadBackup of the valid seed failed: %v", err)
	}
	defer valid.machine.Close()
	if err := valid.machine.Renew(machine.Renewal{CellIncarnation: 1, Millis: 1 << 41}); err != nil {
		f.Fatalf("Renew of the valid seed failed: %v", err)
	}
	f.Fuzz(func(t *testing.T, asFile bool, data []byte) {
		if !asFile {
			data = backupFile(t, data, info)
		}
		b, err := ReadBackup("fuzz", bytes.NewReader(data))
		if err != nil {
			return
		}
		defer b.machine.Close()
		if err := b.machine.Renew(machine.Renewal{CellIncarnation: 1, Millis: 1 << 41}); err != nil {
			return
		}
		if err := b.machine.Check(); err != nil {
			t.Fatalf("the state of an accepted backup violates an invariant: %v", err)
		}
	})
}
