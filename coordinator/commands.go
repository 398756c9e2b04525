package coordinator

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The requests that go through the log: as a command, and back. Transactions are in
// keys.go.

func decodeOpenSession(q *api.OpenSessionRequest) (*machine.OpenSession, *api.Error) {
	op := &machine.OpenSession{TTL: q.GetTtlMs(), Lease: q.GetLease(), Wanted: sessions.ID(q.GetId())}
	if op.Wanted != 0 && !op.Lease {
		return nil, invalid("id: %d: only a lease may choose it", op.Wanted)
	}
	if len(q.GetNonce()) != len(op.Nonce) {
		return nil, invalid("nonce: it has %d bytes: %d random ones are wanted", len(q.GetNonce()), len(op.Nonce))
	}
	copy(op.Nonce[:], q.GetNonce())
	var e *api.Error
	op.Labels, e = labelsOf(q.GetLabels())
	return op, e
}

func encodeOpenSession(s *cellServer, c *call, _ *machine.OpenSession, p *machine.Reply) *api.Response {
	if c.stream != nil {
		s.attachments.attach(c.stream, p.Session)
	}
	return &api.Response{Result: &api.Response_OpenSession{OpenSession: &api.OpenSessionResponse{
		Session: uint64(p.Session), TtlMs: p.TTL, Revision: p.Revision,
	}}}
}

func decodeCloseSession(q *api.CloseSessionRequest) (*machine.EndSession, *api.Error) {
	return &machine.EndSession{Session: sessions.ID(q.GetSession()), Why: locks.Closed}, nil
}

func encodeCloseSession(_ *cellServer, _ *call, _ *machine.EndSession, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_CloseSession{CloseSession: &api.CloseSessionResponse{Revision: p.Revision}}}
}

func decodeEndSession(q *api.EndSessionRequest) (*machine.EndSession, *api.Error) {
	return &machine.EndSession{Session: sessions.ID(q.GetSession()), Why: locks.Ended, Reason: q.GetReason(), By: q.GetBy()}, nil
}

func encodeEndSession(_ *cellServer, _ *call, _ *machine.EndSession, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_EndSession{EndSession: &api.EndSessionResponse{Revision: p.Revision}}}
}

func decodeAcquire(q *api.AcquireRequest) (*machine.Acquire, *api.Error) {
	items, e := itemsOf(q.GetItems())
	if e != nil {
		return nil, e
	}
	labels, e := labelsOf(q.GetLabels())
	op := &machine.Acquire{
		Request: requestOf(q), Items: items, Try: q.GetTry(), Wait: q.GetWaitMs(), Delay: q.GetLockDelayMs(), Labels: labels,
		Hold: holdOf(q), Any: q.GetAny() && len(items) > 1, Keep: q.GetKeep(),
	}
	if n := len(q.GetUnder()); n > locks.MaxUnder {
		return nil, invalid("under: %d tokens: at most %d are allowed", n, locks.MaxUnder)
	}
	for _, t := range q.GetUnder() {
		op.Under = append(op.Under, locks.Token(t))
	}
	return op, e
}

func encodeAcquire(s *cellServer, c *call, _ *machine.Acquire, p *machine.Reply) *api.Response {
	return s.accepted(c, p)
}

// accepted answers a claim or candidacy with its state; a unary call waits for it to
// be decided.
func (s *cellServer) accepted(c *call, p *machine.Reply) *api.Response {
	if p.Claim == nil {
		// Only refusals of claims are remembered without the claim.
		return &api.Response{Error: internal("the reply to a claim has no claim")}
	}
	if c.stream == nil && !p.Claim.Granted {
		s.waits.claim(s.now(), c, p.Claim)
		return nil
	}
	return claimedOf(p.Claim, p.Revision)
}

// requestOf is the exactly-once part of a request.
func requestOf(q interface {
	GetSession() uint64
	GetSequence() uint64
	GetAcked() uint64
}) machine.Request {
	return machine.Request{
		Session:  sessions.ID(q.GetSession()),
		Sequence: sessions.Sequence(q.GetSequence()),
		Acked:    sessions.Sequence(q.GetAcked()),
	}
}

// holdOf is how long a claim may be held.
func holdOf(q interface {
	GetAtLeastMs() uint64
	GetAtMostMs() uint64
}) machine.Hold {
	return machine.Hold{Least: q.GetAtLeastMs(), Most: q.GetAtMostMs()}
}

func decodeRelease(q *api.ReleaseRequest) (*machine.Release, *api.Error) {
	return &machine.Release{Request: requestOf(q), Name: locks.Name(q.GetName()), Token: locks.Token(q.GetToken()), Ended: machine.Ended(q.GetEnded())}, nil
}

func encodeRelease(_ *cellServer, _ *call, _ *machine.Release, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_Release{Release: &api.ReleaseResponse{Revision: p.Revision}}}
}

func decodeCancelClaim(q *api.CancelClaimRequest) (*machine.Cancel, *api.Error) {
	return &machine.Cancel{Request: requestOf(q), Claim: sessions.Sequence(q.GetClaimSequence())}, nil
}

