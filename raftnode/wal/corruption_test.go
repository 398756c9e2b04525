package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/tier"
)

// damageLog is a log whose files a test corrupts.
type damageLog struct {
	m       *memdisk.Disk
	o       Options
	entries []Entry
	ends    []int64 // the end offset of each entry's frame in the last file
	files   map[string][]byte
	last    string // path of the last segment
}

// newDamageLog fills a log with about total bytes, one entry per frame.
func newDamageLog(t *testing.T, segment, total int64, seal bool) *damageLog {
	d := &damageLog{m: memdisk.New(), o: Options{SegmentBytes: segment}, files: map[string][]byte{}}
	rng := rand.New(rand.NewPCG(1, uint64(total)))
	l, _ := openLog(t, d.m, d.o)
	for i := uint64(1); l.Stats().Written < uint64(total); i++ {
		e := Entry{Index: i, Term: 1 + i/100, Data: randomBytes(rng, 100+rng.IntN(400))}
		d.entries = append(d.entries, e)
		requireNoError(t, l.Append(Batch{Entries: []Entry{e}, Sync: true}))
		d.ends = append(d.ends, l.writeOffset)
	}
	if seal {
		requireNoError(t, l.Seal())
	}
	d.last = filepath.Join(testDir, segmentName(l.segments[len(l.segments)-1].number))
	for _, s := range l.segments {
		path := filepath.Join(testDir, segmentName(s.number))
		d.files[path], _ = d.m.ReadFile(path)
	}
	requireNoError(t, l.Close())
	return d
}

// openWithFile replaces the file at path with data, opens the log, and then restores the file.
func (d *damageLog) openWithFile(t *testing.T, path string, data []byte) ([]Entry, error) {
	t.Helper()
	requireNoError(t, d.m.WriteFile(path, data))
	l, c, err := openAndRead(d.m, testDir, d.o)
	if err == nil {
		requireNoError(t, l.Close())
	} else {
		var corrupt *CorruptError
		if !errors.As(err, &corrupt) {
			t.Fatalf("Open of a damaged log = %v, want a CorruptError", err)
		}
		if !strings.HasPrefix(corrupt.File, testDir) {
			t.Fatalf("the error names the file %q, want a file in %s", corrupt.File, testDir)
		}
		if size := int64(len(d.files[path])); corrupt.Offset < 0 || corrupt.Offset > size {
			t.Fatalf("the error names the offset %d, want 0 to %d: %v", corrupt.Offset, size, err)
		}
		if corrupt.Reason == "" {
			t.Fatalf("the CorruptError %#v has an empty Reason, want a description", corrupt)
		}
		after, _ := d.m.ReadFile(path)
		if !bytes.Equal(after, data) {
			t.Fatalf("Open changed %s although it rejected the log with %v, want the file unchanged", path, err)
		}
	}
	requireNoError(t, d.m.WriteFile(path, d.files[path]))
	return c.Entries, err
}

// checkNothingLost checks that Open either rejects the corrupted file or returns all entries.
func (d *damageLog) checkNothingLost(t *testing.T, path string, data []byte, what string) (refused bool) {
	t.Helper()
	got, err := d.openWithFile(t, path, data)
	if err == nil && !equalEntries(got, d.entries) {
		t.Fatalf("%s of %s: Open returned the entries %s, want an error or all %d unchanged",
			what, path, summarizeEntries(got), len(d.entries))
	}
	return err != nil
}

// samplingStride returns the stride for a loop over test cases. Only the suite storage tries every case.
func samplingStride(step int) int {
	if !tier.Includes(tier.Storage) {
		return step
	}
	return 1
}

func TestNoBitFlipLosesEntriesSilently(t *testing.T) {
	for name, d := range map[string]*damageLog{
		"one segment":    newDamageLog(t, 64<<10, 58<<10, true),
		"four segments":  newDamageLog(t, MinSegment, 58<<10, true),
		"ends in a head": newDamageLog(t, MinSegment, 31<<10, true),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			step := 1
			if !tier.Includes(tier.Storage) {
				step = 67
			} else if name != "one segment" {
				step = 5
			}
			refused, flips := 0, 0
			for path, data := range d.files {
				for bit := 0; bit < len(data)*8; bit += step {
					flip := func() { requireNoError(t, d.m.FlipBit(path, int64(bit/8), uint(bit%8))) }
					flip()
					flips++
					l, c, err := openAndRead(d.m, testDir, d.o)
					if err != nil {
						if corrupt := (*CorruptError)(nil); !errors.As(err, &corrupt) {
							t.Fatalf("with bit %d of %s flipped, Open = %v, want a CorruptError", bit, path, err)
						}
						refused++
						flip()
						continue
					}
					if !equalEntries(c.Entries, d.entries) {
						t.Fatalf("with bit %d of %s flipped, Open returned the entries %s, want an error or all %d unchanged",
							bit, path, summarizeEntries(c.Entries), len(d.entries))
					}
					requireNoError(t, l.Close())
					requireNoError(t, d.m.WriteFile(path, data))
				}
				// A failed Open changes nothing. Every flip was reverted, so the file must equal the original.
				if now, err := d.m.ReadFile(path); err != nil || !bytes.Equal(now, data) {
					t.Fatalf("%s is unreadable or differs from the original (read error %v), want a failed Open to change nothing",
						path, err)
				}
			}
			t.Logf("%d flips, %d refused, none lost anything", flips, refused)
			if refused < flips/2 {
				t.Fatalf("Open rejected %d of %d flips, want at least half, because most of the log is in use", refused, flips)
			}
		})
	}
}

