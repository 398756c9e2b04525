package cell

import (
	"errors"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// TestLockReleaseIsAppliedWhileWritesWaitForDiskSpace checks that a release overtakes the commands that wait for disk space. The
// waiting commands are either rejected on the nodes that received them, or applied once there is space.
func TestLockReleaseIsAppliedWhileWritesWaitForDiskSpace(t *testing.T) {
	var refusal error
	c := newCluster(t, 2, func(cfg *Config) { cfg.Rejects = func(machine.Op) error { return refusal } })
	c.electLeader(1)
	turns := func() {
		for range 3 {
			c.runRound(1, 100*time.Millisecond)
		}
	}
	for _, outcome := range []string{"ok", "no space"} {
		c.cells[1].SetDisksFull(true)
		local, forwarded := c.submitOp(1, putOp("a")), c.submitOp(2, putOp("b"))
		release := c.submitOp(2, &machine.Release{Session: 7, Sequence: 1, Name: "a", Token: 1})
		turns()
		expectOutcome(t, local, "waits")
		expectOutcome(t, forwarded, "waits")
		if release.n != 1 || release.err != nil {
			t.Fatalf("with full disks, the release has the outcome %q, want one reply from the state machine", release)
		}
		if release.reply.Code != machine.SessionNotFound {
			t.Fatalf("the release of an unknown session returned code %d, want SessionNotFound", release.reply.Code)
		}
		if outcome == "ok" {
			c.cells[1].SetDisksFull(false)
		} else {
			refusal = errors.New(outcome)
		}
		turns()
		expectOutcome(t, local, outcome)
		expectOutcome(t, forwarded, outcome)
	}
}

// TestFullDisksRejectWritesButAllowAuditAndLoginCommands checks that full disks block none of the commands that a backup, a
// membership change or a login waits for.
func TestFullDisksRejectWritesButAllowAuditAndLoginCommands(t *testing.T) {
	c := newCluster(t, 2, func(cfg *Config) { cfg.Rejects = func(machine.Op) error { return errors.New("no space") } })
	c.electLeader(1)
	c.cells[1].SetDisksFull(true)
	for _, op := range []machine.Op{
		&machine.RecordAudit{Action: machine.ActionReplace, Kind: rbac.Cluster, Name: "member n3", Outcome: machine.Begun},
		&machine.Login{ID: "aaaaaaaaaaaaaaaa"},
	} {
		write, local, forwarded := c.submitOp(2, putOp("a")), c.submitOp(1, op), c.submitOp(2, op)
		for range 3 {
			c.runRound(1, 100*time.Millisecond)
		}
		expectOutcome(t, write, "no space")
		if local.n != 1 || local.err != nil {
			t.Errorf("with full disks, %T on the leader has the outcome %q, want one reply from the state machine", op, local)
		}
		if forwarded.n != 1 || forwarded.err != nil {
			t.Errorf("with full disks, %T on the follower has the outcome %q, want one reply from the state machine", op, forwarded)
		}
	}
}
