package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// readAudit returns a request for the audit events from a revision on.
func readAudit(id, from uint64, wait time.Duration) *api.Request {
	return &api.Request{Id: id, Op: &api.Request_Audit{Audit: &api.AuditRequest{FromRevision: from, WaitMs: uint32(wait.Milliseconds())}}}
}

// TestAuditLogRecordsAdministratorActions checks that the audit log records an administrator's actions on other clients with the
// administrator's identity, and does not record rejected requests.
func TestAuditLogRecordsAdministratorActions(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	mine, foreign := b.openSession("me"), b.openSession("other")
	st, root := b.loginAs("me"), b.loginAs("root")
	st.who.Address, root.who.Address = nil, clientAddress("10.0.0.5:4711")
	b.sendRequest(st, acquireOf(mine, 1, "x"))
	from := b.server.cell.Machine().Store().Revision()
	for i, q := range []*api.Request{
		{Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{Name: "x", Token: 1, Reason: "it hangs", By: "ann@laptop"}}},
		{Op: &api.Request_EndSession{EndSession: &api.EndSessionRequest{Session: foreign, Reason: "gone"}}},
		{Op: &api.Request_Configure{Configure: &api.ConfigureRequest{HistoryRevisions: 10}}},
		{Op: &api.Request_ChangeRights{ChangeRights: &api.ChangeRightsRequest{Changes: []*api.RightsChange{grantChange("me", "reader")}}}},
	} {
		q.Id = uint64(10 + i)
		if r := b.sendRequest(st, q); r.GetError() == nil {
			t.Errorf("%T from an identity with the client role got {%v}, want a rejection", q.GetOp(), r)
		}
		if r := b.sendRequest(root, q); r.GetError() != nil {
			t.Errorf("%T from the administrator got %v, want no error", q.GetOp(), r)
		}
	}
	var got []string
	for _, e := range b.sendRequest(root, readAudit(20, from, 0)).GetAudit().GetEvents() {
		if e.GetIdentity() == "root" {
			got = append(got, fmt.Sprintf("%s %s at %s %s: %s %s %s of %s, %s", e.GetIdentity(), e.GetBy(),
				e.GetAddress(), e.GetNode(), e.GetAction(), e.GetKind(), e.GetName(), e.GetOwner(), e.GetReason()))
		}
		if want := tokenOf("root").ID(); e.GetCredential() != want && e.GetIdentity() == "root" {
			t.Errorf("the audit event of root is {%v}, want the credential %s", e, want)
		}
		if e.GetTimeUnixMs() == 0 && e.GetRevision() == 0 {
			t.Errorf("the audit event is {%v}, want a time or a revision", e)
		}
	}
	want := []string{
		"root ann@laptop at 10.0.0.5:4711 n1: break locks x of me, it hangs",
		fmt.Sprintf("root  at 10.0.0.5:4711 n1: end sessions %d of other, gone", foreign),
		"root  at 10.0.0.5:4711 n1: configure cluster quota_bytes=1048576 history_age_ms=3600000 history_revisions=10 of , ",
		"root  at 10.0.0.5:4711 n1: set identities grant of role reader of me, ",
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("the audit log has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	b.stopAndCheck(st, root)
}

// clientAddress is a net.Addr of a client.
type clientAddress string

func (clientAddress) Network() string  { return "tcp" }
func (a clientAddress) String() string { return string(a) }

// TestAuditRequestWaitsForNextEvent checks that a request for the audit log waits for the next event, but no longer than its timeout. The
// request is rejected if its sender loses the permission while it waits.
func TestAuditRequestWaitsForNextEvent(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "operator")
	st, root := b.loginAs("me"), b.loginAs("root")
	next := b.sendRequest(st, readAudit(2, 0, time.Second)).GetAudit().GetNext()
	if len(next) == 0 {
		t.Fatal("the audit log returned no cursor, want one after the events that enabled access control")
	}
	wait := func(on *stream, id uint64, d time.Duration) *api.Response {
		q := readAudit(id, 0, d)
		q.GetAudit().After = next
		return b.sendRequest(on, q)
	}
	if r := wait(st, 3, time.Minute); r != nil {
		t.Fatalf("the audit request got %v before a new event, want it to wait", r)
	}
	b.mustApplyOp(&machine.Configure{KeepRevisions: 11})
	list, _ := responsesForID(st, 3)
	if len(list) != 1 {
		t.Fatalf("after a new event, the waiting audit request has the responses %v, want exactly one response", list)
	}
	if events := list[0].GetAudit().GetEvents(); len(events) != 1 || events[0].GetAction() != "configure" {
		t.Fatalf("the waiting audit request got %v, want one configure event", list[0])
	}
	next = list[0].GetAudit().GetNext()
	wait(root, 4, time.Minute)
	b.advanceClock(time.Minute)
	_ = b.Do(b.server.tick)
	if list, _ := responsesForID(root, 4); len(list) != 1 || list[0].GetError() != nil {
		t.Errorf("after its timeout, the waiting audit request has the responses %v, want one without an error", list)
	} else if audit := list[0].GetAudit(); len(audit.GetEvents()) != 0 || string(audit.GetNext()) != string(next) {
		t.Errorf("after its timeout, the waiting audit request got %v, want no events and the unchanged cursor %q", audit, next)
	}
	wait(st, 5, time.Minute)
	b.changeAsAdmin(revokeRole("me", "operator"))
	if list, _ := responsesForID(st, 5); len(list) != 1 || list[0].GetError().GetCode() != api.Code_PERMISSION_DENIED {
		t.Errorf("after the role was revoked, the waiting audit request has the responses %v, want one PERMISSION_DENIED", list)
	}
	if r := b.sendRequest(root, readAudit(6, 0, time.Hour)); r.GetError().GetCode() != api.Code_INVALID_ARGUMENT {
		t.Errorf("an audit request with a wait of an hour got %v, want INVALID_ARGUMENT", r)
	}
	b.stopAndCheck(st, root)
}

