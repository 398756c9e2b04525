package memdisk

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
)

func TestCrashLosesWhatIsNotSynced(t *testing.T) {
	m := New()
	f, err := m.Create("/kept")
	must(t, err)
	mustWrite(t, f, "durable", 0)
	must(t, f.Sync())
	must(t, m.SyncDir("/"))
	mustWrite(t, f, "DURABLE and more", 0)
	mustWrite(t, f, "xyz", 1)

	g, err := m.Create("/unnamed")
	must(t, err)
	mustWrite(t, g, "synced, but its name is not", 0)
	must(t, g.Sync())

	m.Crash(DropUnsynced())
	if _, err := f.WriteAt([]byte("x"), 0); !errors.Is(err, ErrCrashed) {
		t.Fatalf("WriteAt on a handle from before the crash = %v, want %v", err, ErrCrashed)
	}
	if got := readFile(t, m, "/kept"); got != "durable" {
		t.Fatalf("the file contains %q after the crash, want \"durable\"", got)
	}
	if _, err := m.ReadFile("/unnamed"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("ReadFile of a file whose directory was not synced before the crash = %v, want %v", err, fs.ErrNotExist)
	}
}

func TestCrashUndoesUnsyncedDirectoryChanges(t *testing.T) {
	m := New()
	must(t, m.WriteFile("/a", []byte("A")))
	must(t, m.WriteFile("/b", []byte("B")))
	must(t, m.WriteFile("/c", []byte("C")))
	must(t, m.Rename("/a", "/b"))
	must(t, m.Remove("/c"))
	must(t, m.Rename("/b", "/c"))

	for kept, want := range []string{"a=A b=B c=C", "b=A c=C", "b=A", "c=A"} {
		c := m.Clone()
		c.Crash(Survival{Keep: func(n int) int { return kept }})
		if got := dumpFiles(t, c); got != want {
			t.Errorf("with %d of 3 changes kept, the files are %s, want %s", kept, got, want)
		}
	}
	must(t, m.SyncDir("/"))
	m.Crash(DropUnsynced())
	if got := dumpFiles(t, m); got != "c=A" {
		t.Errorf("after SyncDir and a crash, the files are %s, want c=A", got)
	}
}

// TestCrashLeavesOneCompleteVersionOfEachSector checks that after a crash, each sector holds one complete version that was written to it,
// and that every version occurs.
func TestCrashLeavesOneCompleteVersionOfEachSector(t *testing.T) {
	m := New()
	must(t, m.WriteFile("/f", sectorsOf("aaa")))
	f, err := m.Open("/f")
	must(t, err)
	mustWrite(t, f, string(sectorsOf("bb")), 0)
	mustWrite(t, f, string(sectorsOf("c")), disk.SectorBytes/2)
	mustWrite(t, f, string(sectorsOf("dd")), 2*disk.SectorBytes)
	rng := rand.New(rand.NewPCG(1, 2))
	seen := map[string]bool{}
	for range 2000 {
		c := m.Clone()
		c.Crash(KeepSome(rng))
		data := []byte(readFile(t, c, "/f"))
		if len(data) != 3*disk.SectorBytes && len(data) != 4*disk.SectorBytes {
			t.Fatalf("the file has %d bytes after the crash, want 3 or 4 sectors of %d bytes", len(data), disk.SectorBytes)
		}
		var shape strings.Builder
		for s := range slices.Chunk(data, disk.SectorBytes/2) {
			if slices.Min(s) != slices.Max(s) {
				t.Fatalf("a half sector contains %q after the crash, want the bytes of only one write", s)
			}
			shape.WriteByte(max(s[0], '0'))
		}
		got := shape.String()
		if !slices.Contains([]string{"aa", "bb", "bc"}, got[:2]) || !slices.Contains([]string{"aa", "bb", "cb"}, got[2:4]) {
			t.Fatalf("the half sectors are %s after the crash, want aa, bb or bc in the first sector and aa, bb or cb in the second", got)
		}
		seen[got] = true
	}
	if want := 3 * 3 * 2 * 3; /* none, zero, d */ len(seen) != want {
		t.Errorf("the crashes left %d different file contents, want %d: %v", len(seen), want, seen)
	}
	k := m.Clone()
	k.Crash(KeepUnsynced())
	if readFile(t, k, "/f") != readFile(t, m, "/f") {
		t.Error("the file differs after a crash with KeepUnsynced, want it unchanged")
	}
}

func TestCrashCanTruncateLastWriteAtAnyLength(t *testing.T) {
	m := New()
	f, err := m.Create("/f")
	must(t, err)
	must(t, m.SyncDir("/"))
	mustWrite(t, f, "first", 0)
	mustWrite(t, f, "second", 5)
	rng := rand.New(rand.NewPCG(3, 4))
	seen := map[string]bool{}
	for range 200 {
		c := m.Clone()
		c.Crash(TearLast(rng))
		seen[readFile(t, c, "/f")] = true
	}
	for n := range 6 {
		if !seen["firstsecond"[:5+n]] {
			t.Errorf("no crash tore the last write after %d bytes, want every length to occur", n)
		}
	}
	if len(seen) != 6 {
		t.Errorf("the crashes left the contents %v, want only the 6 that end within the last write", seen)
	}
}

