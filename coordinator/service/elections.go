package service

import (
	"fmt"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file handles requests that campaign in, resign from and inspect elections.

func decodeCampaign(q *api.CampaignRequest) (*machine.Campaign, *api.Error) {
	labels, e := decodeLabels(q.GetLabels())
	return &machine.Campaign{
		Request: decodeRequestID(q), Name: locks.Name(q.GetName()), Value: q.GetValue(), Priority: int64(q.GetPriority()),
		Preempt: q.GetPreempt(), Tenure: q.GetTenureMs(), Aging: q.GetAgingMs(), Try: q.GetTry(), Wait: q.GetWaitMs(), Labels: labels,
		Delay: q.GetLockDelayMs(), Hold: decodeHoldLimits(q),
	}, e
}

func encodeCampaign(s *Service, c *Call, p machine.Reply) *api.Response {
	return s.respondToClaim(c, &p)
}

// encodeCandidacy encodes the state of a candidacy.
func (l *eventLoop) encodeCandidacy(to Caller, d *machine.ClaimState, revision uint64) *api.CampaignResponse {
	a := &api.CampaignResponse{
		Session: uint64(d.ID.Session), Sequence: uint64(d.ID.Sequence), State: api.ClaimState_CLAIM_QUEUED,
		Revision: revision, Position: uint32(d.Position), Name: string(d.Names[0]), LockDelayMs: millis(d.Delay),
		AtLeastMs: millis(d.Min), AtMostMs: optionalMillis(d.Left),
	}
	if d.Granted {
		a.State, a.Token, a.Term = api.ClaimState_CLAIM_GRANTED, uint64(d.Token), d.Term
		a.Revision, a.SinceUnixMs, a.Predecessor = d.Revision, d.Since, encodePredecessor(d.Predecessor)
		a.ConflictToken = l.conflictToken(to, d)
	}
	return a
}

// decodeLeadership decodes the fields that all requests of an election's leader share. A request without session and sequence
// comes from an operator.
func decodeLeadership(q interface {
	GetSession() uint64
	GetSequence() uint64
	GetAcked() uint64
	GetName() string
	GetToken() uint64
}) machine.Leadership {
	return machine.Leadership{Request: decodeRequestID(q), Name: locks.Name(q.GetName()), Token: locks.Token(q.GetToken())}
}

func decodeProclaim(q *api.ProclaimRequest) (*machine.Proclaim, *api.Error) {
	return &machine.Proclaim{Leadership: decodeLeadership(q), Value: q.GetValue(), OfLock: q.GetLock()}, nil
}

func encodeProclaim(_ *Service, _ *Call, p machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_Proclaim{Proclaim: &api.ProclaimResponse{Revision: p.Revision}}}
}

func decodeResign(q *api.ResignRequest) (*machine.Resign, *api.Error) {
	return &machine.Resign{
		Leadership: decodeLeadership(q),
		Reason:     q.GetReason(),
		By:         q.GetBy(),
		Ended:      machine.Ended(q.GetEnded()),
		Unhealthy:  q.GetUnhealthy(),
		Force:      q.GetForce() && q.GetSession() == 0,
	}, nil
}

func encodeResign(s *Service, c *Call, p machine.Reply) *api.Response {
	return &api.Response{
		Result: &api.Response_Resign{Resign: &api.ResignResponse{
			Revision: p.Revision, SessionHasKeys: s.sessionHasKeys(c), Stopping: s.stoppingHolderOf(c),
		}},
	}
}

func decodeTransfer(q *api.TransferRequest) (*machine.Transfer, *api.Error) {
	return &machine.Transfer{Leadership: decodeLeadership(q), To: sessions.ID(q.GetTo()), Reason: q.GetReason(), By: q.GetBy()}, nil
}

func encodeTransfer(s *Service, c *Call, p machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_Transfer{Transfer: &api.TransferResponse{
		Revision: p.Revision, Token: uint64(p.Token), Stopping: s.stoppingHolderOf(c),
	}}}
}

// explainDisconnectedSuccessor completes the error of a transfer if the chosen candidate is set aside.
func explainDisconnectedSuccessor(e *api.Error, m *machine.Machine, t *machine.Transfer) {
	for c := range m.Elections().WaitingClaims(t.To) {
		if c.IsAside() && c.FirstName() == t.Name {
			e.Message = fmt.Sprintf("election %q: the candidate of session %d is disconnected: choose a connected candidate", t.Name, t.To)
			return
		}
	}
}

// showElection responds with an election, its leader, and as many waiting candidates as fit into one response.
func (in *queryHandler) showElection(c *Call, q *api.ShowElectionRequest) {
	n := locks.Name(q.GetName())
	if e := checkName("name", q.GetName()); e != nil {
		in.reject(c, e)
		return
	}
	in.reads.runAfterCatchUp(c, func() {
		v, ok := in.machine().Election(n, MaxShown)
		if !ok {
			in.reject(c, electionNotFound(n))
			return
		}
		see := in.authorizer.identityFilterFor(c)
		info := in.currentElectionInfo(&v, see)
		size := info.SizeVT()
		for _, s := range v.Candidates {
			candidate := in.encodeCandidate(s, see)
			size += candidate.SizeVT() + 8
			if size > maxPageBytes {
				break
			}
			info.Candidates = append(info.Candidates, candidate)
		}
		in.reply(c, &api.Response{Result: &api.Response_ShowElection{ShowElection: &api.ShowElectionResponse{
			Election: info, Revision: in.machine().Store().Revision(),
		}}})
	})
}

