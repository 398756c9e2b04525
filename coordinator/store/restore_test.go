package store

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// newSampleStore returns a small store that contains every kind of data.
func newSampleStore(t testing.TB) *Store {
	s := New(testOptions)
	t.Cleanup(s.Close)
	tx := s.Begin()
	for i := range 70 {
		tx.BeginRevision(int64(i))
		if _, err := tx.Put(Space(i%3), fmt.Sprint("key", i%5), []byte("value"), uint64(i%4)); err != nil {
			t.Fatal(err)
		}
		if i%7 == 0 {
			tx.Delete(Space(i%3), "key1")
		}
		tx.EndRevision()
	}
	tx.Set('s', []byte("row"), []byte("of the machine"))
	tx.Commit()
	return s
}

// TestSnapshotSizeEstimateIsAtMost80BytesTooLow checks that the estimate lacks only the header and the length prefixes of the sample's
// few rows.
func TestSnapshotSizeEstimateIsAtMost80BytesTooLow(t *testing.T) {
	s := newSampleStore(t)
	if got, want := s.SnapshotBytes(), int64(len(snapshotBytes(s))); got > want || got < want-80 {
		t.Errorf("SnapshotBytes = %d, want the snapshot's size of %d bytes, or up to 80 less", got, want)
	}
}

// TestRestoreRejectsTruncatedSnapshots checks that Restore rejects every truncated prefix of a snapshot.
func TestRestoreRejectsTruncatedSnapshots(t *testing.T) {
	all := snapshotBytes(newSampleStore(t))
	for n := range all {
		if _, err := Restore(testOptions, bytes.NewReader(all[:n])); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("Restore of the first %d of %d bytes returned the error %v, want ErrSnapshot", n, len(all), err)
		}
	}
	if _, err := Restore(testOptions, bytes.NewReader(append(all, 0))); !errors.Is(err, ErrSnapshot) {
		t.Fatalf("Restore with a trailing byte = %v, want ErrSnapshot", err)
	}
}

type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }

func TestRestoreReturnsErrorsOfTheReader(t *testing.T) {
	broken := errors.New("the disk is on fire")
	if _, err := Restore(testOptions, failingReader{broken}); !errors.Is(err, broken) || errors.Is(err, ErrSnapshot) {
		t.Fatalf("Restore from a failing reader = %v, want the reader's error and not ErrSnapshot", err)
	}
}

// TestSnapshotWithFlippedBitIsRejectedOrRestoresAUsableStore flips a bit in each byte of a snapshot. Restore must either reject the
// snapshot or return a store that can be read completely. The checksums of the snapshot file, not Restore, protect the contents.
func TestSnapshotWithFlippedBitIsRejectedOrRestoresAUsableStore(t *testing.T) {
	tier.Require(t, tier.CI, "restores many damaged snapshots")
	all := snapshotBytes(newSampleStore(t))
	refused := 0
	for i := range all {
		for _, bit := range []int{i % 8, 7} {
			all[i] ^= 1 << bit
			if !restoreAndUse(t, all) {
				refused++
			}
			all[i] ^= 1 << bit
		}
	}
	if refused == 0 {
		t.Fatal("Restore rejected no snapshot with a flipped bit, want at least one rejection")
	}
}

// restoreAndUse restores the snapshot b and, if the restore succeeds, uses the store. It reports whether the restore
// succeeded.
func restoreAndUse(t testing.TB, b []byte) bool {
	s, err := Restore(testOptions, bytes.NewReader(b))
	if err != nil {
		if !errors.Is(err, ErrSnapshot) {
			t.Fatalf("Restore = %v, want nil or ErrSnapshot", err)
		}
		return false
	}
	defer s.Close()
	_ = s.Check() // Check may report the damage, but must not panic
	for from := s.WatchableFrom(); from <= s.Revision(); {
		_, next, err := s.Since(from, 10, 1000)
		if err != nil || next <= from {
			t.Fatalf("Since(%d) on the restored store returned the next revision %d, error %v, want a later revision and no error",
				from, next, err)
		}
		from = next
	}
	for space := range Holders {
		if _, err := s.Range(Query{Space: space, Key: "a", End: Everything, Revision: max(1, s.Compacted())}); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(snapshotBytes(s), b) {
		t.Fatal("a snapshot of the restored store differs from the snapshot that was restored")
	}
	tx := s.Begin()
	tx.BeginRevision(1)
	if _, err := tx.Put(Keys, "key1", nil, 0); err != nil {
		t.Fatal(err)
	}
	tx.EndRevision()
	tx.AutoCompact(1 << 40)
	tx.Commit()
	return true
}

func FuzzRestore(f *testing.F) {
	f.Add(snapshotBytes(newSampleStore(f)))
	empty := New(Options{})
	f.Add(snapshotBytes(empty))
	empty.Close()
	f.Add([]byte(snapshotMagic + "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x00\x00\x02\xff\xff\xff\xff\x7f"))
	if !restoreAndUse(f, snapshotBytes(newSampleStore(f))) {
		f.Fatal("Restore rejected the valid seed snapshot, want no error")
	}
	f.Fuzz(func(t *testing.T, b []byte) { restoreAndUse(t, b) })
}

// TestOverwritingRestoredRowsFreesTheirMemory checks that a value from a snapshot is freed once its row is overwritten.
func TestOverwritingRestoredRowsFreesTheirMemory(t *testing.T) {
	const rows, size = 64, 128 << 10
	s := New(Options{})
	set := func(value []byte) {
		tx := s.Begin()
		for i := range rows {
			tx.Set('s', []byte{byte(i)}, value)
		}
		tx.Commit()
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	set(make([]byte, size))
	snapshot := snapshotBytes(s)
	var err error
	s, err = Restore(Options{}, bytes.NewReader(snapshot))
	if err != nil {
		t.Fatal(err)
	}
	before := heap()
	set([]byte("small"))
	if freed := before - heap(); freed < rows*size*9/10 {
		t.Errorf("overwriting the restored rows freed %d bytes, want at least 90%% of %d", freed, rows*size)
	}
	runtime.KeepAlive(s)
	runtime.KeepAlive(snapshot)
}
