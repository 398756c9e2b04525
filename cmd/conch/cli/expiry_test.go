package cli

import (
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestLockOfKilledOrPausedHolderExpires(t *testing.T) {
	tier.Require(t, tier.Commands, "waits for sessions to expire")
	testenv.RequireIdle(t, "the holders must start within a TTL of 3 s")
	c := startCluster(t, "--nodes", "1")
	t.Run("killed holder frees the lock", func(t *testing.T) {
		t.Parallel()
		h := c.holdLock("killed", "--ttl", "3s", "--lock-delay", "0s")
		if err := h.cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		h.waitForExit()
		waitUntil(t, "the command has exited", func() bool { return !h.isAlive() })
		got := c.runCommand("lock", "killed", "--wait", "3m", "--", "sh", "-c", "echo $CONCH_PREDECESSOR_ENDED")
		if got.code != 0 || got.out != "expired\n" {
			t.Errorf("lock after the holder was killed: got %v, want exit code 0 and the predecessor's end reason expired", got)
		}
	})

	t.Run("a holder paused for longer than its TTL loses the lock", func(t *testing.T) {
		t.Parallel()
		h := c.holdLock("stopped", "--ttl", "3s", "--lock-delay", "0s")
		if err := h.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		waitUntil(t, "the supervisor process stops the command", func() bool { return !h.isAlive() })
		if got := c.runCommand("lock", "stopped", "--wait", "3m", "--", "true"); got.code != 0 {
			t.Errorf("lock after the holder was paused: got %v, want exit code 0", got)
		}
		if err := h.cmd.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		if got := h.waitForExit(); got.code != 70 {
			t.Errorf("the resumed holder: got %v, want exit code 70", got)
		}
	})
}
