package runs_test

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/chaos/runs"
)

// TestExecuteKillsGrandchildProcesses checks that a grandchild process is killed when the command exits, and when the context ends.
func TestExecuteKillsGrandchildProcesses(t *testing.T) {
	const child = `sh -c 'exec 3> "$1"; echo up >&3; while :; do sleep 0.1 3>&-; done' sh "$1" & `
	for name, c := range map[string]struct {
		script string
		cancel error // If nil, the command exits by itself.
		says   string
	}{
		"terminated":  {child + "wait", context.Canceled, "context canceled"},
		"hangs":       {"trap 'exit 1' QUIT; " + child + "wait", runs.ErrHung, "the command did not finish"}, // Bash ignores SIGQUIT.
		"left behind": {child + "read x < \"$2\"", nil, ""},
	} {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) {
			dir := t.TempDir()
			alive, release := filepath.Join(dir, "alive"), filepath.Join(dir, "release")
			for _, pipe := range []string{alive, release} {
				if err := syscall.Mkfifo(pipe, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			result := make(chan error, 1)
			go func() { result <- runs.Execute(ctx, exec.Command("sh", "-c", c.script, "sh", alive, release)) }()
			f, err := os.Open(alive)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			lines := bufio.NewReader(f)
			if said, err := lines.ReadString('\n'); said != "up\n" {
				t.Fatalf("the grandchild process wrote %q (error %v), want %q", said, err, "up\n")
			}
			if c.cancel != nil {
				cancel(c.cancel)
			} else if err := os.WriteFile(release, []byte("x\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			err = <-result
			if wantErr := c.says != ""; (err != nil) != wantErr {
				t.Errorf("Execute returned the error %v, want %s", err, map[bool]string{true: "an error", false: "no error"}[wantErr])
			}
			if err != nil && !strings.Contains(err.Error(), c.says) {
				t.Errorf("Execute returned %v, want an error with %q", err, c.says)
			}
			if c.cancel == runs.ErrHung && !errors.Is(err, runs.ErrHung) {
				t.Errorf("Execute returned %v, want an error that wraps ErrHung", err)
			}
			if _, err := lines.ReadByte(); err == nil { // The pipe reaches EOF when the child exits.
				t.Error("the grandchild's pipe has more data after Execute returned, want EOF")
			}
		})
	}
}
