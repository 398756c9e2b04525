package localsocket

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestSocket checks that the socket in a data directory can be opened after a crash and with a path of any length, and
// that only the directory's owner can access it.
func TestSocket(t *testing.T) {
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
		if info, err := os.Stat(filepath.Join(dir, DirName)); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("%v, %v", info.Mode(), err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if names, err := os.ReadDir(filepath.Join(dir, DirName)); len(names) != 0 || err != nil {
			t.Errorf("after the end: %v, %v", names, err)
		}
		if _, err := Dial(context.Background(), dir); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("after the end: %v", err)
		}
	}
}
