package sim

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Clients and checkers work with commands and replies. This file converts between those and the protocol's messages.

// requestOf returns the request for a command, and the name of its kind.
func requestOf(op machine.Op) (kind string, request any) {
	n := invariants.RequestOf(op)
	session, sequence, acked := uint64(n.Session), uint64(n.Sequence), uint64(n.Acked)
	switch o := op.(type) {
	case *machine.OpenSession:
		q := &api.OpenSessionRequest{Nonce: o.Nonce[:], TtlMs: o.TTL, CreatedUnixMs: int64(o.CreatedMillis)}
		if o.FirstClaim != nil {
			_, claim := requestOf(o.FirstClaim)
			q.Acquire, _ = claim.(*api.AcquireRequest)
			q.Campaign, _ = claim.(*api.CampaignRequest)
		}
		return "open_session", q
	case *machine.EndSession:
		if o.Why == locks.Ended {
			return "end_session", &api.EndSessionRequest{Session: uint64(o.Session), Reason: o.Reason, By: o.By, Force: o.Force}
		}
		if o.DeadNonce != (sessions.Nonce{}) {
			return "report_death", &api.ReportDeathRequest{Session: uint64(o.Session), Nonce: o.DeadNonce[:]}
		}
		return "close_session", &api.CloseSessionRequest{Session: uint64(o.Session)}
	case *machine.Acquire:
		q := &api.AcquireRequest{
			Session:     session,
			Sequence:    sequence,
			Acked:       acked,
			Try:         o.Try,
			WaitMs:      o.Wait,
			LockDelayMs: o.Delay,
			Any:         o.Any,
			Keep:        o.Cache,
		}
		for _, it := range o.Items {
			q.Items = append(q.Items, &api.ClaimItem{
				Name: string(it.Name), Mode: api.Mode(it.Mode), Permits: it.Permits, Capacity: it.Capacity,
			})
		}
		q.Items[0], q.Items[o.Primary] = q.Items[o.Primary], q.Items[0]
		for _, t := range o.Under {
			q.Under = append(q.Under, uint64(t))
		}
		return "acquire", q
	case *machine.Release:
		return "release", &api.ReleaseRequest{
			Session:  session,
			Sequence: sequence,
			Acked:    acked,
			Name:     string(o.Name),
			Token:    uint64(o.Token),
			Ended:    bool(o.Ended),
		}
	case *machine.Cancel:
		return "cancel_claim", &api.CancelClaimRequest{Session: session, Sequence: sequence, Acked: acked, ClaimSequence: uint64(o.Claim)}
	case *machine.Break:
		q := &api.BreakLockRequest{Name: string(o.Name), Token: uint64(o.Token), Reason: o.Reason, By: o.By}
		if o.Force {
			q.Token, q.ForceToken = 0, q.Token
		}
		return "break_lock", q
	case *machine.Resize:
		return "resize_semaphore", &api.ResizeSemaphoreRequest{Name: string(o.Name), Capacity: o.Capacity, By: o.By}
	case *machine.Campaign:
		return "campaign", &api.CampaignRequest{
			Session: session, Sequence: sequence, Acked: acked, Name: string(o.Name), Value: o.Value, Priority: int32(o.Priority),
			Preempt: o.Preempt, TenureMs: o.Tenure, AgingMs: o.Aging, Try: o.Try, WaitMs: o.Wait, LockDelayMs: o.Delay,
		}
	case *machine.Proclaim:
		return "proclaim", &api.ProclaimRequest{
			Session:  session,
			Sequence: sequence,
			Acked:    acked,
			Name:     string(o.Name),
			Token:    uint64(o.Token),
			Value:    o.Value,
		}
	case *machine.Resign:
		return "resign", &api.ResignRequest{
			Session:   session,
			Sequence:  sequence,
			Acked:     acked,
			Name:      string(o.Name),
			Token:     uint64(o.Token),
			Reason:    o.Reason,
			By:        o.By,
			Ended:     bool(o.Ended),
			Unhealthy: o.Unhealthy,
			Force:     o.Force,
		}
	case *machine.Transfer:
		return "transfer", &api.TransferRequest{
			Session:  session,
			Sequence: sequence,
			Acked:    acked,
			Name:     string(o.Name),
			Token:    uint64(o.Token),
			To:       uint64(o.To),
			Reason:   o.Reason,
			By:       o.By,
		}
	case *machine.Txn:
		q := &api.TxnRequest{
			Session:  session,
			Sequence: sequence,
			Acked:    acked,
			Success:  opsOf(o.Txn.Success),
			Failure:  opsOf(o.Txn.Failure),
		}
		for _, x := range o.Txn.Compares {
			q.Compares = append(q.Compares, &api.Compare{
				Target: api.Compare_Target(x.Target),
				Result: api.Compare_Result(x.Relation),
				Key:    []byte(x.Key),
				Number: x.Number,
			})
		}
		return "txn", q
	}
	panic(fmt.Sprintf("no request for a %T", op))
}

