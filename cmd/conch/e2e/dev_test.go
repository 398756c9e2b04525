package e2e

import (
	"bufio"
	"bytes"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestDevClusterIsReadyWithinTwoSeconds measures the time from the start of conch dev to its ready line, acquires a lock, and checks that
// nothing is left behind after the exit.
func TestDevClusterIsReadyWithinTwoSeconds(t *testing.T) {
	tier.Require(t, tier.Commands, "starts real nodes")
	testenv.RequireIdle(t, "measures the start of conch dev")
	requireShell(t)
	var took []time.Duration
	for range 3 {
		temp := t.TempDir()
		cmd := exec.Command(binary, "dev", "--listen=127.0.0.1:0")
		cmd.Env = append(os.Environ(), "TMPDIR="+temp)
		cmd.SysProcAttr = cluster.ProcessAttributes()
		var complaints bytes.Buffer
		cmd.Stderr = &complaints
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		late := time.AfterFunc(testenv.Timeout, func() { _ = cmd.Process.Kill() })
		defer late.Stop()
		lines := bufio.NewScanner(out)
		if !lines.Scan() {
			_ = cmd.Wait()
			t.Fatalf("conch dev printed no ready line; stderr: %s", complaints.String())
		}
		took = append(took, time.Since(began))
		endpoints, ok := strings.CutPrefix(lines.Text(), "ready ")
		if !ok {
			t.Errorf("the first line of conch dev is %q, want \"ready \" followed by the endpoints", lines.Text())
		}
		o := runConch(timeoutContext(t, 20*time.Second), temp, nil, "lock", "first", "--endpoints="+endpoints, "--", "true")
		if o.code != 0 {
			t.Errorf("after the ready line, conch lock exited with code %d, want 0: %s", o.code, o.errors)
		}
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if lines.Scan() {
			t.Errorf("conch dev printed %q after its ready line, want nothing more", lines.Text())
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("after SIGTERM, conch dev ended with %v, want exit code 0: %s", err, complaints.String())
		}
		if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
			t.Errorf("after conch dev, the temporary directory has %v (error: %v), want it empty", left, err)
		}
	}
	if median := medianDuration(took); median > 2*time.Second {
		t.Errorf("conch dev with three nodes is ready after %v, the median of %v, want at most 2s", median, roundDurations(took))
	}
}
