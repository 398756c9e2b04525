//go:build linux

package child

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
)

func TestFailedHealthCheckReportsExitCodeAndOutput(t *testing.T) {
	for line, want := range map[string]string{
		`[ "$NAME" = x ]`:                   "",
		`sleep 1000 & echo fine`:            "",
		`echo no; echo replica >&2; exit 3`: "exit code 3: no replica",
		`printf %01000d 0; exit 1`:          "exit code 1: " + strings.Repeat("0", maxCheckOutputBytes),
		`kill -KILL $$`:                     "signal: killed",
	} {
		got := ""
		if err := RunCheck(t.Context(), line, append(os.Environ(), "NAME=x")); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("the health check %q returned the error text %q, want %q", line, got, want)
		}
	}
}

// A check that hangs leaves neither a running process nor a zombie behind.
func TestCanceledHealthCheckIsKilledAndReaped(t *testing.T) {
	if err := adoptOrphans(); err != nil {
		t.Fatal(err)
	}
	c := &conchProcess{t: t, dir: t.TempDir()}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		result <- RunCheck(ctx, `cd "$DIR"; sleep 1000 & echo $! >> pids; wait`, append(os.Environ(), "DIR="+c.dir))
	}()
	pid := c.waitForPIDs(1)[0]
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("the canceled RunCheck = %v, want context.Canceled", err)
	}
	c.waitUntilDead(pid)
	if !Portable && processState(pid) != "" {
		t.Errorf("process %d of the canceled check remains in state %s, want it reaped", pid, processState(pid))
	}
}