func opsOf(ops []store.Op) (list []*api.Op) {
	for _, o := range ops {
		x := &api.Op{}
		switch {
		case o.Put != nil:
			x.Op = &api.Op_Put{Put: &api.PutOp{Key: []byte(o.Put.Key), Value: o.Put.Value, Session: o.Put.Session, Prev: o.Put.Prev}}
		case o.Delete != nil:
			x.Op = &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte(o.Delete.Key), Prev: o.Delete.Prev}}
		default:
			x.Op = &api.Op_Range{Range: &api.RangeRequest{Key: []byte(o.Range.Key), RangeEnd: []byte(o.Range.End)}}
		}
		list = append(list, x)
	}
	return list
}

// replyOf decodes the response to a command. An error means that the client must retry. A rejection has no revision on the wire, so
// it gets the revision of the responding node.
func replyOf(c *call) (p machine.Reply, err error) {
	switch e := c.answer.Error; e.GetCode() {
	case api.Code_OK:
	case api.Code_UNKNOWN_OUTCOME:
		return p, cell.ErrUnknown
	case api.Code_NO_LEADER, api.Code_OVERLOADED, api.Code_UNAVAILABLE, api.Code_UNAUTHENTICATED:
		return p, errors.New(e.Message)
	default:
		return machine.Reply{Code: machine.Code(e.Code), Message: e.Message, Revision: c.revision}, nil
	}
	var result interface{ GetRevision() uint64 }
	switch x := c.answer.Result.(type) {
	case *api.Response_OpenSession:
		result, p.Session, p.FirstClaim = x.OpenSession, sessions.ID(x.OpenSession.Session), firstClaimReply(x.OpenSession, c.revision)
	case *api.Response_Acquire:
		result, p.Claim = x.Acquire, claimOf(x.Acquire)
	case *api.Response_Campaign:
		result, p.Claim = x.Campaign, candidacyOf(x.Campaign)
	case *api.Response_Txn:
		result, p.Txn = x.Txn, &store.TxnResult{Succeeded: x.Txn.Succeeded}
	case *api.Response_CloseSession:
		result = x.CloseSession
	case *api.Response_ReportDeath:
		result = x.ReportDeath
	case *api.Response_EndSession:
		result = x.EndSession
	case *api.Response_Release:
		result = x.Release
	case *api.Response_CancelClaim:
		result = x.CancelClaim
	case *api.Response_BreakLock:
		result = x.BreakLock
	case *api.Response_ResizeSemaphore:
		result = x.ResizeSemaphore
	case *api.Response_Proclaim:
		result = x.Proclaim
	case *api.Response_Resign:
		result = x.Resign
	case *api.Response_Transfer:
		result = x.Transfer
	}
	p.Revision = result.GetRevision()
	return p, nil
}

// firstClaimReply reads the result of a session's first claim, and returns nil if the node has skipped the claim. A rejection gets
// the given revision.
func firstClaimReply(r *api.OpenSessionResponse, revision uint64) *machine.Reply {
	switch {
	case r.Acquire != nil:
		return &machine.Reply{Claim: claimOf(r.Acquire), Revision: r.Acquire.Revision}
	case r.Campaign != nil:
		return &machine.Reply{Claim: candidacyOf(r.Campaign), Revision: r.Campaign.Revision}
	case r.ClaimError != nil:
		return &machine.Reply{Code: machine.Code(r.ClaimError.Code), Message: r.ClaimError.Message, Revision: revision}
	}
	return nil
}

func claimID(session, sequence uint64) locks.ClaimID {
	return locks.ClaimID{Session: sessions.ID(session), Sequence: sessions.Sequence(sequence)}
}

func claimOf(r *api.AcquireResponse) *machine.ClaimState {
	d := &machine.ClaimState{
		ID: claimID(r.Session, r.Sequence), Granted: r.State == api.ClaimState_CLAIM_GRANTED, Cached: r.Tokens > 1,
		Token: locks.Token(r.Token), Revision: r.Revision,
	}
	for _, n := range r.Names {
		d.Names = append(d.Names, locks.Name(n))
	}
	return d
}

func candidacyOf(r *api.CampaignResponse) *machine.ClaimState {
	p := r.Predecessor
	return &machine.ClaimState{
		ID:          claimID(r.Session, r.Sequence),
		Granted:     r.State == api.ClaimState_CLAIM_GRANTED,
		Election:    true,
		Names:       []locks.Name{locks.Name(r.Name)},
		Term:        r.Term,
		Token:       locks.Token(r.Token),
		Revision:    r.Revision,
		Predecessor: locks.Tenure{Token: locks.Token(p.GetToken()), Value: string(p.GetValue()), Ended: locks.EndReason(p.GetEnded())},
	}
}

// recordsOf reads the keys in the answer to a range.
func recordsOf(r *api.RangeResponse) (list []store.Record) {
	for _, kv := range r.Kvs {
		list = append(list, store.Record{
			Key:     string(kv.Key),
			Value:   string(kv.Value),
			Create:  kv.CreateRevision,
			Mod:     kv.ModRevision,
			Version: kv.Version,
			Session: kv.Session,
		})
	}
	return list
}

// recordOf reads the answer to a range of one key; the zero record if it does not exist.
func recordOf(r *api.RangeResponse) (rec store.Record) {
	if list := recordsOf(r); len(list) > 0 {
		rec = list[0]
	}
	return rec
}
