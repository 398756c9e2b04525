package memdisk

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
)

// TestMemoryDiskBehavesLikeRealDisk checks that both file system implementations behave in the same way.
func TestMemoryDiskBehavesLikeRealDisk(t *testing.T) {
	t.Run("os", func(t *testing.T) { testFS(t, disk.OS{}, t.TempDir()) })
	t.Run("mem", func(t *testing.T) { testFS(t, New(), "/data") })
}

func testFS(t *testing.T, fsys disk.FS, root string) {
	dir := filepath.Join(root, "a", "b")
	must(t, fsys.MkdirAll(dir))
	must(t, fsys.MkdirAll(dir))
	name := filepath.Join(dir, "f")

	if _, err := fsys.Open(name); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Open of a missing file = %v, want %v", err, fs.ErrNotExist)
	}
	if _, err := fsys.Create(filepath.Join(root, "nowhere", "f")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Create in a missing directory = %v, want %v", err, fs.ErrNotExist)
	}
	if _, err := fsys.List(filepath.Join(root, "nowhere")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("List of a missing directory = %v, want %v", err, fs.ErrNotExist)
	}
	if err := fsys.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Remove of a missing file = %v, want %v", err, fs.ErrNotExist)
	}
	if err := fsys.Rename(name, name+"2"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Rename of a missing file = %v, want %v", err, fs.ErrNotExist)
	}

	f, err := fsys.Create(name)
	must(t, err)
	mustWrite(t, f, "hello", 3)
	mustWrite(t, f, "J", 4)
	must(t, f.Sync())
	if size, err := f.Size(); err != nil || size != 8 {
		t.Fatalf("Size returned %d and the error %v, want 8 and no error", size, err)
	}
	expectContent(t, f, "\x00\x00\x00hJllo")
	buf := make([]byte, 4)
	if n, err := f.ReadAt(buf, 6); n != 2 || err != io.EOF {
		t.Fatalf("ReadAt across the end of the file read %d bytes with the error %v, want 2 bytes and EOF", n, err)
	}
	if n, err := f.ReadAt(buf, 8); n != 0 || err != io.EOF {
		t.Fatalf("ReadAt past the end of the file read %d bytes with the error %v, want 0 bytes and EOF", n, err)
	}
	must(t, f.Close())
	if err := f.Close(); !errors.Is(err, fs.ErrClosed) {
		t.Fatalf("the second Close = %v, want %v", err, fs.ErrClosed)
	}
	if _, err := f.WriteAt([]byte("x"), 0); !errors.Is(err, fs.ErrClosed) {
		t.Fatalf("WriteAt after Close = %v, want %v", err, fs.ErrClosed)
	}

	other := filepath.Join(dir, "e")
	g, err := fsys.Create(other)
	must(t, err)
	mustWrite(t, g, "other", 0)
	must(t, fsys.Rename(name, other))
	expectContent(t, g, "other") // An open handle keeps its file.
	must(t, g.Close())
	must(t, fsys.SyncDir(dir))
	g, err = fsys.Open(other)
	must(t, err)
	expectContent(t, g, "\x00\x00\x00hJllo")
	must(t, g.Close())
	g, err = fsys.Create(other)
	must(t, err)
	expectContent(t, g, "")
	must(t, g.Close())
	if err := fsys.Rename(other, filepath.Join(root, "e")); !errors.Is(err, fs.ErrInvalid) {
		t.Fatalf("Rename into another directory = %v, want %v", err, fs.ErrInvalid)
	}

	lock, err := fsys.Lock(filepath.Join(dir, "LOCK"))
	must(t, err)
	if _, err := fsys.Lock(filepath.Join(dir, "LOCK")); !errors.Is(err, disk.ErrLocked) {
		t.Fatalf("the second Lock = %v, want %v", err, disk.ErrLocked)
	}
	must(t, lock.Close())
	lock, err = fsys.Lock(filepath.Join(dir, "LOCK"))
	must(t, err)
	must(t, lock.Close())

	names, err := fsys.List(dir)
	must(t, err)
	if want := []string{"LOCK", "e"}; !slices.Equal(names, want) {
		t.Fatalf("List = %q, want %q", names, want)
	}
	must(t, fsys.Remove(other))
	names, _ = fsys.List(dir)
	if !slices.Equal(names, []string{"LOCK"}) {
		t.Fatalf("List after Remove = %q, want only LOCK", names)
	}
	if err := fsys.MkdirAll(filepath.Join(dir, "LOCK")); err == nil || !strings.Contains(err.Error(), "is not a directory") {
		t.Fatalf("MkdirAll over a file = %v, want an error that contains \"is not a directory\"", err)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustWrite(t testing.TB, f disk.File, s string, off int64) {
	t.Helper()
	n, err := f.WriteAt([]byte(s), off)
	if err != nil || n != len(s) {
		t.Fatalf("WriteAt wrote %d bytes with the error %v, want %d bytes and no error", n, err, len(s))
	}
}

func expectContent(t testing.TB, f disk.File, want string) {
	t.Helper()
	size, err := f.Size()
	must(t, err)
	got := make([]byte, size)
	n, err := f.ReadAt(got, 0)
	if err != nil && err != io.EOF {
		t.Fatalf("ReadAt failed after %d of %d bytes: %v", n, size, err)
	}
	if n != len(got) {
		t.Fatalf("ReadAt read %d bytes, want %d", n, size)
	}
	if !bytes.Equal(got, []byte(want)) {
		t.Fatalf("the file contains %q, want %q", got, want)
	}
}
