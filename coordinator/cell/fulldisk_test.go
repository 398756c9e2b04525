package cell

import (
	"errors"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
)

// TestDisksFull: a release passes the commands that wait, which are refused on their own nodes, or applied once there is space.
func TestDisksFull(t *testing.T) {
	var refusal error
	c := newCluster(t, 2, func(cfg *Config) { cfg.Refuses = func(machine.Op) error { return refusal } })
	c.elect(1)
	turns := func() {
		for range 3 {
			c.turn(1, 100*time.Millisecond)
		}
	}
	for _, outcome := range []string{"ok", "no space"} {
		c.cells[1].SetDisksFull(true)
		local, forwarded := c.submit(1, put("a")), c.submit(2, put("b"))
		release := c.submit(2, &machine.Release{Request: machine.Request{Session: 7, Sequence: 1}, Name: "a", Token: 1})
		turns()
		want(t, local, "waits")
		want(t, forwarded, "waits")
		if release.n != 1 || release.err != nil || release.reply.Code != machine.SessionNotFound {
			t.Fatalf("the release was not applied: %v", release)
		}
		if outcome == "ok" {
			c.cells[1].SetDisksFull(false)
		} else {
			refusal = errors.New(outcome)
		}
		turns()
		want(t, local, outcome)
		want(t, forwarded, outcome)
	}
}
