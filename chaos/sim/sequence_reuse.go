package sim

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// misuse sends another request with a sequence that the client has used already, and expects nothing of it. Below level 4,
// a cell may take it for the first one.
func (c *client) misuse(q sessions.Sequence) {
	if c.session == 0 || c.w.node(c.node).cell == nil || c.w.node(c.node).cell.Machine().Level() < 4 {
		return
	}
	as := machine.Request{Session: c.session, Sequence: q, Acked: min(c.acked, q-1)}
	name := locks.Name(fmt.Sprint("misused-", c.id))
	ops := [...]machine.Op{
		&machine.Acquire{Request: as, Items: []locks.Item{{Name: name}}, Try: true},
		&machine.Release{Request: as, Name: name, Token: 1},
		&machine.Cancel{Request: as, Claim: q + 1_000_000},
	}
	c.submit(ops[c.rng.IntN(len(ops))], ignore)
}
