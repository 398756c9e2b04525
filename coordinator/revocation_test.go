package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// changeAsAdmin applies access control changes as the administrator.
func (b *cellHarness) changeAsAdmin(changes ...rbac.Change) {
	b.tb.Helper()
	b.mustApplyOp(&machine.ChangeRights{By: "root", Changes: changes})
}

// responsesForID returns a stream's queued responses with the given ID, and the reason for the stream's end.
func responsesForID(st *stream, id uint64) (list []*api.Response, ended *api.Error) {
	all, ended := drainResponses(st)
	for _, r := range all {
		if r.GetId() == id {
			list = append(list, r)
		}
	}
	return list, ended
}

func acquireOf(session uint64, sequence uint64, name string) *api.Request {
	return &api.Request{
		Id: 100 + sequence,
		Op: &api.Request_Acquire{Acquire: &api.AcquireRequest{Session: session, Sequence: sequence, Items: []*api.ClaimItem{{Name: name}}}},
	}
}

func revokeRole(to, role string) rbac.Change {
	return rbac.Change{Item: &rbac.Grant{To: to, Role: role}, Remove: true}
}

// TestRevokedAccessTokenClosesStreamButKeepsSession checks that revoking an access token closes its stream immediately, leaves its
// session alive for the TTL, and rejects the token from then on.
func TestRevokedAccessTokenClosesStreamButKeepsSession(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	mine := b.openSession("me")
	st, other := b.loginAs("me"), b.loginAs("other")
	if r := b.sendRequest(st, acquireOf(mine, 1, "x")); r.GetAcquire().GetToken() == 0 {
		t.Fatalf("the acquire before the revocation got %v, want a grant", r)
	}
	b.changeAsAdmin(rbac.Change{Item: &rbac.Credential{ID: tokenOf("me").ID()}, Remove: true})
	if _, ended := responsesForID(st, 0); ended.GetCode() != api.Code_UNAUTHENTICATED {
		t.Errorf("the stream of the revoked credential has the end reason %v, want UNAUTHENTICATED", ended)
	}
	if _, ended := responsesForID(other, 0); ended != nil {
		t.Errorf("another identity's stream ended with %v, want it to stay open", ended)
	}
	if b.server.cell.Machine().Sessions().Get(sessions.ID(mine)) == nil {
		t.Error("the revocation removed the session, want it to stay for its TTL")
	}
	if b.server.cell.Machine().Locks().Get("x") == nil {
		t.Error("the revocation released the session's lock, want it to stay held for the TTL")
	}
	again := b.newStream()
	hello := &api.Request{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{Credential: tokenOf("me").Reveal()}}}
	r := b.sendRequest(again, hello)
	if r.GetError().GetCode() != api.Code_UNAUTHENTICATED || strings.Contains(r.GetError().GetMessage(), tokenOf("me").Reveal()[25:]) {
		t.Errorf("a hello with the revoked access token got %v, want UNAUTHENTICATED without the token's secret", r)
	}
	b.stopAndCheck(st, other, again)
}

// TestRevokedRoleEndsWatchesAndLockWaitsButKeepsHeldLocks checks that revoking a role ends the watches and waiting lock requests
// that are no longer permitted, but not the held locks.
func TestRevokedRoleEndsWatchesAndLockWaitsButKeepsHeldLocks(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	b.changeAsAdmin(rbac.Change{Item: &rbac.Grant{To: "me", Role: "reader", Within: rbac.Under("a")}})
	mine, foreign := b.openSession("me"), b.openSession("other")
	st, other := b.loginAs("me"), b.loginAs("other")
	watch := func(id uint64, key string) *api.Request {
		return &api.Request{Id: id, Op: &api.Request_Watch{Watch: &api.WatchRequest{Key: []byte(key)}}}
	}
	b.sendRequest(st, watch(7, "a/k"))
	b.sendRequest(st, watch(8, "b/k"))
	b.sendRequest(st, acquireOf(mine, 1, "held"))
	b.sendRequest(other, acquireOf(foreign, 1, "taken"))
	b.sendRequest(st, acquireOf(mine, 2, "taken"))
	b.changeAsAdmin(revokeRole("me", "client"))

	if list, _ := responsesForID(st, 7); len(list) != 1 {
		t.Errorf("the watch that is still allowed has the responses %v, want only its start", list)
	}
	if list, _ := responsesForID(st, 8); len(list) != 2 || list[1].GetError().GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("the watch that is no longer allowed has the responses %v, want its start and PERMISSION_DENIED", list)
	}
	pushed, ended := responsesForID(st, 0)
	denied := slices.ContainsFunc(pushed, func(r *api.Response) bool {
		return r.GetClaim().GetSequence() == 2 && r.GetClaim().GetError().GetCode() == api.Code_PERMISSION_DENIED
	})
	if !denied || ended != nil {
		t.Errorf("the stream has the events %v and the end reason %v, want PERMISSION_DENIED for the waiter and no end reason",
			pushed, ended)
	}
	if b.server.cell.Machine().Locks().Held("held", 1) == nil {
		t.Error("the held lock was released when the role was revoked, want it to stay held")
	}
	if r := b.sendRequest(st, acquireOf(mine, 3, "free")); r.GetError().GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("a new lock request after the role was revoked got %v, want PERMISSION_DENIED", r)
	}
	if err := b.server.cell.Machine().Check(); err != nil {
		t.Error(err)
	}
	b.stopAndCheck(st, other)
}

