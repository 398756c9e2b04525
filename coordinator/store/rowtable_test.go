package store

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// drawLayout returns a layout in which a few rows fill blocks and leaves, and mostly have colliding hashes.
func drawLayout(t *rapid.T) rowLayout {
	l := rowLayout{
		blockBytes:      rapid.SampledFrom([]int{16, 64, 256}).Draw(t, "block bytes"),
		maxSparseBlocks: rapid.IntRange(0, 2).Draw(t, "sparse blocks"),
		maxLeafRows:     rapid.IntRange(2, 8).Draw(t, "most leaf rows"),
		maxPendingRows:  rapid.IntRange(1, 8).Draw(t, "pending rows"),
		hashMask:        rapid.SampledFrom([]uint32{0, 3, 0xf0, 1<<32 - 1}).Draw(t, "hash mask"),
	}
	l.maxSmallRowBytes = l.blockBytes / rapid.IntRange(1, 4).Draw(t, "rows per block")
	l.minLeafRows = rapid.IntRange(1, l.maxLeafRows/2).Draw(t, "fewest leaf rows")
	return l
}

// rowHarness applies the same writes to a store with a tiny layout and to a map.
type rowHarness struct {
	store   *Store
	random  *rand.Rand
	model   map[string]string // by the table's byte, followed by the key
	results [][2]string       // strings that the store has returned, each with its expected contents

	snapshot      *Snapshot
	snapshotModel map[string]string
}

var harnessTables = []Table{'a', 'b'}

func (h *rowHarness) randomKey() (table Table, key []byte, name string) {
	table, key = harnessTables[h.random.IntN(len(harnessTables))], fmt.Append(nil, h.random.IntN(120))
	return table, key, string(table) + string(key)
}

func (h *rowHarness) write(t *rapid.T) {
	deletePercent := rapid.SampledFrom([]int{0, 50, 100}).Draw(t, "percent of deletes")
	tx := h.store.Begin()
	for range rapid.SampledFrom([]int{1, 20, 400}).Draw(t, "writes") {
		table, key, name := h.randomKey()
		want, exists := h.model[name]
		got, found := tx.Row(table, key)
		if got != want || found != exists {
			t.Fatalf("row %q is %q (found: %t), want %q (%t)", name, got, found, want, exists)
		}
		h.results = append(h.results, [2]string{got, want})
		if h.random.IntN(100) < deletePercent {
			tx.Unset(table, key)
			delete(h.model, name)
			continue
		}
		h.model[name] = strings.Repeat(fmt.Sprint(h.random.IntN(1000)), h.random.IntN(1<<h.random.IntN(7)))
		tx.Set(table, key, []byte(h.model[name]))
	}
	tx.Commit()
}

func (h *rowHarness) scan(t *rapid.T) {
	table, from, first := h.randomKey()
	var got, want []string
	for _, name := range slices.Sorted(maps.Keys(h.model)) {
		if Table(name[0]) == table && name >= first {
			want = append(want, name[1:], h.model[name])
		}
	}
	h.store.Rows(table, from, func(key, value string) bool {
		got = append(got, key, value)
		h.store.RowKeys('b', nil, func(string) bool { return false }) // reads may be nested
		return true
	})
	if !slices.Equal(got, want) {
		t.Fatalf("the rows from %q on are %q, want %q", first, got, want)
	}
}

// stepSnapshot opens a snapshot, or returns to the state of the open snapshot by restoring it.
func (h *rowHarness) stepSnapshot(t *rapid.T) {
	if h.snapshot == nil {
		h.snapshot, h.snapshotModel = h.store.Snapshot(), maps.Clone(h.model)
		return
	}
	data, _ := h.snapshot.Next(nil) // the rows fit into one piece
	restored, err := restoreInto(newWithLayout(Options{}, drawLayout(t)), bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	h.close()
	h.store, h.model, h.snapshot = restored, h.snapshotModel, nil
}

func (h *rowHarness) check(t *rapid.T) {
	if err := h.store.table.check(); err != nil { // Store.Check would leave no pending rows for the next step
		t.Fatal(err)
	}
	if got := h.store.table.len(); got != len(h.model) {
		t.Fatalf("the store has %d rows, want %d", got, len(h.model))
	}
}

func (h *rowHarness) close() {
	if h.snapshot != nil {
		h.snapshot.Close()
	}
	h.store.Close()
}

func TestRowsMatchMapWithTinyBlocksAndCollidingHashes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := &rowHarness{store: newWithLayout(Options{}, drawLayout(t)), model: map[string]string{}}
		defer h.close()
		h.random = rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		t.Repeat(map[string]func(*rapid.T){"write": h.write, "write2": h.write, "scan": h.scan, "snapshot": h.stepSnapshot, "": h.check})
		for _, r := range h.results {
			if r[0] != r[1] {
				t.Fatalf("a value that was returned as %q has changed to %q", r[1], r[0])
			}
		}
	})
}

func TestRowWithLongestKeyIsFound(t *testing.T) {
	s, _ := newFilledStore(t, 0)
	key := make([]byte, maxRowKey-keyPrefixBytes)
	tx := s.Begin()
	defer tx.Commit()
	tx.Set('a', key, []byte("value"))
	if got, _ := s.Row('a', key); got != "value" {
		t.Errorf("the row has the value %q, want %q", got, "value")
	}
}

func TestCheckReportsDamagedRowTable(t *testing.T) {
	for want, damage := range map[string]func(*rowTable){
		"live bytes":      func(r *rowTable) { r.blocks.list[0].slots[0] = 2 },
		"unused":          func(r *rowTable) { r.blocks.free = append(r.blocks.free, 0) },
		"large row":       func(r *rowTable) { r.blocks.largeRows.push(largeRow{"kx", 1}) },
		"hash index":      func(r *rowTable) { r.index.remove(1) },
		"its key finds":   func(r *rowTable) { r.slots.at(1).hash++ },
		"does not belong": func(r *rowTable) { slices.Reverse(r.order.leaves[1].slots) },
		"is filed under":  func(r *rowTable) { r.order.engine.drop(r.order.leaves[1].from) },
		"leaves order":    func(r *rowTable) { r.order.remove(1) },
	} {
		s, _ := newFilledStore(t, 300)
		if err := s.Check(); err != nil {
			t.Fatal(err)
		}
		damage(s.table)
		if err := s.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Check returned %v, want an error with %q", err, want)
		}
	}
}