func TestNoZeroedSectorLosesEntriesSilently(t *testing.T) {
	for _, segment := range []int64{64 << 10, MinSegment} {
		// Try many lengths, so that the log ends at many different offsets in a sector.
		for n := int64(0); n < 40; n += int64(samplingStride(8)) {
			d := newDamageLog(t, segment, 50<<10+n*101, true)
			for path, data := range d.files {
				for at := 0; at < len(data); at += disk.SectorBytes {
					damaged := bytes.Clone(data)
					clear(damaged[at : at+disk.SectorBytes])
					d.checkNothingLost(t, path, damaged, fmt.Sprintf("zeroed sector at %d", at))
				}
			}
		}
	}
}

// TestAfterCrashOnlyCorruptionOfLastRecordPassesAsTornWrite shows why Seal is needed. Without Seal, corruption of the last frame, and
// only of that frame, is mistaken for a torn write.
func TestAfterCrashOnlyCorruptionOfLastRecordPassesAsTornWrite(t *testing.T) {
	tier.Require(t, tier.CI, "opens many damaged logs")
	d := newDamageLog(t, 64<<10, 50<<10, false)
	data := d.files[d.last]
	lost := 0
	n := len(d.entries)
	for at := int64(0); at < int64(len(data)); at += int64(samplingStride(7)) {
		damaged := bytes.Clone(data)
		damaged[at] ^= 0x10
		got, err := d.openWithFile(t, d.last, damaged)
		switch {
		case err != nil || equalEntries(got, d.entries):
		case equalEntries(got, d.entries[:n-1]) && at >= d.ends[n-2] && at < d.ends[n-1]:
			lost++
		default:
			t.Fatalf("with a bit flipped at offset %d, Open returned the entries %s, want an error, all %d entries, or the loss of only a corrupt last entry",
				at, summarizeEntries(got), n)
		}
	}
	if lost == 0 {
		t.Fatal("no bit flip silently dropped the last record of a log without Seal, want at least one, or else Seal is unnecessary")
	}
}

func TestTruncatedSegmentIsReportedAsCorruption(t *testing.T) {
	for _, segment := range []int64{64 << 10, MinSegment} {
		d := newDamageLog(t, segment, 58<<10, segment == MinSegment)
		for path, data := range d.files {
			if _, err := d.openWithFile(t, path, data); err != nil {
				t.Fatalf("Open of the intact log failed: %v", err)
			}
			for size := 0; size < len(data); size += samplingStride(13) {
				if _, err := d.openWithFile(t, path, data[:size]); !errors.As(err, new(*CorruptError)) {
					t.Fatalf("with %s truncated to %d bytes, Open returned the error %v, want a CorruptError", path, size, err)
				}
			}
		}
	}
}