// TestBackupIsAbortedWhenPermissionIsRevoked checks that a running backup is aborted with the reason when its client loses the permission
// for it.
func TestBackupIsAbortedWhenPermissionIsRevoked(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "admin")
	writer := b.loginAs("me")
	for i := range 12 {
		put := &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: fmt.Append(nil, "k", i), Value: make([]byte, 50_000)}}}
		r := b.sendRequest(writer, &api.Request{Id: uint64(2 + i), Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{put}}}})
		if r.GetError() != nil {
			t.Fatalf("put %d got %v, want no error", i, r)
		}
	}
	stream, err := b.server.backups.openSnapshot(t.Context(), b.server.backups.cellAuthorizedClient(writer.caller(), nil), false)
	if err != nil {
		t.Fatal(err)
	}
	written := 0
	size, err := stream.WriteTo(writerFunc(func(p []byte) (int, error) {
		if written < 50_000 && written+len(p) >= 50_000 {
			b.changeAsAdmin(revokeRole("me", "admin"))
		}
		written += len(p)
		return len(p), nil
	}))
	if size == 0 || size >= 12*50_000 {
		t.Errorf("the aborted backup has %d bytes, want more than 0 and fewer than the %d bytes of the values", size, 12*50_000)
	}
	if err == nil || !strings.Contains(err.Error(), "me may not read snapshots") {
		t.Errorf("the backup ended with the error %v, want a denial to read snapshots", err)
	}
	b.stopAndCheck(writer)
}

// TestPendingCommandIsReauthorizedAfterPermissionsShrink checks that a command that was authorized before a restriction is authorized again
// when it is applied, and is rejected only if the restriction affects it.
func TestPendingCommandIsReauthorizedAfterPermissionsShrink(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	mine, foreign := b.openSession("me"), b.openSession("other")
	st, other := b.loginAs("me"), b.loginAs("other")
	old := b.server.cell.Machine().PermissionTable().AuthRevision()
	_ = b.Do(func() { // these commands share one log entry
		b.server.cell.SubmitCommand(b.server.loop.Now(), machine.Command{AuthRevision: old,
			Op: &machine.ChangeRights{By: "root", Changes: []rbac.Change{revokeRole("me", "client")}}}, func(machine.Reply, error) {})
		b.sendRequest(st, acquireOf(mine, 1, "x"))
		b.sendRequest(other, acquireOf(foreign, 1, "y"))
		b.runQueued()
	})
	if now := b.server.cell.Machine().PermissionTable().AuthRevision(); now <= old {
		t.Fatalf("revoking a role changed the auth revision from %d to %d, want it to rise", old, now)
	}
	if list, _ := responsesForID(st, 101); len(list) != 1 || list[0].GetError().GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("the pending acquire of the identity that lost its role has the responses %v, want one PERMISSION_DENIED", list)
	}
	if list, _ := responsesForID(other, 101); len(list) != 1 || list[0].GetAcquire().GetToken() == 0 {
		t.Errorf("the pending acquire of another identity has the responses %v, want one grant", list)
	}
	if b.server.cell.Machine().Locks().Get("x") != nil {
		t.Error("the pending acquire of the identity that lost its role locked x, want x to stay free")
	}
	b.stopAndCheck(st, other)
}

