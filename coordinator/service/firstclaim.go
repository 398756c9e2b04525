package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// This file handles the claim that an OpenSession request can carry. A claim that is invalid or not permitted is skipped, and
// the session opens without it. The client then sends the claim by itself, and gets the usual error.

// decodeFirstClaim adds the creation time and the first claim of a request to its command.
func decodeFirstClaim(op *machine.OpenSession, q *api.OpenSessionRequest) *api.Error {
	acquire, campaign, created := q.GetAcquire(), q.GetCampaign(), q.GetCreatedUnixMs()
	switch {
	case acquire != nil && campaign != nil:
		return apierror.Invalid("acquire and campaign are both set: a session can open with only one of them")
	case created < 0 || (created == 0 && (acquire != nil || campaign != nil)):
		return apierror.Invalid(
			"created_unix_ms: got %d: must be the Unix time in milliseconds at which the client chose the session's nonce", created)
	}
	op.CreatedMillis = uint64(created)
	var e *api.Error
	switch {
	case acquire != nil:
		op.FirstClaim, e = decodeAcquire(acquire)
	case campaign != nil:
		op.FirstClaim, e = decodeCampaign(campaign)
	}
	if e != nil || op.CheckFirstClaim() != nil {
		op.FirstClaim = nil
	}
	return nil
}

// firstClaimOf returns the first claim if the decoded request opens a session with one, and otherwise nil.
func firstClaimOf(request any) machine.Op {
	if o, ok := request.(*machine.OpenSession); ok {
		return o.FirstClaim
	}
	return nil
}

// skipForbiddenFirstClaim removes the first claim from a prepared call if the caller lacks a permission for the claim. If the caller
// may not open a session either, the claim stays, so that the denial names the lock or election.
func skipForbiddenFirstClaim(c *Call, t *rbac.Table, now int64) {
	if firstClaimOf(c.request) == nil {
		return
	}
	p := PrincipalOf(c.Caller, t, now)
	if d := p.Authorize(c.Needs().Needs...); d == CountOnly || (d == Deny && (p.Rejection != nil || p.Permissions.MayAcquireOrWrite())) {
		c.request.(*machine.OpenSession).FirstClaim = nil
	}
}

// encodeFirstClaim adds the reply to a session's first claim to the response. The claim counts as a request of its own against
// the sender's rate quotas.
func (s *Service) encodeFirstClaim(c *Call, p *machine.Reply, r *api.OpenSessionResponse) {
	c.Charge(1)
	if e := replyError(s.machine(), p); e != nil {
		r.ClaimError = s.finishRejection(c, p, e)
	} else if p.Claim != nil {
		claim := s.encodeClaimResponse(c.Caller, p.Claim, p.Revision)
		r.Acquire, r.Campaign = claim.GetAcquire(), claim.GetCampaign()
	}
}

func countOpenSessionParts(q *api.OpenSessionRequest) int {
	return len(q.GetLabels()) + len(q.GetAcquire().GetItems()) + len(q.GetAcquire().GetLabels()) + len(q.GetCampaign().GetLabels())
}
