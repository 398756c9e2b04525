package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
)

const testDir = "/cell/snap"

var testMeta = Meta{Index: 42, Term: 7, Conf: []byte("one two three"), Cluster: 1 << 60, Group: 3}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newDir(t testing.TB) *memdisk.Disk {
	m := memdisk.New()
	must(t, m.MkdirAll(testDir))
	return m
}

func content(n int) []byte {
	rng := rand.New(rand.NewPCG(1, 2))
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(rng.Uint32())
	}
	return p
}

// commit writes a snapshot in pieces of the given size.
func commit(t testing.TB, fs disk.FS, dir string, m Meta, data []byte, piece int) string {
	t.Helper()
	w, err := Create(fs, dir, m)
	must(t, err)
	for p := range slices.Chunk(data, piece) {
		n, err := w.Write(p)
		must(t, err)
		if n != len(p) {
			t.Fatalf("Write wrote %d bytes, want %d", n, len(p))
		}
	}
	path, err := w.Commit()
	must(t, err)
	return path
}

// verify reads a whole snapshot, and returns what is wrong with it.
func verify(fs disk.FS, path string) error {
	r, err := Open(fs, path)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(io.Discard, r)
	return err
}

func TestContentAndMetadataAreReadBack(t *testing.T) {
	for name, fs := range map[string]disk.FS{"mem": newDir(t), "os": disk.OS{}} {
		dir := testDir
		if name == "os" {
			dir = t.TempDir()
		}
		for _, n := range []int{0, 1, BlockBytes - 1, BlockBytes, BlockBytes + 1, 3*BlockBytes + 17} {
			m := testMeta
			m.Index = uint64(n)
			data := content(n)
			path := commit(t, fs, dir, m, data, 1000)
			r, err := Open(fs, path)
			must(t, err)
			got, err := io.ReadAll(r)
			must(t, err)
			if !bytes.Equal(got, data) {
				t.Fatalf("the %d bytes that were read differ from the %d bytes that were written, want the same content", len(got), n)
			}
			if g := r.Meta(); !reflect.DeepEqual(g, m) {
				t.Fatalf("Meta = %+v, want %+v", g, m)
			}
			must(t, r.Close())
			r, err = Open(fs, path) // The first reader is at its end, and fails even when open.
			must(t, err)
			must(t, r.Close())
			if _, err := r.Read(make([]byte, 1)); !errors.Is(err, ErrFinished) {
				t.Fatalf("Read after Close = %v, want %v", err, ErrFinished)
			}
		}
	}
}

// TestFileContentDoesNotDependOnWriteSizes checks that the file's bytes depend only on the snapshot's metadata and content.
func TestFileContentDoesNotDependOnWriteSizes(t *testing.T) {
	m := newDir(t)
	data := content(2*BlockBytes + 5)
	var first []byte
	for _, piece := range []int{1, 7, BlockBytes, len(data)} {
		got, err := m.ReadFile(commit(t, m, testDir, testMeta, data, piece))
		must(t, err)
		if first == nil {
			first = got
		}
		if !bytes.Equal(got, first) {
			t.Fatalf("writes of %d bytes produced a different snapshot file than writes of 1 byte, want identical files", piece)
		}
	}
}

// TestBitFlipsZeroedSectorsAndTruncationAreDetected flips every bit, zeroes every sector, and truncates the file to every length. A read
// must never reach the end successfully with content that differs from what was written.
func TestBitFlipsZeroedSectorsAndTruncationAreDetected(t *testing.T) {
	m := newDir(t)
	data := content(6000)
	path := commit(t, m, testDir, testMeta, data, 100)
	good, err := m.ReadFile(path)
	must(t, err)
	check := func(damaged []byte, what string) {
		if bytes.Equal(damaged, good) {
			return
		}
		must(t, m.WriteFile(path, damaged))
		err := verify(m, path)
		var corrupt *CorruptError
		if !errors.As(err, &corrupt) {
			t.Fatalf("damage %q: reading the snapshot returned the error %v, want a CorruptError", what, err)
		}
		if corrupt.File != path {
			t.Fatalf("damage %q: the CorruptError names the file %q, want %q", what, corrupt.File, path)
		}
		if corrupt.Reason == "" {
			t.Fatalf("damage %q: the error is %#v, want a non-empty Reason", what, corrupt)
		}
		if corrupt.Offset > int64(len(good)) {
			t.Fatalf("damage %q: the CorruptError names the offset %d, want at most the file size %d", what, corrupt.Offset, len(good))
		}
	}
	for bit := range len(good) * 8 {
		damaged := bytes.Clone(good)
		damaged[bit/8] ^= 1 << (bit % 8)
		check(damaged, fmt.Sprintf("bit %d", bit))
	}
	for at := 0; at < len(good); at += disk.SectorBytes {
		damaged := bytes.Clone(good)
		clear(damaged[at:min(at+disk.SectorBytes, len(good))])
		check(damaged, fmt.Sprintf("sector at %d", at))
	}
	for size := range good {
		check(good[:size], fmt.Sprintf("truncated to %d", size))
		damaged := bytes.Clone(good)
		clear(damaged[size:])
		check(damaged, fmt.Sprintf("zeros from %d", size))
	}
	check(append(bytes.Clone(good), 0), "a byte more")
}

