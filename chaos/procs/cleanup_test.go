//go:build linux

package procs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
)

// deadPid returns the PID of a process that has exited.
func deadPid(t *testing.T) int {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run", "^$")
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	return cmd.Process.Pid
}

// TestNetworkResourceIsOrphanedOnlyIfOwnerProcessExited checks that only the resources of an exited process are recognized as orphaned.
func TestNetworkResourceIsOrphanedOnlyIfOwnerProcessExited(t *testing.T) {
	dead, alive := deadPid(t), os.Getpid()
	for name, want := range map[string]bool{
		fmt.Sprintf("cpb_%d", dead): true, fmt.Sprintf("cpb_%d", alive): false,
		fmt.Sprintf("cpp_%d-0", dead): true, fmt.Sprintf("cpp_%d-0", alive): false,
		fmt.Sprintf("cpn_%d-2", dead): true, fmt.Sprintf("cpn_%d-2", alive): false,
		"cpb_": false, "eth0": false, "lo": false, "cpb_0": false, fmt.Sprintf("cpb%d", dead): false, fmt.Sprintf("xcpb_%d", dead): false,
	} {
		if got := isOrphaned(name); got != want {
			t.Errorf("isOrphaned(%q) = %v, want %v", name, got, want)
		}
	}
}

// TestDiskIsOrphanedOnlyIfOwnerProcessExited checks that a disk is orphaned only if the owner file beside it names an exited process.
func TestDiskIsOrphanedOnlyIfOwnerProcessExited(t *testing.T) {
	root := t.TempDir()
	folder := func(name string, pid int) string {
		dir := filepath.Join(root, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if pid > 0 {
			if err := os.WriteFile(filepath.Join(dir, ownerFile), fmt.Append(nil, pid), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	dead, alive, other := folder("with blank", 0), folder("alive", os.Getpid()), folder("other", 0)
	if err := os.WriteFile(filepath.Join(dead, ownerFile), fmt.Append(nil, deadPid(t)), 0o600); err != nil {
		t.Fatal(err)
	}
	var mounts strings.Builder
	for _, dir := range []string{dead, alive, other} {
		fmt.Fprintf(&mounts, "/dev/loop3 %s/n1.disk ext4 rw 0 0\n", strings.ReplaceAll(dir, " ", `\040`))
	}
	fmt.Fprintf(&mounts, "/dev/sda1 %s/n2.disk ext4 rw 0 0\n/dev/loop4 %s/data ext4 rw 0 0\n",
		strings.ReplaceAll(dead, " ", `\040`), strings.ReplaceAll(dead, " ", `\040`))
	if got, want := orphanedDisks(mounts.String()), []string{filepath.Join(dead, "n1.disk")}; !slices.Equal(got, want) {
		t.Errorf("orphanedDisks = %q, want %q", got, want)
	}
}

// TestOnlyDirectoriesOfKilledRunsAreRemoved checks that only the directories of killed runs are removed, and not the directories of
// live runs or of runs with findings.
func TestOnlyDirectoriesOfKilledRunsAreRemoved(t *testing.T) {
	parent, dead := t.TempDir(), deadPid(t)
	var left, removed []string
	for _, c := range []struct {
		name string
		pid  int
		keep bool
	}{
		{"conch-procs-killed", dead, false}, {"conch-procs-found", dead, true}, {"conch-procs-living", os.Getpid(), false},
		{"conch-procs-other", 0, false}, {"other", dead, false},
	} {
		dir := filepath.Join(parent, c.name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if c.pid > 0 {
			if err := os.WriteFile(filepath.Join(dir, ownerFile), fmt.Append(nil, c.pid), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if c.keep {
			preserveDir(dir)
		}
		left = append(left, dir)
	}
	removeOrphanedDirs(parent, func(what string, how func() error) {
		if err := how(); err != nil {
			t.Error(err)
		}
		removed = append(removed, what)
	})
	got, err := filepath.Glob(filepath.Join(parent, "*"))
	slices.Sort(left)
	want := slices.DeleteFunc(left, func(d string) bool { return d == filepath.Join(parent, "conch-procs-killed") })
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("listing the remaining directories returned %q and the error %v, want %q and no error", got, err, want)
	}
	if len(removed) != 1 {
		t.Errorf("the reported removals are %q, want exactly one removal", removed)
	}
}

// TestChaosRunThatFailsToStartLeavesNoTempDirectory checks that a run that cannot start leaves no directory behind.
func TestChaosRunThatFailsToStartLeavesNoTempDirectory(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Setenv(cluster.BinaryVariable, "")
	t.Setenv("PATH", "") // Without the go command, the run cannot build conch.
	cfg := config{nodes: 3, seed: 1, out: io.Discard, loopback: true}
	if _, err := runChaos(context.Background(), cfg); !errors.Is(err, exec.ErrNotFound) {
		t.Fatalf("a run without the go command returned %v, want %v", err, exec.ErrNotFound)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("after the run, TMPDIR has the entries %v (read error %v), want no entries and no error", left, err)
	}
}
