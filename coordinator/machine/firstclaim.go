package machine

import (
	"errors"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// This file handles the claim that an [OpenSession] command can carry.

// placeholderSession stands for the session of a first claim while the session has no ID, because a claim without a session is
// invalid.
const placeholderSession sessions.ID = 1

// FirstClaimOf returns a copy of the first claim as request 1 of the given session. It returns nil if the command has no first
// claim.
func (o *OpenSession) FirstClaimOf(id sessions.ID) Op {
	switch claim := o.FirstClaim.(type) {
	case *Acquire:
		bound := *claim
		bound.Request = Request{Session: id, Sequence: 1}
		return &bound
	case *Campaign:
		bound := *claim
		bound.Request = Request{Session: id, Sequence: 1}
		return &bound
	}
	return nil
}

// CheckFirstClaim returns an error if the command has an invalid first claim.
func (o *OpenSession) CheckFirstClaim() error {
	if o.FirstClaim == nil {
		return nil
	}
	claim := o.FirstClaimOf(placeholderSession)
	if claim == nil || o.CreatedMillis == 0 {
		return errors.New("the first claim of a session must be a lock request or a campaign, and requires the creation time of the nonce")
	}
	return claim.check()
}

// appendFirstClaim encodes the first claim like a command of its own.
func (o *OpenSession) appendFirstClaim(b []byte) []byte {
	return Command{Op: o.FirstClaimOf(placeholderSession)}.Append(b)
}

func (o *OpenSession) readFirstClaim(r *record.Reader) {
	encoded, rest, err := Split([]byte(r.Rest()))
	if err != nil || len(rest) > 0 {
		r.Fail("the length of the first claim does not match its field")
		return
	}
	c, err := decodeCommand(record.NewReader(encoded), newClaimOp, Newest)
	if err != nil {
		r.Fail("the first claim: %w", err)
		return
	}
	o.FirstClaim = c.Op
}

// newClaimOp is like newOp, but knows only the kinds that make a claim.
func newClaimOp(kind byte) Op {
	if kind != kindAcquire && kind != kindCampaign {
		return nil
	}
	return newOp(kind)
}

// applyFirstClaim applies the first claim in the open session, and returns nil if the command has none. The session's reply
// cache makes the claim execute exactly once, whether it is repeated in this command or by itself.
func (o *OpenSession) applyFirstClaim(m *Machine, id sessions.ID) *Reply {
	claim := o.FirstClaimOf(id)
	if claim == nil {
		return nil
	}
	p := claim.apply(m)
	if p.Revision == 0 {
		p.Revision = m.store.Revision()
	}
	return &p
}