func TestSwappedBlocksAreDetected(t *testing.T) {
	m := newDir(t)
	path := commit(t, m, testDir, testMeta, content(3*BlockBytes), 4096)
	p, err := m.ReadFile(path)
	must(t, err)
	at := headerBytes + len(testMeta.Conf) + checksumBytes
	block := blockHeaderBytes + BlockBytes
	first := bytes.Clone(p[at : at+block])
	copy(p[at:], p[at+block:at+2*block])
	copy(p[at+block:], first)
	must(t, m.WriteFile(path, p))
	r, err := Open(m, path)
	must(t, err)
	if n, err := r.Read(make([]byte, 100)); n != 0 || !strings.Contains(fmt.Sprint(err), "checksum mismatch in block 0") {
		t.Fatalf("Read of a swapped block returned %d bytes and the error %v, want 0 bytes and \"checksum mismatch in block 0\"", n, err)
	}
}

// TestCrashAtAnyDiskOperationLeavesOnlyCompleteSnapshots checks that after a crash, every file with a snapshot's name is complete, and
// that a committed snapshot survives.
func TestCrashAtAnyDiskOperationLeavesOnlyCompleteSnapshots(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	old, data := testMeta, content(2*BlockBytes+100)
	old.Index--
	run := func(m *memdisk.Disk) (committed bool) {
		w, err := Create(m, testDir, testMeta)
		must(t, err)
		_, err = w.Write(data)
		must(t, err)
		_, err = w.Commit()
		must(t, err)
		return true
	}
	m := newDir(t)
	commit(t, m, testDir, old, data[:10], 10)
	committed, crashes := false, 0
	crashBefore := func(op memdisk.Op) error {
		for i := range 12 {
			c := m.Clone()
			c.Crash([]memdisk.Survival{
				memdisk.DropUnsynced(), memdisk.KeepUnsynced(), memdisk.TearLast(rng), memdisk.KeepSome(rng),
			}[min(i, 3)])
			crashes++
			infos, err := List(c, testDir)
			must(t, err)
			if len(infos) == 0 {
				t.Fatalf("a crash before %v %s left no snapshot, want at least one", op.Kind, op.Name)
			}
			if infos[len(infos)-1].Index != old.Index && !committed {
				t.Fatalf("a crash before %v %s left the snapshots %+v, want the old one (index %d) last",
					op.Kind, op.Name, infos, old.Index)
			}
			if committed && infos[0].Index != testMeta.Index {
				t.Fatalf("a crash before %v %s left the snapshots %+v, want the committed one (index %d) first",
					op.Kind, op.Name, infos, testMeta.Index)
			}
			for _, info := range infos {
				if err := verify(c, filepath.Join(testDir, info.Name)); err != nil {
					t.Fatalf("a crash before %v %s left an unreadable snapshot: %v", op.Kind, op.Name, err)
				}
			}
			must(t, Clean(c, testDir))
		}
		return nil
	}
	m.SetHook(crashBefore)
	committed = run(m)
	m.SetHook(nil)
	must(t, crashBefore(memdisk.Op{Name: "after the commit"}))
	if crashes < 100 {
		t.Fatalf("%d crashes were simulated, want at least 100", crashes)
	}
}

