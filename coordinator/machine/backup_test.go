package machine

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"pgregory.net/rapid"
)

// loadBackup loads and verifies a state, as the reader of a backup file does.
func loadBackup(t *rapid.T, from *Machine, state []byte) *Machine {
	m := New(from.limits)
	t.Cleanup(m.Close)
	index, term := from.Applied()
	if err := m.Restore(bytes.NewReader(state), index, term); err != nil {
		t.Fatal(err)
	}
	if err := m.Check(); err != nil {
		t.Fatal(err)
	}
	return m
}

// amendFirstKey rewrites a key, as a restore does with the record of a job.
func amendFirstKey(t *rapid.T, m *Machine, valueBytes int) {
	var keys []store.Record
	m.Store().Visit(store.Query{End: store.Everything}, func(r store.Record) bool {
		r.Value = string(make([]byte, valueBytes))
		keys = append(keys, r)
		return false
	})
	if err := m.AmendKeys(keys); err != nil {
		t.Fatal(err)
	}
}

// TestBackupRestoresSameStateAsFullSnapshot restores random states from a backup and from a full snapshot, both as the default cell and
// as another cell of a cluster backup.
func TestBackupRestoresSameStateAsFullSnapshot(t *testing.T) {
	smaller, withTenures := 0, 0
	rapid.Check(t, func(rt *rapid.T) {
		limits := testLimits(rapid.SampledFrom([]int64{0, 12_000, 40_000, 200_000}).Draw(rt, "quota"))
		limits.Store.KeepRevisions = rapid.SampledFrom([]uint64{5, 40, 1000}).Draw(rt, "keep")
		limits.Store.DropEvents = rapid.SampledFrom([]int{0, 1, 40}).Draw(rt, "drop")
		limits.Tenures = rapid.SampledFrom([]int{0, 3}).Draw(rt, "tenures")
		r := &replica{m: New(limits), limit: limits}
		defer r.m.Close()
		w := newEntryGenerator(rt)
		w.level = rapid.SampledFrom([]Level{Writable, Newest}).Draw(rt, "level")
		var log [][]byte
		for i := range rapid.SampledFrom([]int{40, 80, 160}).Draw(rt, "entries") {
			log = append(log, w.drawEntry())
			if size := rapid.SampledFrom([]int{0, 0, 0, 3000, 9000}).Draw(rt, "value"); size > 0 { // Large values close chunks.
				op := store.Op{Put: &store.PutOp{Key: fmt.Sprint("job", i%2), Value: make([]byte, size)}}
				put := &Txn{Txn: store.Txn{Success: []store.Op{op}}}
				h := w.drawHeader()
				log = append(log, Command{AuthRevision: 1 << 40, Op: put}.Append(h.Append(nil)))
			}
			r.catchUp(rt, log)
			w.learnHolders(r.m)
		}
		amendedBytes, isDefault := rapid.SampledFrom([]int{0, 10, 20_000}).Draw(rt, "amended"), rapid.Bool().Draw(rt, "default cell")
		millis := rapid.SampledFrom([]int64{r.m.WallMillis() + 1000, year2027}).Draw(rt, "restore time")
		restore := func(snapshot func(*Machine) *store.Snapshot) (m *Machine, size int) {
			state := readSnapshot(snapshot(r.m))
			m = loadBackup(rt, r.m, state)
			if amendedBytes > 0 {
				amendFirstKey(rt, m, amendedBytes)
			}
			var err error
			if isDefault {
				err = m.Renew(Renewal{CellIncarnation: 7, Millis: millis})
			} else { // The restore exports the cell to a second backup, which the node loads.
				m = loadBackup(rt, m, readSnapshot(snapshot(m)))
				err = m.InitFromBackup(&CellRow{Name: "c", CellIncarnation: 7, CreatedMillis: millis, Level: Newest})
			}
			if err != nil {
				rt.Fatal(err)
			}
			return m, len(state)
		}
		want, fullSize := restore((*Machine).Snapshot)
		got, size := restore((*Machine).SnapshotForBackup)

		tenures := 0
		r.m.Store().Visit(store.Query{Space: store.Locks, End: store.Everything}, func(lock store.Record) bool {
			name := locks.Name(lock.Key)
			if !reflect.DeepEqual(got.Tenures(name), want.Tenures(name)) {
				rt.Fatalf("lock %q has the past holders %+v, want %+v", name, got.Tenures(name), want.Tenures(name))
			}
			tenures += min(len(got.Tenures(name)), len(r.m.Tenures(name)))
			return true
		})
		if !bytes.Equal(snapshotOf(got), snapshotOf(want)) {
			rt.Fatalf("the state from the backup is\n%q, want\n%q", snapshotOf(got), snapshotOf(want))
		}
		if size < fullSize {
			smaller++
			withTenures += min(1, tenures)
		}
	})
	if withTenures == 0 {
		t.Errorf("%d backups were smaller than the snapshot, but none had a past holder, want some", smaller)
	}
}

// TestAmendingKeysCompactsNoHistory checks that all past holders are archived at the time of the restore. A full backup would otherwise
// archive some earlier than a small backup, under other limits.
func TestAmendingKeysCompactsNoHistory(t *testing.T) {
	m := New(testLimits(100_000))
	defer m.Close()
	for range 10 {
		if err := m.AmendKeys([]store.Record{{Key: "job", Value: string(make([]byte, 20_000))}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := m.Store().Compacted(); got != 0 {
		t.Errorf("the history is compacted to revision %d, want 0", got)
	}
}
