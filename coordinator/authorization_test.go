package coordinator

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/accesstoken"
	"github.com/conch-lock/conch/sessions"
)

// tokenOf returns the access token of an identity in the tests.
func tokenOf(identity string) accesstoken.Token {
	var random [accesstoken.Random]byte
	copy(random[:], identity)
	return accesstoken.New(random)
}

// withIdentity returns the changes that create an identity with a role. An empty role grants nothing.
func withIdentity(name, role string) []rbac.Change {
	token := tokenOf(name)
	list := []rbac.Change{{Item: &rbac.Credential{ID: token.ID(), Identity: name, Hash: token.Hash()}}}
	if role != "" {
		list = append(list, rbac.Change{Item: &rbac.Grant{To: name, Role: role}})
	}
	return list
}

// applyOp applies a command directly, and returns the reply.
func (b *cellHarness) applyOp(op machine.Op) machine.Reply {
	b.tb.Helper()
	var reply machine.Reply
	answered := false
	_ = b.Do(func() {
		b.server.cell.SubmitCommand(b.server.loop.Now(),
			machine.Command{AuthRevision: b.server.cell.Machine().PermissionTable().AuthRevision(), Op: op},
			func(p machine.Reply, err error) {
				if err != nil {
					b.tb.Error(err)
				}
				reply, answered = p, true
			})
		b.server.cell.Flush()
	})
	if !answered {
		b.tb.Fatalf("the command %T got no reply after the cell was flushed, want one", op)
	}
	return reply
}

func (b *cellHarness) mustApplyOp(op machine.Op) machine.Reply {
	b.tb.Helper()
	p := b.applyOp(op)
	if p.Code != machine.OK {
		b.tb.Fatalf("%T failed with code %d (%s), want OK", op, p.Code, p.Message)
	}
	return p
}

// newAuthHarness returns a harness in the given access control mode, with an administrator and an identity "me" that has
// the given role.
func newAuthHarness(tb testing.TB, mode rbac.Mode, role string) *cellHarness {
	b := newCellHarness(tb)
	b.applyEntry((&machine.Header{Level: machine.Newest}).Append(nil))
	changes := slices.Concat(withIdentity("root", "admin"), withIdentity("me", role), withIdentity("other", "client"))
	b.mustApplyOp(&machine.ChangeRights{
		By:      rbac.Anonymous,
		IsLocal: true,
		Changes: append(changes, rbac.Change{Item: &rbac.Settings{Mode: mode}}),
	})
	return b
}

// openSession opens a session that belongs to an identity.
func (b *cellHarness) openSession(owner string) uint64 {
	b.tb.Helper()
	return uint64(b.mustApplyOp(&machine.OpenSession{Nonce: sessionNonceOf(owner), TTL: 60_000, Opener: owner}).Session)
}

func sessionNonceOf(owner string) (nonce sessions.Nonce) {
	copy(nonce[:], "n"+owner)
	return nonce
}

// loginAs opens a stream that presents the access token of an identity, or no token if identity is empty.
func (b *cellHarness) loginAs(identity string) *stream {
	b.tb.Helper()
	st := b.newStream()
	hello := &api.Hello{}
	if identity != "" {
		hello.Credential = tokenOf(identity).Reveal()
	}
	if r := b.sendRequest(st, &api.Request{Id: 1, Op: &api.Request_Hello{Hello: hello}}); r.GetError() != nil {
		b.tb.Fatalf("the hello of %q got %v, want no error", identity, r)
	}
	return st
}

// sendRequest sends a request and returns the first response, or nil if there is no response yet.
func (b *cellHarness) sendRequest(st *stream, q *api.Request) *api.Response {
	b.tb.Helper()
	frame, err := (&api.ClientFrames{Requests: []*api.Request{q}}).MarshalVT()
	if err != nil {
		b.tb.Fatal(err)
	}
	if err := st.readLoop(context.Background(), &frameList{frame}); err != io.EOF {
		if e := apierror.Find(err); e != nil {
			return &api.Response{Error: e}
		}
		b.tb.Fatalf("the stream's read loop returned %v, want io.EOF or an API error", err)
	}
	for _, r := range responsesOf(st) {
		if r.GetId() == q.GetId() {
			return r
		}
	}
	return nil
}

