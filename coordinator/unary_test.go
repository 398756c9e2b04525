package coordinator

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"storj.io/drpc/drpcerr"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestLockKeyAndSessionRequestsWorkAsUnaryCalls(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		unary := api.NewDRPCConchClient(node.dialDRPC())
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		opened, err := unary.OpenSession(ctx, &api.OpenSessionRequest{Nonce: newNonce(), TtlMs: 60_000})
		if err != nil {
			t.Fatal(err)
		}
		holder := a.openSession(time.Minute)
		grant := a.mustAcquire(holder, 1, "x")
		// The unary call blocks until the claim is decided.
		decided := make(chan *api.AcquireResponse, 1)
		go func() {
			r, err := unary.Acquire(ctx, acquireRequest(opened.GetSession(), 1, "x"))
			if err != nil {
				t.Error(err)
			}
			decided <- r
		}()
		eventually(t, "a waiter", func() bool {
			return a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().GetWaiters() == 1
		})
		a.callRelease(holder, 2, "x", grant.GetToken())
		if r := <-decided; r.GetState() != api.ClaimState_CLAIM_GRANTED {
			t.Errorf("the blocked Acquire got %v after the release, want CLAIM_GRANTED", r)
		}
		// Call each remaining method once.
		check := func(what string, err error) {
			t.Helper()
			if err != nil {
				t.Errorf("the unary call %q failed: %v", what, err)
			}
		}
		s := opened.GetSession()
		_, err = unary.CheckToken(ctx, &api.CheckTokenRequest{Name: "x", Token: grant.GetToken() + 1})
		check("check token", err)
		_, err = unary.CancelClaim(ctx, &api.CancelClaimRequest{Session: s, Sequence: 2, ClaimSequence: 1})
		check("cancel", err)
		got, err := unary.Acquire(ctx, acquireRequest(s, 3, "y"))
		check("acquire", err)
		_, err = unary.Release(ctx, &api.ReleaseRequest{Session: s, Sequence: 4, Name: "y", Token: got.GetToken()})
		check("release", err)
		got, err = unary.Acquire(ctx, acquireRequest(s, 5, "z"))
		check("acquire", err)
		_, err = unary.BreakLock(ctx, &api.BreakLockRequest{Name: "z", Token: got.GetToken(), Reason: "test"})
		check("break", err)
		_, err = unary.Txn(ctx, putRequest("k", "v").GetTxn())
		check("txn", err)
		kvs, err := unary.Range(ctx, &api.RangeRequest{Key: []byte("k")})
		check("range", err)
		if len(kvs.GetKvs()) != 1 {
			t.Errorf("Range got %v, want 1 key", kvs)
		}
		_, err = unary.Compact(ctx, &api.CompactRequest{Revision: kvs.GetRevision()})
		check("compact", err)
		list, err := unary.ListSessions(ctx, &api.ListSessionsRequest{Limit: 1})
		check("list sessions", err)
		if len(list.GetSessions()) != 1 || !list.GetMore() {
			t.Errorf("ListSessions with a limit of 1 got %v, want 1 session and a further page", list)
		}
		_, err = unary.ShowSession(ctx, &api.ShowSessionRequest{Session: s})
		check("show session", err)
		_, err = unary.ListLocks(ctx, &api.ListLocksRequest{})
		check("list locks", err)
		_, err = unary.LockHistory(ctx, &api.LockHistoryRequest{Name: "z"})
		check("history", err)
		_, err = unary.Hash(ctx, &api.HashRequest{})
		check("hash", err)
		_, err = unary.EndSession(ctx, &api.EndSessionRequest{Session: holder, Reason: "test"})
		check("end session", err)
		ended := a.awaitEvent("the session's end", func(r *api.Response) bool { return r.GetSessionEnded() != nil }).GetSessionEnded()
		if ended.GetReason() != api.EndReason_END_ENDED || !strings.Contains(ended.GetMessage(), "test") {
			t.Errorf("the session's end event is {%v}, want END_ENDED with the reason \"test\"", ended)
		}
		_, err = unary.CloseSession(ctx, &api.CloseSessionRequest{Session: s})
		check("close session", err)
		if _, err := unary.CloseSession(ctx, &api.CloseSessionRequest{Session: s}); !strings.Contains(fmt.Sprint(err), "no such session") {
			t.Errorf("closing a session twice got the error %v, want \"no such session\"", err)
		}
	})
}

