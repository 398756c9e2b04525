package localsocket

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestSocketIsPrivateAndReopensAfterCrash checks that the socket in a data directory can be opened after a crash and with a path
// of any length, and that only the directory's owner can access it.
func TestSocketIsPrivateAndReopensAfterCrash(t *testing.T) {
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
			t.Errorf("the socket's directory has the mode %v with the error %v, want 0700 and no error", info.Mode(), err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if names, err := os.ReadDir(filepath.Join(dir, DirName)); len(names) != 0 || err != nil {
			t.Errorf("after Close, the socket's directory has the files %v with the error %v, want none", names, err)
		}
		if _, err := Dial(context.Background(), dir); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("Dial after Close = %v, want an error that names %s", err, dir)
		}
	}
}
