package sim

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// reuseSequence sends a different request with a sequence number that the client has already used, and ignores the reply.
func (c *client) reuseSequence(q sessions.Sequence) {
	if c.session == 0 || c.w.nodeByID(c.node).cell == nil {
		return
	}
	as := machine.Request{Session: c.session, Sequence: q, Acked: min(c.acked, q-1)}
	name := locks.Name(fmt.Sprint("misused-", c.id))
	ops := [...]machine.Op{
		&machine.Acquire{Request: as, Items: []locks.Item{{Name: name}}, Try: true},
		&machine.Release{Request: as, Name: name, Token: 1},
		&machine.Cancel{Request: as, Claim: q + 1_000_000},
	}
	c.submitCommand(ops[c.rng.IntN(len(ops))], ignoreReply)
}
