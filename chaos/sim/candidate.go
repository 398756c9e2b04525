package sim

import (
	"fmt"
	"strconv"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// electionCount is the number of elections. In the last election, candidates preempt each other.
const electionCount = 3

func electionName(i int) locks.Name { return locks.Name("election-" + strconv.Itoa(i)) }

// isPreemptible reports whether an election's candidates may preempt its leader.
func isPreemptible(n locks.Name) bool { return n == electionName(electionCount-1) }

// campaign makes the client a candidate in an election.
func (c *client) campaign() {
	rng := c.rng
	op := &machine.Campaign{Name: electionName(rng.IntN(electionCount)), Aging: 1000, Priority: int64(rng.IntN(4))}
	op.Value = fmt.Appendf(nil, "client %d, life %d", c.id, c.sessionCount)
	switch rng.IntN(4) {
	case 0:
		op.Try = true
	case 1:
		op.Wait = uint64(rng.IntN(3000) + 1)
	}
	if isPreemptible(op.Name) {
		op.Wait = uint64(rng.IntN(3000) + 1)
		op.Preempt = rng.IntN(2) == 0
		op.Tenure = uint64(rng.IntN(3) * 300)
	}
	if rng.IntN(4) == 0 {
		op.Delay = uint64(rng.IntN(1000) + 1)
	}
	c.trackClaim(c.sendNew(op, &op.Request), op)
}

// actAsLeader makes a leader occasionally set its value, and eventually step down.
func (b *belief) actAsLeader() {
	c := b.by
	if c.held != b {
		return
	}
	if c.withProbability(0.5) {
		b.stepDown()
		return
	}
	op := &machine.Proclaim{Value: fmt.Appendf(nil, "client %d at %v", c.id, c.w.now)}
	op.Name, op.Token = b.election, b.token
	c.w.cover(proclaimed)
	b.proclaiming = c.sendNew(op, &op.Request)
}

// stepDown resigns, or hands the leadership over to another client, which may not be a candidate.
func (b *belief) stepDown() {
	c := b.by
	c.held = nil
	if to := c.pickSuccessor(b.election); to != 0 && c.withProbability(0.5) {
		op := &machine.Transfer{To: to}
		op.Name, op.Token = b.election, b.token
		c.sendNew(op, &op.Request)
		return
	}
	c.resign(b.election, b.token)
}

// handleProclaimReply handles the reply to a leader's request to set its value.
func (c *client) handleProclaimReply(q sessions.Sequence, p machine.Reply) {
	b := c.held
	if b == nil || b.proclaiming != q {
		return
	}
	if p.Code == machine.NotHolder && !c.wasTaken(b.token) {
		c.w.fail(Beliefs, "client %d: its proclamation as leader of %s with token %d was refused: %s", c.id, b.election, b.token, p.Message)
	}
	c.afterLocal(randomDuration(c.rng, 0, c.maxHoldTime()/4), b.actAsLeader)
}

// pickSuccessor returns a random session to hand the leadership over to.
func (c *client) pickSuccessor(n locks.Name) sessions.ID {
	var waiting []sessions.ID
	if v, ok := c.w.witness.machine.Election(n, 10); ok {
		for _, s := range v.Candidates {
			waiting = append(waiting, s.ID.Session)
		}
	}
	if len(waiting) == 0 || c.withProbability(0.2) {
		return c.w.clients[c.rng.IntN(len(c.w.clients))].session
	}
	return waiting[c.rng.IntN(len(waiting))]
}

func (c *client) resign(n locks.Name, token locks.Token) {
	op := &machine.Resign{}
	op.Name, op.Token = n, token
	c.sendNew(op, &op.Request)
}

// handleStepDownReply handles the reply to a resignation or handover.
func (c *client) handleStepDownReply(as machine.Leadership, p machine.Reply) {
	switch {
	case p.Code == machine.NotFound:
		c.w.cover(transferRefused)
		c.resign(as.Name, as.Token)
		return
	case p.Code == machine.NotHolder && !c.wasTaken(as.Token):
		c.w.fail(Beliefs, "client %d: as leader of %s with token %d it was refused: %s", c.id, as.Name, as.Token, p.Message)
	}
	if c.withProbability(0.2) { // a late proclamation, which must be refused
		c.w.cover(proclaimedLate)
		late := &machine.Proclaim{Leadership: as, Value: fmt.Appendf(nil, "client %d, late at %v", c.id, c.w.now)}
		c.sendNew(late, &late.Request)
	}
	c.scheduleNextClaim()
}
