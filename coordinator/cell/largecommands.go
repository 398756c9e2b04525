package cell

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/slowlink"
	"github.com/conch-lock/conch/sessions"
)

// Between distant nodes, a large command takes seconds to commit, and all keep-alives behind it in the log wait as long. Three rules
// keep that delay within the TTL:
//
//  1. Keep-alives precede the command in an entry of their own.
//  2. The command waits until the previous large command is applied, so that no keep-alive waits for two of them.
//  3. The command waits briefly if a late session may expire during its transfer. After a slow upload, the writer's own keep-alives
//     arrive just behind the command, or through another node.
const (
	// renewalWait is the wait of rule 3. It lets a distant client attach its session to another node, and send a keep-alive. A renewal
	// does not end the wait, because a client that is switching nodes misses the acknowledgement.
	renewalWait = 1500 * time.Millisecond
	// renewalWaitPause is the shortest time between two waits. A cell whose leases are left to expire always has a late session.
	renewalWaitPause = 5 * time.Second
)

// readyCommands returns the prefix of the proposal queue that may enter the log now. If isLarge is set, the prefix is one large
// command, or empty because that command must wait.
func (c *Cell) readyCommands(now time.Duration) (commands []byte, isLarge bool) {
	t, queue := &c.timer, c.proposalQueue
	if t.roundTrip < slowlink.DistantRoundTrip || len(queue) <= slowlink.LargeCommandBytes {
		return queue, false
	}
	_, rest, err := machine.Split(queue)
	size := len(queue) - len(rest)
	switch {
	case err != nil:
		return queue, false
	case size <= slowlink.LargeCommandBytes:
		return queue[:wholeCommandBytes(queue, slowlink.LargeCommandBytes)], false
	case slices.ContainsFunc(t.inFlight, func(e inFlightEntry) bool { return e.isLarge }):
		return nil, true
	case (t.renewalWaitUntil == 0 || now >= t.renewalWaitUntil+renewalWaitPause) && c.lateSessionExpiresDuringTransfer(size):
		t.renewalWaitUntil = now + renewalWait
	}
	if now < t.renewalWaitUntil {
		return nil, true
	}
	return queue[:size], true
}

// The client libraries add their lock delay to a session's TTL, and their holders stop that much earlier. The cell cannot tell such a
// session from others, so it assumes that a TTL above the default includes a lock delay.
const (
	defaultTTL       = 10 * time.Second
	defaultLockDelay = 5500 * time.Millisecond
)

// lateSessionExpiresDuringTransfer judges each session as its holder does. It is late if less than half of its TTL is left.
func (c *Cell) lateSessionExpiresDuringTransfer(bytes int) bool {
	now, transfer := c.machine.Now(), micros(slowlink.MaxTransferTime(bytes))
	return c.machine.Sessions().AnyExpiresBefore(now+transfer+micros(defaultLockDelay), func(s *sessions.Session) bool {
		delay := min(max(s.TTL, micros(defaultTTL))-micros(defaultTTL), micros(defaultLockDelay))
		return s.Deadline < now+delay+min(transfer, (s.TTL-delay)/2)
	})
}