// TestSessionOpenedBeforeAuthWasEnabledMustShowNonceToAcquireLocks checks that sessions that were opened while access control was
// disabled stay alive after it is enabled, but cannot acquire anything. A client that presents the nonce of such a session becomes
// its owner.
func TestSessionOpenedBeforeAuthWasEnabledMustShowNonceToAcquireLocks(t *testing.T) {
	b := newAuthHarness(t, rbac.Off, "client")
	mine := b.openSession("")
	early := b.loginAs("")
	b.sendRequest(early, acquireOf(mine, 1, "x"))
	b.changeAsAdmin(rbac.Change{Item: &rbac.Settings{Mode: rbac.On}})
	if _, ended := responsesForID(early, 0); ended.GetCode() != api.Code_UNAVAILABLE {
		t.Errorf("a stream from before access control was enabled has the end reason %v, want UNAVAILABLE", ended)
	}
	st := b.loginAs("me")
	attach := &api.AttachSessionRequest{Session: mine}
	r := b.sendRequest(st, &api.Request{Id: 2, Op: &api.Request_AttachSession{AttachSession: attach}})
	if len(r.GetAttachSession().GetClaims()) != 1 {
		t.Errorf("AttachSession without the nonce got {%v}, want a response that lists 1 lock request", r)
	}
	if r := b.sendRequest(st, acquireOf(mine, 2, "y")); r.GetError().GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("a new lock request of a session without an owner got %v, want PERMISSION_DENIED", r)
	}
	nonce := b.server.cell.Machine().Sessions().Get(sessions.ID(mine)).Nonce
	attach.Nonce = nonce[:]
	if r := b.sendRequest(
		st, &api.Request{Id: 3, Op: &api.Request_AttachSession{AttachSession: attach}},
	); len(r.GetAttachSession().GetClaims()) != 1 {
		t.Errorf("AttachSession with the nonce got {%v}, want a response that lists 1 lock request", r)
	}
	if owner := b.server.cell.Machine().Sessions().Get(sessions.ID(mine)).Owner(); owner != "me" {
		t.Errorf("after attaching with the nonce, the session belongs to %q, want \"me\"", owner)
	}
	if r := b.sendRequest(st, acquireOf(mine, 3, "y")); r.GetAcquire().GetToken() == 0 {
		t.Errorf("a new lock request after attaching with the nonce got %v, want a grant", r)
	}
	b.stopAndCheck(early, st)
}

// TestStreamClosesWhenCredentialExpires checks that a stream is closed when cluster time reaches the expiry of its credential.
func TestStreamClosesWhenCredentialExpires(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	token := tokenOf("brief")
	b.changeAsAdmin(rbac.Change{
		Item: &rbac.Credential{ID: token.ID(), Identity: "brief", Hash: token.Hash(), Expires: int64(10 * sessions.Second)},
	})
	st := b.loginAs("brief")
	b.applyEntry((&machine.Header{Level: machine.Newest, Elapsed: 9 * sessions.Second}).Append(nil))
	_ = b.Do(b.server.tick)
	if _, ended := responsesForID(st, 0); ended != nil {
		t.Errorf("the stream ended with %v before its credential expired, want it to stay open", ended)
	}
	b.applyEntry((&machine.Header{Level: machine.Newest, Elapsed: 2 * sessions.Second}).Append(nil))
	b.advanceClock(time.Second)
	_ = b.Do(b.server.tick)
	if _, ended := responsesForID(st, 0); ended.GetCode() != api.Code_UNAUTHENTICATED {
		t.Errorf("after its credential expired, the stream has the end reason %v, want UNAUTHENTICATED", ended)
	}
	b.stopAndCheck(st)
}