// TestElectionRequestsWorkAsUnaryCalls tests the unary election methods, including the blocking Campaign.
func TestElectionRequestsWorkAsUnaryCalls(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		leader, waiter := a.openSession(time.Minute), a.openSession(time.Minute)
		rpc := api.NewDRPCConchClient(node.dialDRPC())
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		leads, err := rpc.Campaign(ctx, campaignRequest(leader, 1, "e", "one"))
		if err != nil || leads.GetTerm() != 1 {
			t.Fatalf("Campaign returned {%v} and the error %v, want term 1 and no error", leads, err)
		}
		type outcome struct {
			r   *api.CampaignResponse
			err error
		}
		waited := make(chan outcome, 1)
		waiting := api.NewDRPCConchClient(node.dialDRPC())
		go func() {
			r, err := waiting.Campaign(ctx, campaignRequest(waiter, 1, "e", "two"))
			waited <- outcome{r, err}
		}()
		eventually(t, "a waiting candidate", func() bool { return a.electionInfo("e").GetCandidateCount() == 1 })
		if _, err := rpc.Proclaim(ctx, proclaimRequest(leader, 2, "e", leads.GetToken(), "still one").GetProclaim()); err != nil {
			t.Error(err)
		}
		r, err := rpc.ShowElection(ctx, &api.ShowElectionRequest{Name: "e"})
		if err != nil || string(r.GetElection().GetLeader().GetValue()) != "still one" {
			t.Errorf("ShowElection returned {%v} and the error %v, want the value \"still one\" and no error", r, err)
		}
		if _, err := rpc.Resign(ctx, resignRequest(leader, 3, "e", leads.GetToken()).GetResign()); err != nil {
			t.Error(err)
		}
		got := <-waited
		if got.err != nil {
			t.Fatalf("the blocked Campaign failed: %v", got.err)
		}
		if got.r.GetTerm() != 2 || string(got.r.GetPredecessor().GetValue()) != "still one" {
			t.Fatalf("the blocked Campaign got %v, want term 2 and the predecessor's value \"still one\"", got.r)
		}
		if r, err := rpc.ListElections(ctx, &api.ListElectionsRequest{}); err != nil || len(r.GetElections()) != 1 {
			t.Errorf("ListElections returned {%v} and the error %v, want 1 election and no error", r, err)
		}
		if r, err := rpc.ElectionHistory(ctx, &api.ElectionHistoryRequest{Name: "e"}); err != nil || len(r.GetTenures()) != 2 {
			t.Errorf("ElectionHistory returned {%v} and the error %v, want 2 entries and no error", r, err)
		}
		short := campaignRequest(leader, 4, "e", "")
		short.WaitMs = 20
		if r, err := rpc.Campaign(ctx, short); err == nil || drpcerr.Code(err) != uint64(api.Code_WAIT_TIMED_OUT) {
			t.Errorf("Campaign with a wait of 20 ms returned {%v} and the error %v, want the error WAIT_TIMED_OUT", r, err)
		}
		a.mustQueue(leader, 5, "e", "heir")
		if r, err := rpc.Transfer(ctx, transferTo(waiter, 2, "e", got.r.GetToken(), leader).GetTransfer()); err != nil ||
			r.GetToken() <= got.r.GetToken() {
			t.Errorf("Transfer returned {%v} and the error %v, want a token above %d and no error", r, err, got.r.GetToken())
		}
	})
}