// TestSecondSyncDoesNotRestoreDataLostByFailedSync checks that a second sync does not restore the data that a failed sync lost, and that
// writing the data again does.
func TestSecondSyncDoesNotRestoreDataLostByFailedSync(t *testing.T) {
	m := New()
	must(t, m.WriteFile("/f", sectorsOf("aa")))
	f, err := m.Open("/f")
	must(t, err)
	mustWrite(t, f, string(sectorsOf("bb")), 0)
	m.Inject(Fault{Kind: OpSync})
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("Sync with an injected fault = %v, want %v", err, syscall.EIO)
	}
	mustWrite(t, f, "c", disk.SectorBytes)
	must(t, f.Sync())
	if got := readFile(t, m, "/f"); got[0] != 'b' {
		t.Fatalf("the first byte after the failed sync is %q, want the written byte 'b'", got[0])
	}
	m.Crash(DropUnsynced())
	want := string(sectorsOf("a")) + "c" + string(sectorsOf("b"))[1:]
	if readFile(t, m, "/f") != want {
		t.Fatalf("after a failed sync, a second sync and a crash, the file contains %q, want %q", readFile(t, m, "/f"), want)
	}
}

func TestInjectedFaultsCauseShortWritesIOErrorsAndZeroedSectors(t *testing.T) {
	m := New()
	f, err := m.Create("/f")
	must(t, err)
	m.Inject(Fault{Kind: OpWrite, Name: "f", Nth: 2, Short: 3})
	mustWrite(t, f, "hello", 0)
	if n, err := f.WriteAt([]byte("world"), 5); n != 3 || !errors.Is(err, syscall.EIO) {
		t.Fatalf("WriteAt with an injected short write wrote %d bytes with the error %v, want 3 bytes and %v", n, err, syscall.EIO)
	}
	expectContent(t, f, "hellowor")
	m.SetFreeSpace(4)
	if n, err := f.WriteAt([]byte("0123456789"), 6); n != 6 || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("WriteAt on a full disk wrote %d bytes with the error %v, want 6 bytes and %v", n, err, syscall.ENOSPC)
	}
	mustWrite(t, f, "ab", 10) // overwriting existing bytes needs no free space
	m.SetFreeSpace(-1)
	mustWrite(t, f, "0123456789", 20)

	m.Inject(Fault{Kind: OpRead, Always: true})
	for range 2 {
		if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, syscall.EIO) {
			t.Fatalf("ReadAt with a permanent fault = %v, want %v", err, syscall.EIO)
		}
	}
	m.ClearFaults()
	must(t, f.Sync())
	must(t, m.FlipBit("/f", 0, 0))
	must(t, m.ZeroSector("/f", 0))
	if err := m.FlipBit("/f", 1000, 0); !errors.Is(err, fs.ErrInvalid) {
		t.Fatalf("FlipBit past the end of the file = %v, want %v", err, fs.ErrInvalid)
	}
	if got := readFile(t, m, "/f"); got != string(make([]byte, 30)) {
		t.Fatalf("the file contains %q after ZeroSector, want 30 zero bytes", got)
	}
}

func TestHookSeesAndCanFailOperations(t *testing.T) {
	m := New()
	var trace []string
	m.SetHook(func(op Op) error {
		trace = append(trace, op.Kind.String())
		if op.Kind == OpSync {
			m.Crash(DropUnsynced())
		}
		if op.Kind == OpRemove {
			return syscall.EROFS
		}
		return nil
	})
	f, err := m.Create("/f")
	must(t, err)
	mustWrite(t, f, "x", 0)
	must(t, m.SyncDir("/"))
	if err := m.Remove("/f"); !errors.Is(err, syscall.EROFS) {
		t.Fatalf("Remove = %v, want the hook's error, %v", err, syscall.EROFS)
	}
	if err := f.Sync(); !errors.Is(err, ErrCrashed) {
		t.Fatalf("Sync with a crash in the hook = %v, want %v", err, ErrCrashed)
	}
	if got := readFile(t, m, "/f"); got != "" {
		t.Fatalf("the file contains %q after the crash, want it empty", got)
	}
	if want := []string{"create", "write", "syncdir", "remove", "sync"}; !slices.Equal(trace, want) {
		t.Fatalf("the hook saw the operations %q, want %q", trace, want)
	}
	if m.Ops() != 5 {
		t.Fatalf("Ops = %d, want 5", m.Ops())
	}
}

func BenchmarkWriteSync(b *testing.B) {
	m := New()
	f, err := m.Create("/f")
	must(b, err)
	mustWrite(b, f, string(make([]byte, 1<<20)), 0)
	must(b, f.Sync())
	p := make([]byte, 256)
	b.ReportAllocs()
	for i := range b.N {
		if _, err := f.WriteAt(p, int64(i%4096)*256); err != nil {
			b.Fatal(err)
		}
		if i%4 == 3 {
			must(b, f.Sync())
		}
	}
}

// sectorsOf returns one sector of each letter.
func sectorsOf(letters string) []byte {
	var p []byte
	for _, c := range []byte(letters) {
		for range disk.SectorBytes {
			p = append(p, c)
		}
	}
	return p
}

func readFile(t testing.TB, m *Disk, name string) string {
	t.Helper()
	p, err := m.ReadFile(name)
	must(t, err)
	return string(p)
}

func dumpFiles(t testing.TB, m *Disk) string {
	names, err := m.List("/")
	must(t, err)
	var parts []string
	for _, name := range names {
		parts = append(parts, name+"="+readFile(t, m, "/"+name))
	}
	return strings.Join(parts, " ")
}