func TestSnapshotAbortedOrFailedBeforeRenameLeavesNoFile(t *testing.T) {
	for _, kind := range []memdisk.OpKind{memdisk.OpCreate, memdisk.OpWrite, memdisk.OpSync, memdisk.OpRename, memdisk.OpSyncDir} {
		m := newDir(t)
		m.Inject(memdisk.Fault{Kind: kind, Err: syscall.ENOSPC, Short: 10})
		w, err := Create(m, testDir, testMeta)
		if err == nil {
			w.Write(content(BlockBytes + 1))
			_, err = w.Commit()
			w.Abort()
			if _, again := w.Commit(); again == nil {
				t.Fatalf("a second Commit succeeded after a failed %v, want an error", kind)
			}
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("writing a snapshot with a failing %v returned the error %v, want %v", kind, err, syscall.ENOSPC)
		}
		if infos, _ := List(m, testDir); len(infos) > 0 && kind != memdisk.OpSyncDir {
			t.Fatalf("a failed %v left the snapshots %v, want none", kind, infos)
		}
		must(t, Clean(m, testDir))
		names, _ := m.List(testDir)
		if len(names) > 0 && kind != memdisk.OpSyncDir {
			t.Fatalf("a failed %v left the files %v after Clean, want none", kind, names)
		}
	}
	m := newDir(t)
	w, err := Create(m, testDir, testMeta)
	must(t, err)
	w.Abort()
	if _, err := w.Write([]byte("x")); !errors.Is(err, ErrFinished) {
		t.Fatalf("Write after Abort = %v, want %v", err, ErrFinished)
	}
	if names, _ := m.List(testDir); len(names) > 0 {
		t.Fatalf("Abort left the files %v, want none", names)
	}
	w, err = Create(m, testDir, Meta{Conf: make([]byte, MaxConfBytes)})
	must(t, err)
	w.Abort()
	_, err = Create(m, testDir, Meta{Conf: make([]byte, MaxConfBytes+1)})
	if !strings.Contains(fmt.Sprint(err), "membership record too large") {
		t.Fatalf("Create with one byte more than MaxConfBytes = %v, want \"membership record too large\"", err)
	}
}

func TestListSortsNewestFirstAndCleanRemovesTemporaryFiles(t *testing.T) {
	m := newDir(t)
	for i := uint64(1); i <= 3; i++ {
		commit(t, m, testDir, Meta{Index: i * 100, Term: i}, nil, 1)
	}
	must(t, m.WriteFile(testDir+"/foreign", nil))
	must(t, m.WriteFile(testDir+"/"+baseName(250, 1)+tempSuffix, nil))
	must(t, m.WriteFile(testDir+"/"+baseName(400, 1)+tempSuffix, nil))
	infos, err := List(m, testDir)
	must(t, err)
	if len(infos) != 3 {
		t.Fatalf("List = %v, want 3 snapshots", infos)
	}
	if infos[0].Index != 300 || infos[0].Term != 3 {
		t.Fatalf("the first listed snapshot is %+v, want index 300 and term 3", infos[0])
	}
	if infos[2].Index != 100 {
		t.Fatalf("the last listed snapshot is %+v, want index 100", infos[2])
	}
	must(t, Clean(m, testDir))
	names, err := m.List(testDir)
	must(t, err)
	if len(names) != 4 || slices.ContainsFunc(names, func(s string) bool { return strings.HasSuffix(s, tempSuffix) }) {
		t.Fatalf("the files after Clean are %v, want 4 files, none of them temporary", names)
	}
}

func FuzzOpen(f *testing.F) {
	m := newDir(f)
	for _, n := range []int{0, 10, BlockBytes + 3} {
		path := commit(f, m, testDir, testMeta, content(n), 1<<20)
		must(f, verify(m, path))
		p, err := m.ReadFile(path)
		must(f, err)
		f.Add(p)
		f.Add(p[:len(p)/2])
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		m := newDir(t)
		path := testDir + "/x.snap"
		must(t, m.WriteFile(path, p))
		if err := verify(m, path); err != nil {
			return
		}
		// A file that is read without an error must be identical to the file that a writer produces for the same content.
		r, err := Open(m, path)
		must(t, err)
		data, err := io.ReadAll(r)
		must(t, err)
		again, err := m.ReadFile(commit(t, m, testDir, r.Meta(), data, 1<<20))
		must(t, err)
		if !bytes.Equal(again, p) {
			t.Fatalf("an accepted file of %d bytes differs from the %d bytes that a writer produces for its content, want the same bytes",
				len(p), len(again))
		}
	})
}

func BenchmarkWrite(b *testing.B) {
	dir := b.TempDir()
	data := content(4096)
	b.ReportAllocs()
	b.SetBytes(16 << 20)
	for b.Loop() {
		w, err := Create(disk.OS{}, dir, testMeta)
		must(b, err)
		for range 4096 {
			_, err := w.Write(data)
			must(b, err)
		}
		_, err = w.Commit()
		must(b, err)
	}
}
