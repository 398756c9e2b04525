package wal

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// The entries are smaller and larger than the reader's buffer, and fill three segments.
func TestOpenAllocatesFarLessThanTheLog(t *testing.T) {
	m, o, rng := memdisk.New(), Options{SegmentBytes: 8 << 20}, rand.New(rand.NewPCG(1, 2))
	l, _ := openLog(t, m, o)
	var want []Entry
	for l.Stats().Segments < 3 {
		batch := makeEntries(l.last+1, l.last+3, 1)
		batch[1].Data = randomBytes(rng, []int{0, 1000, readAheadBytes / 3, readAheadBytes}[len(want)%4])
		requireNoError(t, l.Append(Batch{State: randomBytes(rng, len(want)%7), Entries: batch, Sync: true}))
		want = append(want, batch...)
	}
	requireNoError(t, l.Close())

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	l, c, err := Open(m, testDir, o)
	runtime.ReadMemStats(&after)
	requireNoError(t, err)
	if got, limit := after.TotalAlloc-before.TotalAlloc, uint64(3<<20); got > limit {
		t.Errorf("Open of a log of 16 MiB allocated %d bytes, want at most %d", got, limit)
	}
	got, err := l.Read(c.Entries)
	requireNoError(t, err)
	wantEntries(t, got, want)
}

func TestTornWriteLargerThanReadBufferIsErased(t *testing.T) {
	m, o := memdisk.New(), Options{SegmentBytes: 16 * readAheadBytes}
	l, _ := openLog(t, m, o)
	want := makeEntries(1, 3, 1)
	requireNoError(t, l.Append(Batch{Entries: want, Sync: true}))
	end, path := l.writeOffset, filepath.Join(testDir, segmentName(1))
	requireNoError(t, l.Close())
	data, err := m.ReadFile(path)
	requireNoError(t, err)
	torn := int64(5*readAheadBytes + 3)
	data[end+torn-1] = 1
	requireNoError(t, m.WriteFile(path, data))

	l, c := openLog(t, m, o)
	wantEntries(t, c.Entries, want)
	if c.Torn != torn {
		t.Errorf("Open cut off %d bytes, want %d", c.Torn, torn)
	}
	checkStillAppends(t, m, l, o, c)
}

func TestReadRejectsDataThatChangedAfterOpen(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 3, 1), Sync: true}))
	l, c := reopenLog(t, m, l, smallSegments)
	path := filepath.Join(testDir, segmentName(1))
	data, err := m.ReadFile(path)
	requireNoError(t, err)
	requireNoError(t, m.WriteFile(path, bytes.Replace(data, []byte("entry 2"), []byte("Entry 2"), 1)))
	if _, err := l.Read(c.Contents.Entries); err == nil || !strings.Contains(err.Error(), "entry 2 in "+path+" has changed") {
		t.Errorf("Read of a changed entry returned the error %v, want an error that names the entry and its file", err)
	}
}