// TestFormerOwnerCannotAcquireLockWithReusedLeaseID checks that a command that was authorized while its sender owned a
// lease does not affect the next owner of the same lease ID.
func TestFormerOwnerCannotAcquireLockWithReusedLeaseID(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	const wanted = 1 << 40
	open := func(nonce byte, owner string) {
		b.mustApplyOp(&machine.OpenSession{Nonce: sessions.Nonce{nonce}, TTL: 60_000, Lease: true, Wanted: wanted, Opener: owner})
	}
	open(1, "me")
	st := b.loginAs("me")
	judged := b.server.cell.Machine().PermissionTable().AuthRevision()
	_ = b.Do(func() { // these commands share one log entry, and the acquire is authorized before that entry is applied
		b.server.cell.SubmitCommand(b.server.loop.Now(),
			machine.Command{AuthRevision: judged, Op: &machine.EndSession{Session: wanted, Why: locks.Ended}},
			func(machine.Reply, error) {})
		b.server.cell.SubmitCommand(b.server.loop.Now(), machine.Command{AuthRevision: judged, Op: &machine.OpenSession{
			Nonce: sessions.Nonce{2}, TTL: 60_000, Lease: true, Wanted: wanted, Opener: "other",
		}}, func(machine.Reply, error) {})
		b.sendRequest(st, acquireOf(wanted, 1, "x"))
		b.runQueued()
	})
	if s := b.server.cell.Machine().Sessions().Get(wanted); s == nil || s.Owner() != "other" {
		t.Fatalf("the reopened lease is %v, want one that belongs to \"other\"", s)
	}
	if list, _ := responsesForID(st, 101); len(list) != 1 || list[0].GetError().GetCode() != api.Code_SESSION_NOT_FOUND {
		t.Errorf("the former owner's acquire has the responses %v, want one SESSION_NOT_FOUND", list)
	}
	if b.server.cell.Machine().Locks().Get("x") != nil {
		t.Error("the former owner's acquire locked x with the lease of the next owner, want x to stay free")
	}
	b.stopAndCheck(st)
}

// TestAuditLogIsFilteredByNameIdentityAndTime checks that the node filters audit events by subject, identity and time.
func TestAuditLogIsFilteredByNameIdentityAndTime(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	mine, me, root := b.openSession("me"), b.loginAs("me"), b.loginAs("root")
	for i, name := range []string{"db/primary", "db/replica", "cache"} {
		b.sendRequest(me, acquireOf(mine, uint64(i+1), name))
		b.sendRequest(root, &api.Request{
			Id: uint64(10 + i),
			Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{Name: name, Token: uint64(i + 1), Reason: name}},
		})
	}
	b.sendRequest(root, &api.Request{Id: 20, Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{
		{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte("db/a")}}}}}}})
	b.sendRequest(root, &api.Request{Id: 21, Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{
		{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte("db/"), RangeEnd: []byte("db0")}}}}}}})
	b.setQuota("team/a", rbac.Amounts{rbac.OpenSessions: 5})
	id := uint64(30)
	for want, q := range map[string]*api.AuditRequest{
		"break db/primary": {Name: "db/primary"},
		"break db/primary, break db/replica, delete under db": {Name: "db/", Identity: "root"},
		"set quota sessions=5":                                {Name: "team/"},
		"":                                                    {Name: "db/", Identity: "me"},
		" ":                                                   {Name: "cache", SinceUnixMs: time.Now().Add(time.Hour).UnixMilli()},
	} {
		var got []string
		id++
		for _, e := range b.sendRequest(root, &api.Request{Id: id, Op: &api.Request_Audit{Audit: q}}).GetAudit().GetEvents() {
			got = append(got, e.GetAction()+" "+e.GetName())
		}
		if strings.Join(got, ", ") != strings.TrimSpace(want) {
			t.Errorf("the audit request {%v} returned the events %q, want %q", q, strings.Join(got, ", "), strings.TrimSpace(want))
		}
	}
	b.stopAndCheck(me, root)
}