// TestZeroedTailIsTreatedAsTornWrite zeroes the log from each offset to its end, which is what a torn write looks like. Open must truncate
// the log after the last complete frame, and continue there. In any segment but the last, the zeros must be reported as corruption.
func TestZeroedTailIsTreatedAsTornWrite(t *testing.T) {
	tier.Require(t, tier.CI, "opens many damaged logs")
	d := newDamageLog(t, 64<<10, 58<<10, false)
	data := d.files[d.last]
	for at := 0; at < len(data); at += samplingStride(11) {
		damaged := bytes.Clone(data)
		clear(damaged[at:])
		requireNoError(t, d.m.WriteFile(d.last, damaged))
		l, c, err := openAndRead(d.m, testDir, d.o)
		whole := 0
		for whole < len(d.ends) && bytes.Equal(damaged[:d.ends[whole]], data[:d.ends[whole]]) {
			whole++
		}
		if err != nil {
			// Open may fail only if the segment header is damaged, because the header was durable before the file got its name.
			var corrupt *CorruptError
			if !errors.As(err, &corrupt) || at > headerBytes+segmentHeaderBytes {
				t.Fatalf("with zeros from offset %d, Open = %v, want a CorruptError up to offset %d and no error beyond it",
					at, err, headerBytes+segmentHeaderBytes)
			}
			continue
		}
		if !equalEntries(c.Entries, d.entries[:whole]) {
			t.Fatalf("with zeros from offset %d, Open returned the entries %s, want the first %d", at, summarizeEntries(c.Entries), whole)
		}
		if whole > 0 && at < len(data)-4096 {
			if wantTorn := len(bytes.TrimRight(damaged[d.ends[whole-1]:], "\x00")) > 0; (c.Torn > 0) != wantTorn {
				t.Fatalf("with zeros from offset %d, Open reported %d torn bytes, want %s", at, c.Torn,
					map[bool]string{true: "more than 0", false: "0"}[wantTorn])
			}
		}
		if at%16 == 0 {
			checkStillAppends(t, d.m, l, d.o, c)
		} else {
			requireNoError(t, l.Close())
		}
	}

	d = newDamageLog(t, MinSegment, 58<<10, false)
	for path, data := range d.files {
		for at := 0; path != d.last && at < len(data); at += 7 {
			damaged := bytes.Clone(data)
			clear(damaged[at:])
			d.checkNothingLost(t, path, damaged, fmt.Sprintf("zeros from %d", at))
		}
	}
}

// checkStillAppends appends to an open log, reopens the log, and checks that no entry is missing.
func checkStillAppends(t *testing.T, m *memdisk.Disk, l *Log, o Options, c loadedContents) {
	t.Helper()
	last := c.Base
	if n := len(c.Entries); n > 0 {
		last = c.Entries[n-1].Index
	}
	more := makeEntries(last+1, last+2, 1<<40)
	requireNoError(t, l.Append(Batch{Entries: more, Sync: true}))
	l, again := reopenLog(t, m, l, o)
	if !equalEntries(again.Entries, append(c.Entries[:len(c.Entries):len(c.Entries)], more...)) || again.Torn != 0 {
		t.Fatalf("after an append, the reopened log has the entries %s and %d torn bytes, want %s, 2 more entries and no torn bytes",
			summarizeEntries(again.Entries), again.Torn, summarizeEntries(c.Entries))
	}
	requireNoError(t, l.Close())
}

// TestEntriesAfterTornWriteDoNotReappearAfterNewAppend truncates a torn tail, and then writes a new frame of the same size as the first
// truncated frame. The later truncated frames must not reappear.
func TestEntriesAfterTornWriteDoNotReappearAfterNewAppend(t *testing.T) {
	m := memdisk.New()
	o := Options{SegmentBytes: 64 << 10}
	l, _ := openLog(t, m, o)
	requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 1, 1), Sync: true}))
	at := l.writeOffset
	requireNoError(t, l.Append(Batch{Entries: makeEntries(2, 2, 1)}))
	requireNoError(t, l.Append(Batch{Entries: makeEntries(3, 3, 1)}))
	requireNoError(t, m.FlipBit(filepath.Join(testDir, segmentName(1)), at+headerBytes, 0))
	l.sync()
	l, c := reopenLog(t, m, l, o)
	wantEntries(t, c.Entries, makeEntries(1, 1, 1))
	if c.Torn == 0 {
		t.Fatal("Open reported no torn bytes, want a torn tail")
	}
	requireNoError(t, l.Append(Batch{Entries: makeEntries(2, 2, 1), Sync: true})) // the same bytes again
	_, c = reopenLog(t, m, l, o)
	wantEntries(t, c.Entries, makeEntries(1, 2, 1))
}

func TestMissingSegmentIsReportedAsCorruption(t *testing.T) {
	d := newDamageLog(t, MinSegment, 58<<10, true)
	for path, data := range d.files {
		requireNoError(t, d.m.Remove(path))
		_, _, err := Open(d.m, testDir, d.o)
		var corrupt *CorruptError
		if !errors.As(err, &corrupt) {
			t.Fatalf("Open without %s = %v, want a CorruptError", path, err)
		}
		if corrupt.File != path {
			t.Fatalf("the error names the file %s, want the missing segment %s", corrupt.File, path)
		}
		if !strings.Contains(err.Error(), "missing") {
			t.Fatalf("Open without %s = %v, want an error that contains \"missing\"", path, err)
		}
		requireNoError(t, d.m.WriteFile(path, data))
	}
}

func TestCorruptErrorNamesFileOffsetReasonAndRemedy(t *testing.T) {
	err := &CorruptError{File: "/a/1.wal", Offset: 42, Reason: "bad"}
	for _, part := range []string{"/a/1.wal", "42", "bad", "nothing was changed", "Do not truncate or delete"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("the error is %q, want it to contain %q", err, part)
		}
	}
}
