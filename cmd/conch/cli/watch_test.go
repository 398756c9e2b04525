package cli

import (
	"bufio"
	"os"
	"syscall"
	"testing"
	"time"
)

// TestKVWatchSurvivesSIGHUPIfStartedWithSignalIgnored checks that a watch command survives the closing of its terminal if SIGHUP was
// ignored at startup, and exits cleanly on SIGTERM.
func TestKVWatchSurvivesSIGHUPIfStartedWithSignalIgnored(t *testing.T) {
	c := startCluster(t, "--nodes", "1")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := c.newCommand()
	cmd.Path, cmd.Args = "/bin/sh", []string{"sh", "-c", `trap "" HUP; exec "$0" kv watch key --from-revision 1`, self}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(waitTimeout, func() { _ = cmd.Process.Kill() }).Stop()
	lines := bufio.NewReader(out)
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGTERM} {
		c.mustRun("kv", "put", "key", "value")
		if _, err := lines.ReadString('\n'); err != nil {
			t.Fatalf("kv watch printed no event before the signal %q: %v", sig, err)
		}
		if err := cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("kv watch ended with %v after SIGTERM, want exit code 0", err)
	}
}
