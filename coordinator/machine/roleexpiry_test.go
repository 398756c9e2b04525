package machine

import (
	"errors"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// TestTemporaryRoleGrantExpires checks that a temporary role grant is removed by the entry that reaches its expiry, and that the audit log
// records the removal.
func TestTemporaryRoleGrantExpires(t *testing.T) {
	m, index := New(Limits{}), uint64(0)
	pass := func(d sessions.Duration, ops ...Op) {
		t.Helper()
		entry := (&Header{Level: Newest, Elapsed: d}).Append(nil)
		for _, op := range ops {
			entry = Command{Origin: 1, Request: 1, Op: op}.Append(entry)
		}
		index++
		m.Begin()
		if err := m.Apply(index, 1, entry); err != nil {
			t.Fatal(err)
		}
		for _, r := range m.Commit().Results {
			if r.Reply.Code != OK {
				t.Fatalf("a command got the reply %+v, want OK", r.Reply)
			}
		}
	}
	pass(0, &ChangeRights{By: "root", IsLocal: true, Changes: []rbac.Change{
		{Item: &rbac.Credential{ID: "r", Identity: "root"}}, {Item: &rbac.Grant{To: "root", Role: "admin"}},
		{Item: &rbac.Settings{Mode: rbac.On}},
		{Item: &rbac.Grant{To: "ann", Role: "client", Until: int64(2 * sessions.Second)}},
	}})
	pass(sessions.Second)
	if !m.PermissionTable().Has("ann", "client") {
		t.Error("a role that was granted for 2 s is gone after 1 s")
	}
	pass(sessions.Second)
	if m.PermissionTable().Has("ann", "client") {
		t.Error("a role that was granted for 2 s remains after 2 s")
	}
	found := false
	m.Audit("", func(_ string, e *AuditEvent) bool {
		found = found || (e.Action == ActionRemove && e.Owner == "ann")
		return true
	})
	if !found {
		t.Error("the audit log has no event for the removal of the expired role")
	}
}

// TestUnknownCommandFieldFailsApplyFromFeatureLevel4 checks that a command with a field from a newer binary stops this binary, instead
// of being counted as malformed. Below feature level 4, the command is counted as malformed.
func TestUnknownCommandFieldFailsApplyFromFeatureLevel4(t *testing.T) {
	c := Command{Op: &ChangeRights{Changes: []rbac.Change{{Item: &rbac.Grant{To: "x", Role: "client", Until: 5}}}}}.Append(nil)
	later := append([]byte(nil), c...)
	for i := range later { // find the field number, which follows the kind, the origin, the request and the block length
		if later[i] == byte(record.PermissionFields) {
			later[i] = 127
			break
		}
	}
	for _, l := range []Level{3, 4, Newest} {
		m := New(Limits{})
		m.Begin()
		err := m.Apply(1, 1, append((&Header{Level: l}).Append(nil), later...))
		if errors.Is(err, ErrLevel) != (l >= 4) || (m.MalformedCount() == 1) != (l == 3) {
			t.Errorf("level %d: Apply returned the error %v and counted %d malformed commands, want %s",
				l, err, m.MalformedCount(), map[bool]string{true: "ErrLevel and 0", false: "no ErrLevel and 1"}[l >= 4])
		}
	}
	if got := MinLevel(&ChangeRights{Changes: []rbac.Change{{Item: &rbac.Grant{Until: 5}}}}); got != 4 {
		t.Errorf("MinLevel of a role grant with an expiry = %d, want 4", got)
	}
}