// missingPermission returns the permission for whose lack a request was rejected, or "".
func missingPermission(r *api.Response) string {
	switch e := r.GetError(); e.GetCode() {
	case api.Code_UNAUTHENTICATED, api.Code_PERMISSION_DENIED, api.Code_SESSION_NOT_FOUND:
		return e.GetMessage()
	}
	return ""
}

// authorizationRequests returns the requests of the golden table, with at least one request of each kind. A request with a
// session occurs once for the sender's own session, and once for another identity's session.
func authorizationRequests(mine, foreign, third, dead uint64) (names []string, list []*api.Request) {
	add := func(note string, q *api.Request) {
		k, _ := kindOf(q)
		names, list = append(names, strings.TrimSpace(k.Name+" "+note)), append(list, q)
	}
	put := func(session uint64) *api.Op {
		return &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte("k"), Session: session}}}
	}
	add("", &api.Request{Op: &api.Request_Hello{Hello: &api.Hello{}}})
	add("", &api.Request{Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{Nonce: make([]byte, 15), TtlMs: 1000}}})
	list[len(list)-1].GetOpenSession().Nonce = append(make([]byte, 15), 9)
	for _, s := range []struct {
		note string
		id   uint64
	}{{"own", mine}, {"foreign", foreign}} {
		id := s.id
		add(s.note, &api.Request{
			Op: &api.Request_KeepAlive{KeepAlive: &api.KeepAliveRequest{Sessions: []*api.KeepAlive{{Session: id, Number: 1}}}},
		})
		add(s.note, &api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: id}}})
		add(s.note, &api.Request{Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{Session: id}}})
		add(s.note, &api.Request{
			Op: &api.Request_Acquire{Acquire: &api.AcquireRequest{Session: id, Sequence: 1, Items: []*api.ClaimItem{{Name: "x"}}}},
		})
		add(s.note, &api.Request{Op: &api.Request_Release{Release: &api.ReleaseRequest{Session: id, Sequence: 2, Name: "x", Token: 1}}})
		add(s.note, &api.Request{
			Op: &api.Request_CancelClaim{CancelClaim: &api.CancelClaimRequest{Session: id, Sequence: 3, ClaimSequence: 1}},
		})
		add(s.note, &api.Request{Op: &api.Request_Campaign{Campaign: &api.CampaignRequest{Session: id, Sequence: 4, Name: "e"}}})
		add(s.note, &api.Request{Op: &api.Request_Proclaim{Proclaim: &api.ProclaimRequest{Session: id, Sequence: 5, Name: "e", Token: 2}}})
		add(s.note, &api.Request{
			Op: &api.Request_Transfer{Transfer: &api.TransferRequest{Session: id, Sequence: 6, Name: "e", Token: 2, To: 1}},
		})
		add(s.note, &api.Request{Op: &api.Request_Resign{Resign: &api.ResignRequest{Session: id, Sequence: 7, Name: "e", Token: 2}}})
		add(s.note, &api.Request{Op: &api.Request_WatchContention{WatchContention: &api.WatchContentionRequest{Session: id, Sequence: 1}}})
		add(s.note, &api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{Session: id, Sequence: 8, Success: []*api.Op{put(0)}}}})
		add("with a key of the session, "+s.note, &api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{put(id)}}}})
	}
	span := func(space api.Space) *api.RangeRequest {
		return &api.RangeRequest{Space: space, Key: []byte("a"), RangeEnd: []byte("z")}
	}
	inner := func(op *api.Op) *api.Op {
		return &api.Op{Op: &api.Op_Txn{Txn: &api.TxnRequest{Failure: []*api.Op{op}}}}
	}
	add("of an operator", &api.Request{Op: &api.Request_Proclaim{Proclaim: &api.ProclaimRequest{Name: "e", Token: 2}}})
	add("of an operator", &api.Request{Op: &api.Request_Transfer{Transfer: &api.TransferRequest{Name: "e", Token: 2, To: 1}}})
	add("of an operator", &api.Request{Op: &api.Request_Resign{Resign: &api.ResignRequest{Name: "e", Token: 2}}})
	add("", &api.Request{Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{Name: "x", Token: 1}}})
	add("", &api.Request{Op: &api.Request_ResizeSemaphore{ResizeSemaphore: &api.ResizeSemaphoreRequest{Name: "x", Capacity: 2}}})
	add("", &api.Request{Op: &api.Request_PlanRun{PlanRun: &api.PlanRunRequest{Name: "x", Cron: "@daily"}}})
	handle := &api.LockHandle{Name: "x", Token: 1, Session: foreign, Nonce: make([]byte, 16)}
	add("", &api.Request{Op: &api.Request_RenewHandle{RenewHandle: &api.RenewHandleRequest{Handle: handle}}})
	add("", &api.Request{Op: &api.Request_ReleaseHandle{ReleaseHandle: &api.ReleaseHandleRequest{Handle: handle}}})
	add("", &api.Request{Op: &api.Request_ListSessions{ListSessions: &api.ListSessionsRequest{}}})
	add("own", &api.Request{Op: &api.Request_ListSessions{ListSessions: &api.ListSessionsRequest{Owner: "me"}}})
	add("", &api.Request{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{}}})
	add("", &api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}})
	add("", &api.Request{Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{Name: "x"}}})
	add("", &api.Request{Op: &api.Request_CheckToken{CheckToken: &api.CheckTokenRequest{Name: "x", Token: 1}}})
	add("", &api.Request{Op: &api.Request_ListElections{ListElections: &api.ListElectionsRequest{}}})
	add("", &api.Request{Op: &api.Request_ShowElection{ShowElection: &api.ShowElectionRequest{Name: "e"}}})
	add("", &api.Request{Op: &api.Request_ElectionHistory{ElectionHistory: &api.ElectionHistoryRequest{Name: "e"}}})
	for _, space := range []api.Space{api.Space_KEYS, api.Space_LOCKS, api.Space_ELECTIONS} {
		note := strings.ToLower(space.String())
		add(note, &api.Request{Op: &api.Request_Range{Range: span(space)}})
		add(note, &api.Request{Op: &api.Request_Watch{Watch: &api.WatchRequest{Space: space, Key: []byte("a"), RangeEnd: []byte{0}}}})
	}
	add("that compares", &api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{Compares: []*api.Compare{{Key: []byte("k")}}}}})
	add("that compares a lock", &api.Request{
		Op: &api.Request_Txn{Txn: &api.TxnRequest{Compares: []*api.Compare{{Target: api.Compare_HELD_LOCK, Key: []byte("x"), Number: 1}}}},
	})
	add("that reads, nested", &api.Request{
		Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{inner(&api.Op{Op: &api.Op_Range{Range: span(0)}})}}},
	})
	add("that writes, nested", &api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{inner(put(0))}}}})
	add("that deletes", &api.Request{
		Op: &api.Request_Txn{Txn: &api.TxnRequest{Failure: []*api.Op{{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte("k")}}}}}},
	})
	add("", &api.Request{Op: &api.Request_CancelWatch{CancelWatch: &api.CancelWatchRequest{Watch: 1}}})
	add("", &api.Request{Op: &api.Request_Compact{Compact: &api.CompactRequest{Revision: 2}}})
	add("", &api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}})
	add("", &api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{}}})
	add("", &api.Request{Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{Node: "n2"}}})
	add("", &api.Request{Op: &api.Request_Configure{Configure: &api.ConfigureRequest{HistoryRevisions: 10}}})
	add("", &api.Request{Op: &api.Request_ChangeMember{ChangeMember: &api.ChangeMemberRequest{Change: 1, Node: "n4", Peer: "127.0.0.1:1"}}})
	add("", &api.Request{Op: &api.Request_ListCells{ListCells: &api.ListCellsRequest{}}})
	add("", &api.Request{
		Op: &api.Request_ChangeCell{ChangeCell: &api.ChangeCellRequest{Change: api.CellChange_CREATE_CELL, Name: "billing"}},
	})
	add("for its administrator", &api.Request{
		Op: &api.Request_ChangeCell{ChangeCell: &api.ChangeCellRequest{Change: api.CellChange_ADMINISTER_CELL, Name: "billing"}},
	})
	add("deletion", &api.Request{
		Op: &api.Request_ChangeCell{ChangeCell: &api.ChangeCellRequest{Change: api.CellChange_DELETE_CELL, Name: "billing"}},
	})
	add("", &api.Request{Op: &api.Request_WhoAmI{WhoAmI: &api.WhoAmIRequest{}}})
	add("", &api.Request{Op: &api.Request_ListRights{ListRights: &api.ListRightsRequest{}}})
	add("", &api.Request{Op: &api.Request_ReportRefusals{ReportRefusals: &api.ReportRefusalsRequest{}}})
	add("", &api.Request{Op: &api.Request_Audit{Audit: &api.AuditRequest{}}})
	add("", &api.Request{Op: &api.Request_ChangeRights{ChangeRights: &api.ChangeRightsRequest{Changes: []*api.RightsChange{
		{Item: &api.RightsItem{Item: &api.RightsItem_Role{Role: &api.RightsRole{Name: "r", Rules: []string{"observe cluster"}}}}}}}}})
	add("", &api.Request{Op: &api.Request_Authenticate{Authenticate: &api.AuthenticateRequest{Credential: tokenOf("me").Reveal()}}})
	add("", &api.Request{Op: &api.Request_Login{Login: &api.LoginRequest{Identity: "me", Password: "guess"}}})
	add("foreign", &api.Request{Op: &api.Request_EndSession{EndSession: &api.EndSessionRequest{Session: third}}})
	nonce := sessionNonceOf("dead")
	add("foreign", &api.Request{Op: &api.Request_ReportDeath{ReportDeath: &api.ReportDeathRequest{Session: dead, Nonce: nonce[:]}}})
	add("foreign", &api.Request{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: foreign}}})
	add("own", &api.Request{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: mine}}})
	return names, list
}

