package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestLockLossDoesNotStopCommandUnderSameLockNameInOtherCell checks that a holder that loses its lock does not take the command of another
// holder for its own work, although the lock, the session and the token are the same in both cells.
func TestLockLossDoesNotStopCommandUnderSameLockNameInOtherCell(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster with two cells")
	c := startServer(t, "serve", "--name", "n1", "--data-dir", t.TempDir(),
		"--listen-client", "127.0.0.1:0", "--listen-peer", fmt.Sprint("127.0.0.1:", freePort(t)))
	const firstToken = "900000000000000" // This exceeds the start that a cell would take from the clock.
	c.mustRun("cells", "create", "a", "--above", firstToken)
	c.mustRun("cells", "create", "b", "--above", firstToken)
	loser, other := c.holdLock("x", "--cell", "a"), c.holdLock("x", "--cell", "b")
	for _, name := range []string{"CONCH_SESSION", "CONCH_TOKEN"} {
		if loser.commandEnv(name) != other.commandEnv(name) {
			t.Fatalf("%s is %s in cell a and %s in cell b, but the test needs equal values",
				name, loser.commandEnv(name), other.commandEnv(name))
		}
	}
	c.mustRun("locks", "break", "x", "--cell", "a", "--token", loser.commandEnv("CONCH_TOKEN"), "--reason", "a test")
	if got := loser.waitForExit(); got.code != 70 || strings.Contains(got.err, "daemon") {
		t.Errorf("the holder of the broken lock: got %v, want exit code 70 and no %q in stderr", got, "daemon")
	}
	if !other.isAlive() {
		t.Error("the command under the lock in cell b was stopped when the lock in cell a was broken, want it still running")
	}
}

// TestAuthGrantInsideLockCommandDoesNotUseInheritedPathScope checks that the CONCH_UNDER of an enclosing command does not set --under,
// and that a path in that variable is not ignored.
func TestAuthGrantInsideLockCommandDoesNotUseInheritedPathScope(t *testing.T) {
	tier.Require(t, tier.CI, "starts dozens of processes")
	c := startCluster(t, "--nodes", "1")
	conch, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		script string
		code   int
		says   string
	}{
		{`"$0" auth grant add client a`, 0, "a has the role client\n"},
		{`"$0" auth grant rm client a`, 0, "a does not have the role client\n"},
		{`"$0" auth grant add client a --under team`, 0, "a has the role client under team\n"},
		{`"$0" auth grant add client a --exactly x`, 0, "a has the role client exactly x\n"},
		{`CONCH_UNDER="team 1" "$0" auth grant add client a`, 64, "CONCH_UNDER does not set --under"},
	} {
		lock := c.newCommand("lock", "deploy", "--", "sh", "-c", tt.script, conch)
		if got := runToExit(t, lock); got.code != tt.code || !strings.Contains(got.out+got.err, tt.says) {
			t.Errorf("%s: got %v, want exit code %d and %q in the output", tt.script, got, tt.code, tt.says)
		}
	}
}
