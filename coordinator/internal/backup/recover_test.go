package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

// TestInterruptedRecoveryCanBeResumed checks that a recovery that was interrupted at any rename can be resumed, and that no node starts in
// the directory until then.
func TestInterruptedRecoveryCanBeResumed(t *testing.T) {
	old := map[string]string{"identity": "old", "peers": "old", "boot": "old", "cells/log": "old", "lock": "", "lost+found/x": ""}
	fresh := map[string]string{"identity": "new", "cells/log": "new", "lock": ""}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(dir string, files map[string]string) {
		for name, text := range files {
			name = filepath.Join(dir, name)
			must(os.MkdirAll(filepath.Dir(name), 0o700))
			must(os.WriteFile(name, []byte(text), 0o600))
		}
	}
	for crash := 0; ; crash++ {
		dir := t.TempDir()
		write(dir, old)
		write(filepath.Join(dir, raftnode.RecoveredDir), fresh)
		must(os.Mkdir(filepath.Join(dir, PreRecoveryDir), 0o700))
		// Perform the renames in order, up to the simulated crash.
		done := true
		for i, name := range []string{"identity", "boot", "peers", "cells", "+cells", "+identity"} {
			if i == crash {
				done = false
				break
			}
			from, to := filepath.Join(dir, name), filepath.Join(dir, PreRecoveryDir, name)
			if new, ok := strings.CutPrefix(name, "+"); ok {
				from, to = filepath.Join(dir, raftnode.RecoveredDir, new), filepath.Join(dir, new)
			}
			must(os.Rename(from, to))
		}
		if done {
			break
		}
		if crash > 0 {
			self := raftnode.Identity{Cluster: 1, Node: 1, Name: "n1"}
			_, err := raftnode.NewHost(raftnode.HostConfig{Identity: self, Dir: dir, FS: disk.OS{}})
			if !strings.Contains(fmt.Sprint(err), `"identity" is missing`) && !strings.Contains(fmt.Sprint(err), "was interrupted") {
				t.Errorf("starting a node after %d renames returned the error %v, want one about the missing identity or the interrupted recovery",
					crash, err)
			}
		}
		must(finishRecovery(dir))
		for name, want := range map[string]string{
			"identity": "new", "cells/log": "new", PreRecoveryDir + "/identity": "old", PreRecoveryDir + "/peers": "old",
			PreRecoveryDir + "/boot": "old", PreRecoveryDir + "/cells/log": "old",
		} {
			if b, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(b) != want {
				t.Errorf("resumed after %d renames: reading %s returned %q and the error %v, want %q and no error",
					crash, name, b, err, want)
			}
		}
		for _, name := range []string{"peers", "boot", raftnode.RecoveredDir} {
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
				t.Errorf("resumed after %d renames: %s still exists, want it to be gone", crash, name)
			}
		}
	}
}
