package wal

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// BenchmarkAppend appends batches of 200-byte entries to a real disk, with one sync per batch, and releases entries that are 8
// segments old.
func BenchmarkAppend(b *testing.B) {
	for _, n := range []int{1, 16, 128} {
		b.Run(fmt.Sprintf("batch=%d", n), func(b *testing.B) {
			dir := b.TempDir()
			l, _, err := Open(disk.OS{}, dir, Options{})
			requireNoError(b, err)
			defer l.Close()
			es := make([]Entry, n)
			data := make([]byte, 200)
			for i := range es {
				es[i] = Entry{Index: uint64(i), Term: 1, Data: data}
			}
			next := uint64(1)
			b.SetBytes(int64(n * 200))
			b.ReportAllocs()
			for b.Loop() {
				for i := range es {
					es[i].Index = next
					next++
				}
				requireNoError(b, l.Append(Batch{Entries: es, Sync: true}))
				if len(l.segments) > 8 {
					requireNoError(b, l.Mark(next-1, 1))
					requireNoError(b, l.Release(next-1))
				}
			}
			b.ReportMetric(float64(next-1)/b.Elapsed().Seconds(), "entries/s")
		})
	}
}

// BenchmarkOpen reads a log of 64 MiB back.
func BenchmarkOpen(b *testing.B) {
	dir := b.TempDir()
	l, _, err := Open(disk.OS{}, dir, Options{})
	requireNoError(b, err)
	es := make([]Entry, 128)
	for n := uint64(0); l.Stats().Segments < 2; n += 128 {
		for i := range es {
			es[i] = Entry{Index: n + uint64(i) + 1, Term: 1, Data: make([]byte, 200)}
		}
		requireNoError(b, l.Append(Batch{Entries: es}))
	}
	requireNoError(b, l.Close())
	b.ReportAllocs()
	for b.Loop() {
		l, _, err := Open(disk.OS{}, dir, Options{})
		requireNoError(b, err)
		requireNoError(b, l.Close())
	}
}

// BenchmarkMem measures the log's cost in a simulation: appends and an Open on an in-memory disk.
func BenchmarkMem(b *testing.B) {
	m := memdisk.New()
	l, _ := openLog(b, m, smallSegments)
	es := makeEntries(1, 4, 1)
	b.Run("append", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			for i := range es {
				es[i].Index = l.last + 1 + uint64(i)
			}
			requireNoError(b, l.Append(Batch{Entries: es, Sync: true}))
			if len(l.segments) > 3 {
				requireNoError(b, l.Mark(l.last, 1))
				requireNoError(b, l.Release(l.last))
			}
		}
	})
	b.Run("open", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			l, _ = reopenLog(b, m, l, smallSegments)
		}
	})
}