func electionNotFound(n locks.Name) *api.Error {
	return apierror.New(api.Code_NOT_FOUND, "election %q: it never had a leader, or its history was compacted", string(n))
}

// currentElectionInfo is like electionInfo, and adds what the election's record does not have.
func (in *queryHandler) currentElectionInfo(v *machine.ElectionView, see identityFilter) *api.ElectionInfo {
	info := in.electionInfo(v, see)
	if info.Leader != nil {
		info.Leader.DisconnectedMs = disconnectedMillis(in.machine(), sessions.ID(info.Leader.Session))
	}
	return info
}

// electionInfo encodes an election without its candidates.
func (in *queryHandler) electionInfo(v *machine.ElectionView, see identityFilter) *api.ElectionInfo {
	r := &v.Record
	info := &api.ElectionInfo{
		Name: string(v.Name), Term: r.Term, Token: uint64(r.Token), Revision: v.Mod, CreateRevision: v.Create,
		CandidateCount: uint32(v.Waiting + v.Aside), DisconnectedCount: uint32(v.Aside), Last: encodePredecessor(r.Last),
		DelayedMs: millis(max(r.Delayed, r.Stopping) - in.machine().Now()), Stopping: encodeStopping(in.machine(), v.Lost, v.Name, see),
	}
	if r.Ended {
		info.Ended = []*api.Predecessor{info.Last}
	}
	if x := r.Leader; x != nil {
		info.Leader = &api.Leader{
			Session: uint64(x.Claim.Session), Sequence: uint64(x.Claim.Sequence), Token: uint64(r.Token), Value: []byte(x.Value),
			SinceUnixMs: x.Since, SinceRevision: x.Revision, Labels: x.Labels.Map(),
			Priority: int32(x.Priority), TenureMs: millis(x.Tenure), AtMostMs: in.holdRemainingMillis(x.Hold),
			Identity: see(in.sessionOwner(x.Identity, x.Claim)),
		}
		info.AgingMs = millis(x.Aging)
	}
	if v.Preempt != 0 {
		info.PreemptMs = in.millisUntil(v.Preempt)
	}
	return info
}

func (in *queryHandler) encodeCandidate(s machine.WaitingCandidate, see identityFilter) *api.Candidate {
	a := &api.Candidate{
		Session: uint64(s.ID.Session), Sequence: uint64(s.ID.Sequence), Value: []byte(s.Value), Position: uint32(s.Position),
		Priority: int32(s.Priority), Effective: int32(s.Effective), Preempt: s.Preempt, SinceUnixMs: s.Queued, Labels: s.Labels.Map(),
		Identity: see(in.sessionOwner("", s.ID)), DisconnectedMs: disconnectedMillis(in.machine(), s.ID.Session),
	}
	if s.Preemptor != nil {
		a.Preemptor, a.TenureMs = uint64(s.Preemptor.ID.Session), millis(s.Tenure)
	}
	if s.Deadline != 0 {
		a.DeadlineMs = in.millisUntil(s.Deadline)
	}
	if session, now := in.machine().Sessions().Get(s.ID.Session), in.machine().Now(); session != nil && session.IsOverdue(now) {
		a.OverdueMs = millis(now - session.RenewedAt())
	}
	return a
}

// encodeElectionValue encodes the value of an election's record, which may be from a past revision.
func (in *queryHandler) encodeElectionValue(rec store.Record, see identityFilter) []byte {
	if v, ok := machine.ReadElection(rec); ok {
		if b, err := in.electionInfo(&v, see).MarshalVT(); err == nil {
			return b
		}
	}
	in.logCorruptElection(rec)
	return nil
}

// listElections responds with one page of the elections that have a leader or a retained record, except removed elections.
func (in *queryHandler) listElections(c *Call, q *api.ListElectionsRequest) {
	w := &spaceListing[*api.ElectionInfo]{
		call: c, space: store.Elections,
		encodeRecord: func(rec store.Record) (*api.ElectionInfo, bool) {
			v, ok := in.machine().ElectionOf(rec, 0)
			if !ok {
				in.logCorruptElection(rec)
				return nil, false
			}
			return in.currentElectionInfo(&v, in.authorizer.identityFilterFor(c)), !v.Record.Removed()
		},
		buildResponse: func(list []*api.ElectionInfo, more bool, revision uint64) *api.Response {
			return &api.Response{
				Result: &api.Response_ListElections{
					ListElections: &api.ListElectionsResponse{Elections: list, More: more, Revision: revision},
				},
			}
		},
	}
	w.start(in, q)
}

func (in *queryHandler) logCorruptElection(rec store.Record) {
	in.cfg.Log.Error("cannot encode an election record", "election", rec.Key, "revision", rec.Mod)
}
