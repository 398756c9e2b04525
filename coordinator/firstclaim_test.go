package coordinator

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/rights"
)

// openWithLock returns a request that opens a session with a claim for the lock "x".
func openWithLock() *api.Request {
	return &api.Request{Id: 2, Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{
		Nonce: newNonce(), TtlMs: 60_000, CreatedUnixMs: time.Now().UnixMilli(), Acquire: acquireRequest(0, 0, "x"),
	}}}
}

// sendWithHello sends a request in the first message of a stream, and returns the request's response.
func (b *cellHarness) sendWithHello(st *stream, q *api.Request) *api.Response {
	b.tb.Helper()
	frame, err := (&api.ClientFrames{Requests: []*api.Request{{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{}}}, q}}).MarshalVT()
	if err != nil {
		b.tb.Fatal(err)
	}
	if err := st.readLoop(context.Background(), &frameList{frame}); err != io.EOF {
		b.tb.Fatal(err)
	}
	responses := responsesOf(st)
	return responses[len(responses)-1]
}

func TestFirstClaimNeedsItsPermission(t *testing.T) {
	b := newAuthHarness(t, rights.On, "client")
	m := b.server.cell.Machine()
	r := b.sendRequest(b.loginAs("me"), openWithLock()).GetOpenSession()
	if r.GetAcquire().GetToken() == 0 || m.Sessions().Get(1).Owner() != "me" {
		t.Fatalf("with the permission: got %v", r)
	}

	keys := &rights.Role{Name: "keys", Rules: []rights.Rule{{Kind: rights.Keys, Verbs: rights.Write, Names: rights.Everything}}}
	changes := append([]rights.Change{{Item: keys}}, withIdentity("writer", "keys")...)
	b.mustApplyOp(&machine.ChangeRights{By: "root", Changes: changes})
	st := b.loginAs("writer")
	r = b.sendRequest(st, openWithLock()).GetOpenSession()
	if r.GetSession() == 0 || r.GetAcquire() != nil || r.GetClaimError() != nil || m.Locks().Waiting() != 0 {
		t.Errorf("without the permission: got %v, want a session without the claim", r)
	}
	if e := b.sendRequest(st, acquireOf(r.GetSession(), 1, "x")).GetError(); e.GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("the claim by itself: got %v", e)
	}
}

func TestFirstClaimIsSkipped(t *testing.T) {
	for name, c := range map[string]struct {
		level  machine.Level
		change func(*api.AcquireRequest)
	}{
		"below level 5":     {4, func(*api.AcquireRequest) {}},
		"without locks":     {5, func(q *api.AcquireRequest) { q.Items = nil }},
		"with a long delay": {5, func(q *api.AcquireRequest) { q.LockDelayMs = 1 << 40 }},
	} {
		t.Run(name, func(t *testing.T) {
			b, q := newCellHarness(t), openWithLock()
			b.applyEntry((&machine.Header{Level: c.level}).Append(nil))
			c.change(q.GetOpenSession().Acquire)
			r := b.sendRequest(b.loginAs(""), q)
			o := r.GetOpenSession()
			if o.GetSession() == 0 || o.GetAcquire() != nil || o.GetClaimError() != nil || b.server.cell.Machine().Locks().Locked() != 0 {
				t.Errorf("got %v, want a session without the claim", r)
			}
		})
	}
}

// A client races two connections to one node, and has sent its request with the hello of the connection that lost. The session's
// events must reach the winner, although the loser is the newer stream.
func TestLosingConnectionGetsNoEvents(t *testing.T) {
	for _, loserFirst := range []bool{true, false} {
		b := newCellHarness(t)
		b.applyEntry((&machine.Header{Level: machine.Newest}).Append(nil))
		holder := b.loginAs("")
		held := b.sendRequest(holder, openWithLock()).GetOpenSession()
		winner, loser, q := b.loginAs(""), b.newStream(), openWithLock()
		if loserFirst {
			b.sendWithHello(loser, q)
		}
		queued := b.sendRequest(winner, q).GetOpenSession()
		if !loserFirst && b.sendWithHello(loser, q).GetOpenSession().GetSession() != queued.GetSession() {
			t.Error("the copy has opened another session")
		}
		b.sendRequest(holder, &api.Request{
			Id: 3,
			Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: held.GetSession()}},
		})
		if events := responsesOf(winner); events[len(events)-1].GetClaim().GetGranted() == nil {
			t.Errorf("loser first %v: the winner got %v, want the grant", loserFirst, events)
		}
	}
}

func TestFirstClaimOverHTTP(t *testing.T) {
	node := newMemNode(t, nil)
	stream := node.connectClient()
	eventually(t, "the newest level", func() bool {
		return stream.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).
			GetStatus().GetLevel() == uint32(machine.Newest)
	})
	request := func(options string) string {
		return fmt.Sprintf(`{"nonce":%q,"ttlMs":60000,"createdUnixMs":%d,"acquire":{"items":[{"name":"x"}]%s}}`,
			base64.StdEncoding.EncodeToString(newNonce()), time.Now().UnixMilli(), options)
	}
	field := func(response map[string]any, message, name string) any {
		inner, _ := response[message].(map[string]any)
		return inner[name]
	}
	first := request(`,"keep":true`)
	_, held := node.httpPost("OpenSession", first)
	if field(held, "acquire", "state") != "CLAIM_GRANTED" || field(held, "acquire", "tokens") != nil {
		t.Fatalf("a free lock: got %v, want a grant that is not cached", held)
	}
	_, r := node.httpPost("OpenSession", request(`,"try":true`))
	if r["session"] == nil || field(r, "claimError", "holder") != held["session"] {
		t.Errorf("a try-lock: got %v, want a session and the holder", r)
	}
	_, queued := node.httpPost("OpenSession", request(""))
	if field(queued, "acquire", "state") != "CLAIM_QUEUED" {
		t.Fatalf("a held lock: got %v", queued)
	}
	node.httpPost("CloseSession", fmt.Sprintf(`{"session":%q}`, held["session"]))
	if _, r := node.httpPost(
		"Acquire", fmt.Sprintf(`{"session":%q,"sequence":1,"items":[{"name":"x"}]}`, queued["session"]),
	); r["state"] != "CLAIM_GRANTED" {
		t.Errorf("the queued claim: got %v", r)
	}
	if _, r := node.httpPost("OpenSession", first); r["code"] != "SESSION_NOT_FOUND" {
		t.Errorf("a copy after the session's end: got %v", r)
	}
}
