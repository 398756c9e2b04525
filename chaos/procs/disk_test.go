//go:build linux

package procs

import (
	"os/exec"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// TestDiskRecoversFromPowerCutWhileAnotherNamespaceHasItsMount covers a container that starts on the machine during a run.
func TestDiskRecoversFromPowerCutWhileAnotherNamespaceHasItsMount(t *testing.T) {
	testenv.RequireRoot(t, "it mounts a disk image")
	d, err := newLoopDisk(t.TempDir(), "n1")
	if err != nil {
		testenv.SkipMissing(t, "power cannot be cut here: %v", err)
	}
	t.Cleanup(d.close)
	container := exec.CommandContext(t.Context(), "cat")
	if _, err := container.StdinPipe(); err != nil { // The pipe ends cat if the test is killed.
		t.Fatalf("create the input pipe of cat: %v", err)
	}
	container.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := container.Start(); err != nil {
		t.Fatalf("start a process in a new mount namespace: %v", err)
	}
	t.Cleanup(func() { _ = container.Wait() })

	if err := d.cutPower(); err != nil {
		t.Fatalf("cut the power: %v", err)
	}
	if err := d.remount(); err != nil {
		t.Errorf("remount after the power cut returned %v, want a writable file system", err)
	}
}
