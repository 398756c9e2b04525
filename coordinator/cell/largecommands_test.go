package cell

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/slowlink"
	"github.com/conch-lock/conch/sessions"
)

// largeWriteCluster is one leader with a session that has the default TTL.
type largeWriteCluster struct {
	*cluster
	session   sessions.ID
	keepAlive uint64
}

// newLargeWriteCluster returns a cluster whose session was last renewed sessionAge ago.
func newLargeWriteCluster(t *testing.T, roundTrip, sessionAge time.Duration) *largeWriteCluster {
	c := newCluster(t, 1, nil)
	c.electLeader(1)
	c.submitOp(1, openSession(1, 10_000))
	for c.now <= sessionAge {
		c.runRound(1, minEntryInterval)
	}
	c.cells[1].timer.roundTrip = roundTrip
	return &largeWriteCluster{cluster: c, session: c.cells[1].machine.Sessions().NextToExpire().ID}
}

func (c *largeWriteCluster) writeLargeValue() *outcome {
	op := putOp("large")
	op.Txn.Success[0].Put.Value = make([]byte, 1_000_000)
	return c.submitOp(1, op)
}

func (c *largeWriteCluster) renew() {
	c.keepAlive++
	c.cells[1].RecordKeepAlive(c.session, c.keepAlive)
}

// expectProposals checks the contents of the next turn's entries, and returns the entries.
func (c *largeWriteCluster) expectProposals(t *testing.T, want string) [][]byte {
	t.Helper()
	c.now += minEntryInterval
	entries := c.takeProposals(1)
	var contents []string
	for _, entry := range entries {
		header, commands, err := machine.ReadHeader(entry)
		if err != nil {
			t.Fatal(err)
		}
		var parts []string
		if len(header.KeepAlives) > 0 {
			parts = append(parts, "keep-alive")
		}
		if len(commands) > slowlink.LargeCommandBytes {
			parts = append(parts, "large")
		} else if len(commands) > 0 {
			parts = append(parts, "small")
		}
		contents = append(contents, strings.Join(parts, "+"))
	}
	if got := strings.Join(contents, ", "); got != want {
		t.Fatalf("at %v the leader proposed %q, want %q", c.now, got, want)
	}
	return entries
}

func TestKeepAlivesWaitForAtMostOneLargeCommand(t *testing.T) {
	c := newLargeWriteCluster(t, 150*time.Millisecond, 3*time.Second)
	outcomes := []*outcome{c.submitOp(1, putOp("before")), c.writeLargeValue(), c.writeLargeValue(), c.submitOp(1, putOp("after"))}
	c.commitEntries(c.expectProposals(t, "small")...)
	first := c.expectProposals(t, "large")
	c.expectProposals(t, "")
	c.renew()
	c.commitEntries(first...)
	c.commitEntries(c.expectProposals(t, "keep-alive, large")...)
	c.commitEntries(c.expectProposals(t, "small")...)
	for _, o := range outcomes {
		expectOutcome(t, o, "ok")
	}
}

func TestLargeCommandWaitsBrieflyForKeepAlivesOfLateSession(t *testing.T) {
	c := newLargeWriteCluster(t, 150*time.Millisecond, 7*time.Second)
	written := c.writeLargeValue()
	c.expectProposals(t, "")
	for range renewalWait/minEntryInterval - 1 {
		c.renew()
		c.commitEntries(c.expectProposals(t, "keep-alive")...)
	}
	c.commitEntries(c.expectProposals(t, "large")...)
	expectOutcome(t, written, "ok")
}

func TestLargeCommandWaitsForLateSessionWhoseTTLIncludesLockDelay(t *testing.T) {
	for age, want := range map[time.Duration]string{4 * time.Second: "large", 7 * time.Second: ""} {
		c := newLargeWriteCluster(t, time.Millisecond, 0)
		c.submitOp(1, openSession(2, 15_500))
		for began := c.now; c.now <= began+age; {
			if c.now < began+age-3*time.Second { // The first session is not late, but expires first.
				c.renew()
			}
			c.runRound(1, minEntryInterval)
		}
		c.cells[1].timer.roundTrip = 150 * time.Millisecond
		c.writeLargeValue()
		c.expectProposals(t, want)
	}
}

func TestWaitingLargeCommandSurvivesLeaderChange(t *testing.T) {
	c := newLargeWriteCluster(t, 150*time.Millisecond, 7*time.Second)
	written := c.writeLargeValue()
	c.expectProposals(t, "")
	c.loseLeader()
	c.electLeader(1)
	c.expectProposals(t, "") // The new leader knows its distance before its first tick.
	c.now += renewalWait
	c.commitEntries(c.expectProposals(t, "large")...)
	expectOutcome(t, written, "ok")
}

func TestQueuedLargeCommandsShareOneWaitForAbandonedSession(t *testing.T) {
	c := newLargeWriteCluster(t, 150*time.Millisecond, 7*time.Second)
	for range 8 {
		c.writeLargeValue()
	}
	c.expectProposals(t, "")
	c.now += renewalWait
	for range 8 {
		c.commitEntries(c.expectProposals(t, "large")...)
	}
}

func TestLargeCommandsDoNotWaitBetweenNearNodes(t *testing.T) {
	c := newLargeWriteCluster(t, time.Millisecond, 7*time.Second)
	c.writeLargeValue()
	c.writeLargeValue()
	c.renew()
	c.expectProposals(t, "keep-alive+large")
	c.expectProposals(t, "large")
}
