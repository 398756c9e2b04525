package coordinator

import (
	"regexp"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// counterFields are the fields that hold times, or that reveal how busy other tenants are.
var counterFields = map[protoreflect.Name]bool{
	"revision": true, "token": true, "create_revision": true, "mod_revision": true, "created_revision": true, "since_revision": true,
	"from_revision": true, "to_revision": true, "since_unix_ms": true, "from_unix_ms": true, "to_unix_ms": true, "remaining_ms": true,
	"unix_ms": true, "current_token": true, "leader_since_unix_ms": true, "heard_ms": true,
}

// withoutCounters formats a message without the counterFields.
func withoutCounters(m protoreflect.Message) string {
	var clear func(protoreflect.Message)
	clear = func(m protoreflect.Message) {
		m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			switch {
			case counterFields[f.Name()]:
				m.Clear(f)
			case f.IsList() && f.Message() != nil:
				for i := range v.List().Len() {
					clear(v.List().Get(i).Message())
				}
			case f.Message() != nil && !f.IsMap():
				clear(v.Message())
			}
			return true
		})
	}
	clear(m)
	b, err := prototext.MarshalOptions{Multiline: false}.Marshal(m.Interface())
	if err != nil {
		return err.Error()
	}
	return counterInText.ReplaceAllString(string(b), "$1")
}

// counterInText matches counters within sentences.
var counterInText = regexp.MustCompile(`(token|revision) \d+`)

// tenantGenerator draws a client's requests about the client's own names and other tenants' names. Sessions 1 and 2 belong
// to the tenants a and b.
type tenantGenerator struct{ sequence uint64 }

func (x *tenantGenerator) drawRequest(t *rapid.T) *api.Request {
	name := rapid.SampledFrom([]string{"a/x", "a/x", "b/x", "b/x", "a", "c"}).Draw(t, "name")
	end := rapid.SampledFrom([]string{"", "", "", "a0", "\x00"}).Draw(t, "end")
	session := uint64(rapid.IntRange(1, 3).Draw(t, "session"))
	x.sequence++
	key, last := []byte(name), []byte(end)
	beside := []byte(rapid.SampledFrom([]string{"a/x", "b/x"}).Draw(t, "beside"))
	put := &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: key, Value: []byte("v"), Prev: true}}}
	if rapid.Bool().Draw(t, "owned") {
		put.GetPut().Session = session
	}
	all := []*api.Request{
		{
			Op: &api.Request_Acquire{
				Acquire: &api.AcquireRequest{Session: session, Sequence: x.sequence, Items: []*api.ClaimItem{{Name: name}}, Try: true},
			},
		},
		// Tokens are counters.
		{
			Op: &api.Request_CancelClaim{
				CancelClaim: &api.CancelClaimRequest{Session: session, Sequence: x.sequence, ClaimSequence: x.sequence + 1},
			},
		},
		{
			Op: &api.Request_CancelClaim{
				CancelClaim: &api.CancelClaimRequest{Session: session, Sequence: x.sequence, ClaimSequence: max(2, x.sequence) - 1},
			},
		},
		{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: name}}},
		{Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{Name: name}}},
		{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{Prefix: name}}},
		{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{Prefix: "a/"}}},
		{Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{Session: session}}},
		{
			Op: &api.Request_ListSessions{
				ListSessions: &api.ListSessionsRequest{Owner: rapid.SampledFrom([]string{"", "tenant/a", "tenant/b"}).Draw(t, "owner")},
			},
		},
		{Op: &api.Request_EndSession{EndSession: &api.EndSessionRequest{Session: 2}}},
		{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: session}}},
		{Op: &api.Request_Range{Range: &api.RangeRequest{Key: key, RangeEnd: last}}},
		{Op: &api.Request_Range{Range: &api.RangeRequest{Space: api.Space_LOCKS, Key: key, RangeEnd: last, KeysOnly: true}}},
		{Op: &api.Request_Status{Status: &api.StatusRequest{}}},
		{
			Op: &api.Request_Txn{
				Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: key, RangeEnd: last, Prev: true}}}}},
			},
		},
		{Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{Name: name, Token: 1}}},
		{
			Op: &api.Request_Txn{
				Txn: &api.TxnRequest{
					Compares: []*api.Compare{{Target: api.Compare_VERSION, Key: key, RangeEnd: last}},
					Success:  []*api.Op{put},
					Failure:  []*api.Op{{Op: &api.Op_Range{Range: &api.RangeRequest{Key: beside}}}},
				},
			},
		},
	}
	q := all[len(all)-1]
	if rapid.IntRange(0, 2).Draw(t, "transaction") > 0 {
		q = rapid.SampledFrom(all).Draw(t, "request")
	}
	q.Id = 1000 + x.sequence
	return q
}

// TestResponsesToTenantDoNotDependOnAnotherTenant checks that the responses to a tenant, apart from counters, do not depend on whether
// another tenant exists.
func TestResponsesToTenantDoNotDependOnAnotherTenant(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		alone, shared := newTenantHarness(t), newTenantHarness(t)
		me, beside := alone.loginAs("tenant/a"), shared.loginAs("tenant/a")
		other := shared.loginAs("tenant/b")
		alone.openSession("tenant/a")
		shared.openSession("tenant/a")
		shared.openSession("tenant/b")
		var mine, theirs tenantGenerator
		for range rapid.IntRange(1, 25).Draw(rt, "steps") {
			for range rapid.IntRange(0, 3).Draw(rt, "of the other") {
				shared.sendRequest(other, theirs.drawRequest(rt))
			}
			q := mine.drawRequest(rt)
			one, two := alone.sendRequest(me, q), shared.sendRequest(beside, q)
			if a, b := withoutCounters(one.ProtoReflect()), withoutCounters(two.ProtoReflect()); a != b {
				rt.Fatalf("the response to {%v} differs with another tenant present, want the same:\nalone:       %s\nwith others: %s",
					q, a, b)
			}
		}
		alone.stopAndCheck(me)
		shared.stopAndCheck(beside, other)
	})
}

// newTenantHarness returns a harness with access control enabled, and two tenants with a path each.
func newTenantHarness(t *testing.T) *cellHarness {
	b := newAuthHarness(t, rbac.On, "")
	for _, name := range []string{"a", "b"} {
		changes := withIdentity("tenant/"+name, "")
		b.changeAsAdmin(append(changes, rbac.Change{
			Item: &rbac.Grant{To: "tenant/" + name, Role: "client", Within: rbac.Under(name)},
		})...)
	}
	return b
}