func encodeCancelClaim(_ *cellServer, _ *call, _ *machine.Cancel, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_CancelClaim{CancelClaim: &api.CancelClaimResponse{WasGranted: p.WasGranted, Revision: p.Revision}}}
}

func decodeBreakLock(q *api.BreakLockRequest) (*machine.Break, *api.Error) {
	return &machine.Break{Name: locks.Name(q.GetName()), Token: locks.Token(q.GetToken()), Reason: q.GetReason(), By: q.GetBy()}, nil
}

func encodeBreakLock(_ *cellServer, _ *call, _ *machine.Break, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_BreakLock{BreakLock: &api.BreakLockResponse{Revision: p.Revision}}}
}

func decodeCompact(q *api.CompactRequest) (*machine.Compact, *api.Error) {
	return &machine.Compact{Revision: q.GetRevision()}, nil
}

func encodeCompact(_ *cellServer, _ *call, _ *machine.Compact, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_Compact{Compact: &api.CompactResponse{Revision: p.Revision}}}
}

func decodeHash(*api.HashRequest) (*machine.Hash, *api.Error) { return &machine.Hash{}, nil }

func encodeHash(s *cellServer, c *call, _ *machine.Hash, _ *machine.Reply) *api.Response {
	return s.hashes.gather(c)
}

// command submits a command of a client and answers when it is applied.
func (s *cellServer) command(c *call, op machine.Op) {
	if s.load.stopping.Load() && !c.kind.frees {
		s.refuse(c, stopping())
		return
	}
	if e := s.disks.refuses(op); e != nil {
		s.refuse(c, e)
		return
	}
	if a, ok := op.(*machine.Acquire); ok && c.stream == nil {
		a.Keep = false // no notice would reach its client
	}
	if t, ok := op.(*machine.Txn); ok {
		transactions{s.inspection}.run(c, t, func(t *machine.Txn, work int) { s.propose(c, t, work) })
		return
	}
	s.propose(c, op, 0)
}

// propose is the rest of command. work is what [cell.Cell.SubmitLong] wants to know.
func (s *cellServer) propose(c *call, op machine.Op, work int) {
	if e := s.gate.sign(c, op); e != nil {
		s.refuse(c, e)
		return
	}
	id := op.Owner()
	command := s.gate.command(c, op)
	s.SubmitLong(s.now(), command, work, func(p machine.Reply, err error) {
		s.show() // no answer is ahead of it
		if err != nil {
			s.fail(c, err)
			return
		}
		if p.Code == machine.Outdated {
			if t, ok := c.request.(*machine.Txn); ok {
				op = t // with all that it reads
			}
			s.submit(item{call: c, run: func() { s.command(c, op) }}) // the gate judges it again
			return
		}
		if p.Code == machine.NotEnabled {
			s.refuse(c, s.nodes.notEnabled(newIn(op)))
			return
		}
		if e := refusalOf(s.machine(), &p); e != nil {
			if e.Code == api.Code_SESSION_NOT_FOUND && c.stream != nil && s.machine().Sessions().Get(id) == nil {
				s.attachments.detach(c.stream, id)
			}
			if p.Code == machine.Deadlock {
				nameCircle(e, &p, s.gate.knowsLock(c))
			}
			if p.Resource != 0 {
				s.load.metrics.beyond(p.Key, p.Resource)
			}
			s.refuse(c, e)
			return
		}
		s.logAudit(command.Asker, p.Audit)
		if r := c.kind.reply(s, c, op, &p); r != nil {
			s.reply(c, r)
		}
	})
	if c.stream != nil && id != 0 && !c.over.Load() {
		s.attachments.attach(c.stream, id)
	}
}

// newIn names the field of a request that the cell's level may not have yet; empty: the
// request says enough.
func newIn(op machine.Op) string {
	var h machine.Hold
	switch o := op.(type) {
	case *machine.Proclaim:
		return "lock: "
	case *machine.Acquire:
		if h = o.Hold; o.Any {
			return "any: "
		}
	case *machine.Campaign:
		h = o.Hold
	}
	switch {
	case h.Most > 0:
		return "at_most_ms: "
	case h.Least > 0:
		return "at_least_ms: "
	}
	return ""
}

// fail answers a call whose command got no reply.
func (s *cellServer) fail(c *call, err error) {
	e := errorOf(err)
	if e.Code == api.Code_NO_LEADER || e.Code == api.Code_UNKNOWN_OUTCOME {
		e.LeaderEndpoint = s.nodes.leaderHint().GetEndpoint()
	}
	s.refuse(c, e)
}

// claimedOf encodes the state of a claim or candidacy as an answer.
func claimedOf(d *machine.Claimed, revision uint64) *api.Response {
	if d.Election {
		return &api.Response{Result: &api.Response_Campaign{Campaign: candidacyOf(d, revision)}}
	}
	return &api.Response{Result: &api.Response_Acquire{Acquire: claimOf(d, revision)}}
}

