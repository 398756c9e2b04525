package localsocket

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// TestSocketDirIsOwnerOnlyAndListenReplacesStaleSocket checks that the socket in a data directory can be opened after a crash and with a
// path of any length, and that only the directory's owner can access it.
func TestSocketDirIsOwnerOnlyAndListenReplacesStaleSocket(t *testing.T) {
	for _, dir := range []string{t.TempDir(), filepath.Join(t.TempDir(), strings.Repeat("long", 50))} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		killed, err := Listen(dir) // leaves its socket file behind, like a killed process
		if err != nil {
			t.Fatal(err)
		}
		defer killed.UnixListener.Close()
		l, err := Listen(dir)
		if err != nil {
			t.Fatal(err)
		}
		c, err := Dial(context.Background(), dir)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		if info, err := os.Stat(filepath.Join(dir, DirName)); err != nil {
			t.Errorf("Stat of the socket's directory failed: %v", err)
		} else if info.Mode().Perm() != 0o700 {
			t.Errorf("the socket's directory has the permissions %#o, want 0700", info.Mode().Perm())
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if names, err := os.ReadDir(filepath.Join(dir, DirName)); len(names) != 0 || err != nil {
			t.Errorf("after Close, ReadDir of the socket's directory returned the files %v and the error %v, want neither", names, err)
		}
		if _, err := Dial(context.Background(), dir); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("Dial after Close = %v, want an error that names %s", err, dir)
		}
	}
}

// TestLongDataDirPathNeedsNoTemporaryDirectoryOnLinux covers containers with a read-only root. It also ensures that a node which is
// killed while it starts leaves nothing in the temporary directory.
func TestLongDataDirPathNeedsNoTemporaryDirectoryOnLinux(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 50))
	if runtime.GOOS == "linux" {
		t.Setenv("TMPDIR", filepath.Join(dir, "missing"))
	}
	l, err := Listen(dir)
	if err != nil {
		t.Fatalf("Listen returned the error %v, want no error", err)
	}
	defer l.Close()
	c, err := Dial(context.Background(), dir)
	if err != nil {
		t.Fatalf("Dial returned the error %v, want no error", err)
	}
	defer c.Close()
}