// TestRemoteClientCannotCreateFirstAdministrator checks that a remote client cannot create the first administrator.
func TestRemoteClientCannotCreateFirstAdministrator(t *testing.T) {
	b := newCellHarness(t)
	b.applyEntry((&machine.Header{Level: machine.Newest}).Append(nil))
	changes := append(withIdentity("thief", "admin"), rbac.Change{Item: &rbac.Settings{Mode: rbac.On}})
	p := b.applyOp(&machine.ChangeRights{By: rbac.Anonymous, Changes: changes})
	if p.Code != machine.PermissionDenied || !strings.Contains(p.Message, "loopback") {
		t.Errorf("a remote client that creates the first administrator got code %d (%s), want PermissionDenied that mentions loopback",
			p.Code, p.Message)
	}
	if b.server.cell.Machine().PermissionTable().Mode() != rbac.Off {
		t.Errorf("after the rejected request, the access control mode is %v, want off", b.server.cell.Machine().PermissionTable().Mode())
	}
	b.stopAndCheck()
}

// TestRevokingRoleCancelsItsLockWaitsAndGrantsLockToNextWaiter checks that a restriction ends waiting claims on several locks without
// granting other claims that it also forbids.
func TestRevokingRoleCancelsItsLockWaitsAndGrantsLockToNextWaiter(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	mine, foreign := b.openSession("me"), b.openSession("other")
	claim := func(session uint64, sequence sessions.Sequence, names ...locks.Name) machine.Reply {
		op := &machine.Acquire{Session: sessions.ID(session), Sequence: sequence}
		for _, n := range names {
			op.Items = append(op.Items, locks.Item{Name: n})
		}
		return b.mustApplyOp(op)
	}
	claim(foreign, 1, "a")
	claim(mine, 1, "a", "b")
	claim(mine, 2, "b")
	last := claim(foreign, 2, "b")
	if last.Claim.Granted {
		t.Fatal("the last request for the lock b was granted, want it to wait behind the earlier requests")
	}
	b.changeAsAdmin(revokeRole("me", "client"))
	if c := b.server.cell.Machine().Locks().Find(last.Claim.ID); c == nil || !c.Granted() {
		t.Error("after the forbidden lock requests ended, the next request for the lock b is gone or still waits, want a grant")
	}
	if n := len(b.server.cell.Machine().Claims(sessions.ID(mine))); n != 0 {
		t.Errorf("the identity that lost its role has %d lock requests left, want 0", n)
	}
	b.stopAndCheck()
}

// TestViewingSessionsOfOtherIdentitiesNeedsPermission checks that the list of a client's own sessions contains no other sessions, and that
// the names in another identity's session are shown only to callers who may see them.
func TestViewingSessionsOfOtherIdentitiesNeedsPermission(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	mine, foreign := b.openSession("me"), b.openSession("other")
	st, other, root := b.loginAs("me"), b.loginAs("other"), b.loginAs("root")
	b.sendRequest(other, acquireOf(foreign, 1, "secret"))
	b.sendRequest(other, acquireOf(foreign, 2, "shown"))
	list := func(id uint64, owner string) *api.Request {
		return &api.Request{Id: id, Op: &api.Request_ListSessions{ListSessions: &api.ListSessionsRequest{Owner: owner}}}
	}
	if l := b.sendRequest(st, list(2, "me")).GetListSessions().GetSessions(); len(l) != 1 || l[0].GetId() != mine {
		t.Errorf("the client's own sessions are listed as %v, want only session %d", l, mine)
	}
	if r := b.sendRequest(st, list(3, "other")); r.GetError().GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("listing another identity's sessions got %v, want PERMISSION_DENIED", r)
	}
	if l := b.sendRequest(root, list(2, "")).GetListSessions().GetSessions(); len(l) != 2 || len(l[1].GetLocks()) != 2 {
		t.Errorf("ListSessions by the administrator returned %v, want 2 sessions, the second with 2 locks", l)
	}
	b.changeAsAdmin(rbac.Change{Item: &rbac.Role{Name: "some", Rules: []rbac.Rule{
		{Kind: rbac.Sessions, Verbs: rbac.Observe}, {Kind: rbac.Locks, Verbs: rbac.Observe, Names: rbac.Exactly("shown")},
	}}}, rbac.Change{Item: &rbac.Grant{To: "me", Role: "some"}}, revokeRole("me", "client"))
	show := &api.Request{Id: 4, Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{Session: foreign}}}
	if s := b.sendRequest(st, show).GetShowSession().GetSession(); !slices.Equal(s.GetLocks(), []string{"shown"}) || s.GetLockCount() != 2 {
		t.Errorf("another identity's session is shown as {%v}, want a count of 2 locks and only the name \"shown\"", s)
	}
	b.stopAndCheck(st, other, root)
}
