//go:build unix

package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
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

func TestCheckElapsedFailsOnlyBeyondItsLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		time.Sleep(10 * time.Second)
		for limit, want := range map[time.Duration]bool{10 * time.Second: false, 10*time.Second - 1: true} {
			r := &failureRecorder{TB: t}
			CheckElapsed(r, began, limit, "it")
			if r.failed != want {
				t.Errorf("after 10s, the check with a limit of %v has failed = %t, want %t", limit, r.failed, want)
			}
		}
	})
}

func TestOnlyDeadlineTestsGetDefaultTTL(t *testing.T) {
	for _, name := range deadlineVariables {
		t.Setenv(name, "")
	}
	ExtendDeadlines()
	for _, idle := range []string{"", "1"} {
		t.Setenv(IdleVariable, idle)
		ttl := "skipped"
		t.Run("idle="+idle, func(t *testing.T) {
			RequireIdle(t, "it is the input of this test")
			ttl = os.Getenv("CONCH_TTL")
		})
		if want := map[string]string{"": "skipped", "1": ""}[idle]; ttl != want {
			t.Errorf("with %s=%q, the deadline test saw the TTL %q, want %q", IdleVariable, idle, ttl, want)
		}
		if got := os.Getenv("CONCH_TTL"); got != "1m" {
			t.Errorf("after the deadline test, CONCH_TTL is %q, want 1m", got)
		}
	}
}