// claimOf encodes the state of a claim.
func claimOf(d *machine.Claimed, revision uint64) *api.AcquireResponse {
	a := &api.AcquireResponse{
		Session: uint64(d.ID.Session), Sequence: uint64(d.ID.Sequence), State: api.ClaimState_CLAIM_QUEUED,
		Revision: revision, Position: uint32(d.Position), Names: make([]string, len(d.Names)),
		AtLeastMs: millis(d.Least), AtMostMs: leftMillis(d.Left), Any: d.Any,
	}
	if d.Kept {
		a.Tokens = locks.Block
	}
	for i, n := range d.Names {
		a.Names[i] = string(n)
	}
	if d.Granted {
		a.State, a.Token, a.Revision, a.SinceUnixMs = api.ClaimState_CLAIM_GRANTED, uint64(d.Token), d.Revision, d.Since
		a.Predecessor = predecessorOf(d.Predecessor)
	}
	return a
}

// noteOf returns an operator's note, or an empty one.
func noteOf(n *locks.Note) locks.Note {
	if n == nil {
		return locks.Note{}
	}
	return *n
}

// predecessorOf encodes a tenure that is over; nil for none.
func predecessorOf(t locks.Tenure) *api.Predecessor {
	if t.Token == 0 {
		return nil
	}
	note := noteOf(t.Note)
	return &api.Predecessor{
		Token: uint64(t.Token), Session: uint64(t.Session), Ended: api.EndReason(t.Ended), Value: []byte(t.Value), Reason: note.Reason, By: note.By,
		LastToken: lastToken(t),
	}
}

// lastToken is the newest token of a tenure of a kept lock; 0 for others.
func lastToken(t locks.Tenure) uint64 {
	if !t.Kept() {
		return 0
	}
	return uint64(t.Newest())
}

func decodeCampaign(q *api.CampaignRequest) (*machine.Campaign, *api.Error) {
	labels, e := labelsOf(q.GetLabels())
	return &machine.Campaign{
		Request: requestOf(q), Name: locks.Name(q.GetName()), Value: q.GetValue(), Priority: int64(q.GetPriority()),
		Preempt: q.GetPreempt(), Tenure: q.GetTenureMs(), Aging: q.GetAgingMs(), Try: q.GetTry(), Wait: q.GetWaitMs(), Labels: labels,
		Delay: q.GetLockDelayMs(), Hold: holdOf(q),
	}, e
}

func encodeCampaign(s *cellServer, c *call, _ *machine.Campaign, p *machine.Reply) *api.Response {
	return s.accepted(c, p)
}

// leadershipOf decodes the common part of a leader's requests. Without session and
// sequence, an operator sent them.
func leadershipOf(q interface {
	GetSession() uint64
	GetSequence() uint64
	GetAcked() uint64
	GetName() string
	GetToken() uint64
}) machine.Leadership {
	return machine.Leadership{Request: requestOf(q), Name: locks.Name(q.GetName()), Token: locks.Token(q.GetToken())}
}

func decodeProclaim(q *api.ProclaimRequest) (*machine.Proclaim, *api.Error) {
	return &machine.Proclaim{Leadership: leadershipOf(q), Value: q.GetValue(), OfLock: q.GetLock()}, nil
}

func encodeProclaim(_ *cellServer, _ *call, _ *machine.Proclaim, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_Proclaim{Proclaim: &api.ProclaimResponse{Revision: p.Revision}}}
}

func decodeResign(q *api.ResignRequest) (*machine.Resign, *api.Error) {
	return &machine.Resign{Leadership: leadershipOf(q), Reason: q.GetReason(), By: q.GetBy(), Ended: machine.Ended(q.GetEnded())}, nil
}

func encodeResign(_ *cellServer, _ *call, _ *machine.Resign, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_Resign{Resign: &api.ResignResponse{Revision: p.Revision}}}
}

func decodeTransfer(q *api.TransferRequest) (*machine.Transfer, *api.Error) {
	return &machine.Transfer{Leadership: leadershipOf(q), To: sessions.ID(q.GetTo()), Reason: q.GetReason(), By: q.GetBy()}, nil
}

func encodeTransfer(_ *cellServer, _ *call, _ *machine.Transfer, p *machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_Transfer{Transfer: &api.TransferResponse{Revision: p.Revision, Token: uint64(p.Token)}}}
}

// candidacyOf encodes the state of a candidacy.
func candidacyOf(d *machine.Claimed, revision uint64) *api.CampaignResponse {
	a := &api.CampaignResponse{
		Session: uint64(d.ID.Session), Sequence: uint64(d.ID.Sequence), State: api.ClaimState_CLAIM_QUEUED,
		Revision: revision, Position: uint32(d.Position), Name: string(d.Names[0]), LockDelayMs: millis(d.Delay),
		AtLeastMs: millis(d.Least), AtMostMs: leftMillis(d.Left),
	}
	if d.Granted {
		a.State, a.Token, a.Term = api.ClaimState_CLAIM_GRANTED, uint64(d.Token), d.Term
		a.Revision, a.SinceUnixMs, a.Predecessor = d.Revision, d.Since, predecessorOf(d.Predecessor)
	}
	return a
}
