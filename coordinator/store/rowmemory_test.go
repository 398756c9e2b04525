package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cost"
)

// memoryTestRows is large enough that the fixed buffers of a store count little.
const memoryTestRows = 20_000

func memoryTestKey(i int) string { return fmt.Sprintf("key/%012d", i) }

// newRandomStore returns a store with memoryTestRows keys of 256 random bytes.
func newRandomStore(t *testing.T) *Store {
	s, _ := newFilledStore(t, 0)
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 256)
	putRevisions(s, memoryTestRows, func(i int) (string, []byte) {
		random.Read(value)
		return memoryTestKey(i), value
	})
	settle(s)
	return s
}

// settle commits empty batches until the store has released the last events, and repacked its blocks.
func settle(s *Store) {
	for i := 0; i < 2 || len(s.table.blocks.sparse) > s.table.layout.maxSparseBlocks; i++ {
		s.Begin().Commit()
	}
}

// deleteWhere deletes the selected keys of newRandomStore in one revision.
func deleteWhere(s *Store, selected func(i int) bool) {
	tx := s.Begin()
	tx.BeginRevision(1)
	for i := range memoryTestRows {
		if selected(i) {
			tx.Delete(Keys, memoryTestKey(i))
		}
	}
	tx.EndRevision()
	tx.Commit()
}

func dropHistory(s *Store) {
	tx := s.Begin()
	tx.Jump(s.Revision())
	tx.Commit()
}

// moveAllRows rewrites every row, so that the table no longer refers to its old blocks.
func moveAllRows(s *Store) {
	for slot := noSlot + 1; slot < s.table.slots.len; slot++ {
		x := s.table.blocks.row(slot)
		s.table.replace(x, []byte(x.text))
	}
	settle(s)
}

func TestCostOfKeyWithHistoryIsTheSameAfterRestore(t *testing.T) {
	const bytesOfKey = 625 // the row and the event have 280 bytes each
	before := cost.LiveBytes()
	s := newRandomStore(t)
	cost.AtMost(t, "bytes of a written key", (cost.LiveBytes()-before)/memoryTestRows, bytesOfKey)
	data := snapshotBytes(s)
	before = cost.LiveBytes()
	restored, err := Restore(Options{}, bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	defer restored.Close()
	cost.AtMost(t, "bytes of a restored key", (cost.LiveBytes()-before)/memoryTestRows, bytesOfKey)
	runtime.KeepAlive(data)
}

func TestCostOfRowsFallsInSmallStepsAfterMassDelete(t *testing.T) {
	before := cost.LiveBytes()
	s := newRandomStore(t)
	deleteWhere(s, func(i int) bool { return i%50 != 0 }) // leaves a row in every block
	cost.AtMost(t, "blocks that the commit repacks", float64(len(s.table.blocks.free)), baseRepackBlocks)
	dropHistory(s)
	settle(s)
	cost.AtMost(t, "bytes that remain for each former key", (cost.LiveBytes()-before)/memoryTestRows, 30)
}

func TestCostOfLargeDeleteWithOpenSnapshotIncludesNoSecondCopy(t *testing.T) {
	s := newRandomStore(t)
	snapshot := s.Snapshot()
	defer snapshot.Close()
	before := cost.LiveBytes()
	deleteWhere(s, func(int) bool { return true })
	cost.AtMost(t, "bytes of the event, the parts and the preimage of a key", (cost.LiveBytes()-before)/memoryTestRows, 560)
}

func TestCostOfRowsLevelsOffUnderChurn(t *testing.T) {
	const keys = 5000
	s, _ := newFilledStore(t, 0)
	before, random, value := cost.LiveBytes(), rand.New(rand.NewPCG(1, 1)), make([]byte, 284)
	names := make([]int, keys)
	for batch := range 12 {
		tx := s.Begin()
		for i := range keys {
			name := &names[random.IntN(keys)]
			tx.Unset('a', []byte(memoryTestKey(*name)))
			*name = 1 + batch*keys + i
			tx.Set('a', []byte(memoryTestKey(*name)), value)
		}
		tx.Commit()
	}
	cost.AtMost(t, "memory of a row of 300 bytes", (cost.LiveBytes()-before)/keys, 480)
}

// TestHistorySnapshotsAndIndexesPinNoBlock lets each of them keep a row of every block. If they kept the blocks too, moving all rows
// would double the memory.
func TestHistorySnapshotsAndIndexesPinNoBlock(t *testing.T) {
	s := newRandomStore(t)
	snapshot := s.Snapshot()
	defer snapshot.Close()
	deleteWhere(s, func(i int) bool { return i%50 == 0 })
	tx := s.Begin()
	tx.BeginRevision(1)
	for i := 1; i < memoryTestRows; i += 50 {
		tx.put(Keys, s.recordRow(Keys, memoryTestKey(i)).key()[keyPrefixBytes:], nil, 7)
	}
	tx.EndRevision()
	tx.Commit()
	before := cost.LiveBytes()
	moveAllRows(s)
	cost.AtMost(t, "bytes that stay pinned for each row", (cost.LiveBytes()-before)/memoryTestRows, 10)
}

func TestCostOfLookupIncludesNoAllocation(t *testing.T) {
	s, keys := newFilledStore(t, 100)
	absent := strings.Repeat("x", 200)
	absentBytes := []byte(absent)
	cost.AtMost(t, "allocations of a hit and two misses", testing.AllocsPerRun(10, func() {
		s.Get(Locks, keys[0])
		s.Get(Locks, absent)
		s.Row('a', absentBytes)
	}), 0)
}
