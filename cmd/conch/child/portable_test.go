//go:build linux && portable_supervisor

package child

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// The supervisor neither stops nor waits for a process that has left the group, as the documentation warns.
func TestPortableSupervisorLeavesDetachedProcessRunningOnLockLoss(t *testing.T) {
	c := startConch(t, `setsid sh -c 'echo $$ >> pids; exec sleep 1000' & wait`)
	pid := c.waitForPIDs(1)[0]
	defer func() { _ = unix.Kill(pid, unix.SIGKILL) }()
	c.loseLock()
	if _, result := c.waitForExit(); !strings.Contains(result, "lost=true") || !isAlive(pid) {
		t.Errorf("the result is %q and isAlive(detached process) = %t, want lost=true and true", result, isAlive(pid))
	}
}

// psOutput has lines in the formats of macOS and FreeBSD, and an invalid line.
const psOutput = "  501     1   501 Ss   /Applications/My App/bin/my tool\n 77 501 501 T+ sleep\n78 77 501 Z <defunct>\nps: warning\n"

func TestParseProcessesReadsPsOutputAndSkipsInvalidLines(t *testing.T) {
	want := []proc{
		{pid: 501, parent: 1, group: 501, name: "my tool"},
		{pid: 77, parent: 501, group: 501, stopped: true, name: "sleep"},
		{pid: 78, parent: 77, group: 501, zombie: true, name: "<defunct>"},
	}
	if got := parseProcesses(psOutput); !slices.Equal(got, want) {
		t.Errorf("parseProcesses = %+v, want %+v", got, want)
	}
}

// A process ID below 1 would address a whole group of processes.
func FuzzParseProcesses(f *testing.F) {
	if got := parseProcesses(psOutput); len(got) != 3 {
		f.Fatalf("the valid seed has %d processes, want 3", len(got))
	}
	f.Add(psOutput + "-1 0 0 S x\n0 0 0 DLs kernel\n")
	f.Fuzz(func(t *testing.T, text string) {
		for _, p := range parseProcesses(text) {
			if p.pid < 1 {
				t.Errorf("parseProcesses returned %+v, want a process ID of at least 1", p)
			}
		}
	})
}

// An upgrade can replace the binary while conch waits for its lock. The guard must then start from the original path.
func TestSupervisorPathIsUnchangedAfterBinaryIsRenamed(t *testing.T) {
	const pathVariable = "TEST_UPGRADED_BINARY"
	if path := os.Getenv(pathVariable); path != "" {
		if err := os.Rename(path, path+".old"); err != nil {
			t.Fatal(err)
		}
		if got, err := guardExecutable(); got != path || err != nil {
			t.Fatalf("guardExecutable after the rename returned %q and the error %v, want %q and no error", got, err, path)
		}
		return
	}
	path := filepath.Join(t.TempDir(), "conch")
	if out, err := exec.Command("cp", executablePath, path).CombinedOutput(); err != nil {
		t.Fatalf("copying the test binary: %v: %s", err, out)
	}
	cmd := exec.Command(path, "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), pathVariable+"="+path)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the test failed in the copy of the test binary: %v: %s", err, out)
	}
}
