//go:build unix

package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

// childTestVariable makes the test binary start a shell as a test would.
const childTestVariable = "SURROUNDINGS_TEST"

func TestMain(m *testing.M) {
	if os.Getenv(childTestVariable) != "" {
		Reset()
		out, err := exec.Command("sh", "-c", `trap 'echo heard' HUP; kill -HUP $$; umask; env`).CombinedOutput()
		fmt.Printf("%s%v\n", out, err)
		return
	}
	os.Exit(m.Run())
}

// TestResetRestoresSIGHUPAndUmaskAndUnsetsUserVariables checks that settings inherited from nohup, a strict umask or the user's
// environment do not reach the processes of a test.
func TestResetRestoresSIGHUPAndUmaskAndUnsetsUserVariables(t *testing.T) {
	cmd := exec.Command("sh", "-c", `trap '' HUP INT; umask 077; exec "$0"`, os.Args[0])
	cmd.Env = append(os.Environ(), childTestVariable+"=1",
		"CONCH_ENDPOINTS=of the user", "CONCH_BINARY=of the test", "http_proxy=of the user", "HTTPS_PROXY=of the user", "LC_ALL=C")
	b, err := cmd.CombinedOutput()
	out := string(b)
	if err != nil {
		t.Fatalf("the child process failed: %v\n%s", err, out)
	}
	if !strings.HasPrefix(out, "heard\n0022\n") {
		t.Errorf("the shell printed %q, want \"heard\" from its SIGHUP handler and then the umask 0022", out)
	}
	if strings.Contains(out, "of the user") {
		t.Errorf("the user's endpoint or proxy variables reached the shell, want them removed:\n%s", out)
	}
	if !strings.Contains(out, "CONCH_BINARY=of the test") {
		t.Errorf("CONCH_BINARY did not reach the shell, want it kept:\n%s", out)
	}
}

// failureRecorder is a testing.TB that records a failure without failing the test.
type failureRecorder struct {
	testing.TB
	failed bool
}

func (r *failureRecorder) Errorf(string, ...any) { r.failed = true }

// TestStopwatchDiscountsSchedulingDelayFromElapsedTime checks that a slow operation fails a test on an idle machine, but not on a busy
// machine.
func TestStopwatchDiscountsSchedulingDelayFromElapsedTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := StartStopwatch(t)
		time.Sleep(10 * time.Second)
		fails := func(most time.Duration) bool {
			r := &failureRecorder{TB: t}
			w.AtMost(r, most, "it")
			return r.failed
		}
		if at11, at9 := fails(11*time.Second), fails(9*time.Second); at11 || !at9 {
			t.Errorf("after 10s, AtMost(11s) failed = %t and AtMost(9s) failed = %t, want false and true", at11, at9)
		}
		w.schedulingDelay.Add(int64(time.Second))
		if at9, at4 := fails(9*time.Second), fails(4*time.Second); at9 || !at4 {
			t.Errorf("after 10s with 1s of scheduling delay, AtMost(9s) failed = %t and AtMost(4s) failed = %t, want false and true",
				at9, at4)
		}
		if got := w.Adjusted(); got != 5*time.Second {
			t.Errorf("Adjusted() = %v, want 5s", got)
		}
		w.schedulingDelay.Add(int64(time.Minute))
		if w.Adjusted() != 0 {
			t.Errorf("Adjusted() = %v on an overloaded machine, want 0", w.Adjusted())
		}
	})
}