// TestAuthorizationOfEveryRequestMatchesGoldenTable compares authorization with a golden table. The table covers every API
// request and every built-in role, with access control disabled, in dry-run mode and enabled.
func TestAuthorizationOfEveryRequestMatchesGoldenTable(t *testing.T) {
	datadriven.RunTest(t, "testdata/rights.txt", func(t *testing.T, d *datadriven.TestData) string {
		mode := map[string]rbac.Mode{"off": rbac.Off, "trial": rbac.Trial, "on": rbac.On}[d.Cmd]
		roles := []string{"anonymous", "none", "reader", "client", "operator", "admin"}
		names, list := authorizationRequests(0, 0, 0, 0)
		checkComplete(t, list)
		allowed := make([][]string, len(names))
		for _, role := range roles {
			b, who, granted := (*cellHarness)(nil), "me", role
			if role == "anonymous" || role == "none" {
				granted = ""
			}
			b = newAuthHarness(t, mode, granted)
			if role == "anonymous" {
				who = ""
			}
			owner := who
			if owner == "" {
				owner = rbac.Anonymous
			}
			if mode == rbac.Off {
				owner = ""
			}
			_, list := authorizationRequests(b.openSession(owner), b.openSession("other"), b.openSession("third"), b.openSession("dead"))
			var open []*stream
			for i, q := range list {
				st := b.newStream()
				if k, _ := kindOf(q); !k.IsHandshake {
					st = b.loginAs(who)
				}
				open = append(open, st)
				q.Id = 2
				r := b.sendRequest(st, q)
				word := "yes"
				if why := missingPermission(r); why != "" || endedSession(st) {
					word = "-"
				}
				allowed[i] = append(allowed[i], word)
			}
			b.stopAndCheck(open...)
		}
		out := fmt.Sprintf("%-42s", "")
		for _, role := range roles {
			out += fmt.Sprintf("%-10s", role)
		}
		out = strings.TrimRight(out, " ") + "\n"
		for i, name := range names {
			line := fmt.Sprintf("%-42s", name)
			for _, word := range allowed[i] {
				line += fmt.Sprintf("%-10s", word)
			}
			out += strings.TrimRight(line, " ") + "\n"
		}
		return out
	})
}

// endedSession reports whether a stream's keep-alive got the response that the session does not exist.
func endedSession(st *stream) bool {
	return slices.ContainsFunc(responsesOf(st), func(r *api.Response) bool {
		return r.GetSessionEnded() != nil && r.GetSessionEnded().GetReason() == api.EndReason_END_NONE
	})
}

// checkComplete fails unless the list has a request of each kind in the protocol.
func checkComplete(t *testing.T, list []*api.Request) {
	t.Helper()
	ops := (&api.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		if !slices.ContainsFunc(list, func(q *api.Request) bool { return q.ProtoReflect().Has(ops.Get(i)) }) {
			t.Errorf("authorizationRequests has no request of the kind %s, want one of every kind", ops.Get(i).Name())
		}
	}
}
