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
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/testkit/testnet"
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
		b.tb.Fatalf("the stream's read loop returned %v, want io.EOF", err)
	}
	responses := responsesOf(st)
	return responses[len(responses)-1]
}

// checkOpenedWithoutClaim checks that a session was opened, and that its first claim was neither made nor rejected.
func checkOpenedWithoutClaim(t *testing.T, r *api.OpenSessionResponse) {
	t.Helper()
	if r.GetSession() == 0 {
		t.Errorf("OpenSession got {%v}, want a session", r)
	}
	if r.GetAcquire() != nil || r.GetClaimError() != nil {
		t.Errorf("OpenSession got {%v}, want neither the result nor the error of a lock request", r)
	}
}

func TestAcquireInOpenSessionNeedsLockPermission(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	m := b.server.cell.Machine()
	r := b.sendRequest(b.loginAs("me"), openWithLock()).GetOpenSession()
	if r.GetAcquire().GetToken() == 0 {
		t.Fatalf("OpenSession with the permission to lock got {%v}, want a grant with a fencing token", r)
	}
	if owner := m.Sessions().Get(1).Owner(); owner != "me" {
		t.Fatalf("the new session belongs to %q, want \"me\"", owner)
	}

	keys := &rbac.Role{Name: "keys", Rules: []rbac.Rule{{Kind: rbac.Keys, Verbs: rbac.Write, Names: rbac.Everything}}}
	changes := append([]rbac.Change{{Item: keys}}, withIdentity("writer", "keys")...)
	b.mustApplyOp(&machine.ChangeRights{By: "root", Changes: changes})
	st := b.loginAs("writer")
	r = b.sendRequest(st, openWithLock()).GetOpenSession()
	checkOpenedWithoutClaim(t, r)
	if n := m.Locks().WaitingCount(); n != 0 {
		t.Errorf("%d lock requests wait after OpenSession without the permission to lock, want 0", n)
	}
	if e := b.sendRequest(st, acquireOf(r.GetSession(), 1, "x")).GetError(); e.GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("a separate acquire without the permission got %v, want PERMISSION_DENIED", e)
	}
}

func TestOpenSessionSucceedsButIgnoresInvalidLockRequest(t *testing.T) {
	for name, change := range map[string]func(*api.AcquireRequest){
		"without locks":     func(q *api.AcquireRequest) { q.Items = nil },
		"with a long delay": func(q *api.AcquireRequest) { q.LockDelayMs = 1 << 40 },
	} {
		t.Run(name, func(t *testing.T) {
			b, q := newCellHarness(t), openWithLock()
			change(q.GetOpenSession().Acquire)
			r := b.sendRequest(b.loginAs(""), q)
			if r.GetOpenSession() == nil {
				t.Fatalf("OpenSession got %v, want a session", r)
			}
			checkOpenedWithoutClaim(t, r.GetOpenSession())
			if n := b.server.cell.Machine().Locks().LockedCount(); n != 0 {
				t.Errorf("%d locks are held after OpenSession with an invalid acquire, want 0", n)
			}
		})
	}
}

// A client races two connections to one node, and has sent its request with the hello of the connection that lost. The session's
// events must reach the winner, although the loser is the newer stream.
func TestGrantReachesOriginalStreamDespiteDuplicateOpenSession(t *testing.T) {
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
			t.Errorf("the duplicate OpenSession on the second stream got another session or none, want the original session %d",
				queued.GetSession())
		}
		b.sendRequest(holder, &api.Request{
			Id: 3,
			Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: held.GetSession()}},
		})
		if events := responsesOf(winner); events[len(events)-1].GetClaim().GetGranted() == nil {
			t.Errorf("the stream that sent the original OpenSession got %v, want the grant as the last event (duplicate sent first: %t)",
				events, loserFirst)
		}
	}
}

func TestOpenSessionAcquiresLockOverHTTP(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		stream := node.connectClient()
		eventually(t, "the newest feature level", func() bool {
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
			t.Fatalf("OpenSession with a request for a free lock got %v, want acquire.state = CLAIM_GRANTED and no acquire.tokens", held)
		}
		_, r := node.httpPost("OpenSession", request(`,"try":true`))
		if r["session"] == nil || field(r, "claimError", "holder") != held["session"] {
			t.Errorf("OpenSession with a try-lock of a held lock got %v, want a session and claimError.holder = %v", r, held["session"])
		}
		_, queued := node.httpPost("OpenSession", request(""))
		if field(queued, "acquire", "state") != "CLAIM_QUEUED" {
			t.Fatalf("OpenSession with a request for a held lock got %v, want CLAIM_QUEUED", queued)
		}
		node.httpPost("CloseSession", fmt.Sprintf(`{"session":%q}`, held["session"]))
		if _, r := node.httpPost(
			"Acquire", fmt.Sprintf(`{"session":%q,"sequence":1,"items":[{"name":"x"}]}`, queued["session"]),
		); r["state"] != "CLAIM_GRANTED" {
			t.Errorf("after the holder's session was closed, the queued lock request got %v, want CLAIM_GRANTED", r)
		}
		if _, r := node.httpPost("OpenSession", first); r["code"] != "SESSION_NOT_FOUND" {
			t.Errorf("a duplicate OpenSession after the session's end got %v, want SESSION_NOT_FOUND", r)
		}
	})
}
