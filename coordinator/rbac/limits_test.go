package rbac

import (
	"fmt"
	"strings"
	"testing"
)

// wantError reports a failure unless err contains text. An empty text means that err must be nil.
func wantError(t testing.TB, what string, err error, text string) {
	t.Helper()
	if text == "" && err != nil {
		t.Errorf("%s returned the error %v, want none", what, err)
	}
	if text != "" && !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%s returned the error %v, want one that contains %q", what, err, text)
	}
}

func TestAddingTooManyRolesOrQuotasOrRevocationsIsRejected(t *testing.T) {
	for name, tt := range map[string]struct {
		limit int
		item  func(i int) Item
	}{
		"roles":       {MaxRoles, func(i int) Item { return &Role{Name: fmt.Sprint("r", i), Rules: []Rule{{Keys, Read, Everything}}} }},
		"quotas":      {MaxQuotas, func(i int) Item { return testQuota(fmt.Sprint("q", i), HeldLocks, 1) }},
		"revocations": {MaxRevocations, func(i int) Item { return &Revocation{Of: fmt.Sprint("i", i), Before: 1} }},
	} {
		t.Run(name, func(t *testing.T) {
			b := newTableWithAdmin(t)
			for i := range tt.limit {
				b.mustApply("admin", setChange(tt.item(i)))
			}
			b.expectRejected(ErrLimit, "admin", setChange(tt.item(tt.limit)))
			b.mustApply("admin", setChange(tt.item(0))) // A replacement adds no record.
			b.mustApply("admin", removeChange(tt.item(0)))
			b.mustApply("admin", setChange(tt.item(tt.limit)))
		})
	}
}

func TestCheckChangesRejectsUnknownAuthMode(t *testing.T) {
	valid := setChange(&Settings{Mode: On})
	wantError(t, "checking a known mode", CheckChanges([]Change{valid}), "")
	wantError(t, "checking an unknown mode", CheckChanges([]Change{valid, setChange(&Settings{Mode: On + 1})}), "is not known")
}

func TestLoginRejectsEmptyOrOverlongIDAndOverlongIdentity(t *testing.T) {
	id, identity := strings.Repeat("a", 64), strings.Repeat("b", MaxIdentity)
	wantError(t, "checking a login with the longest names", (&Login{ID: id, Identity: identity}).Check(), "")
	wantError(t, "checking a login without an ID", (&Login{Identity: "ann"}).Check(), "an id of 0 bytes")
	wantError(t, "checking a login with a long ID", (&Login{ID: id + "a"}).Check(), "an id of 65 bytes")
	wantError(t, "checking a login with a long identity", (&Login{ID: "a", Identity: identity + "b"}).Check(), "an identity of 257")
}

// TestSettingPasswordCannotEscalatePrivileges checks that a caller cannot gain permissions by setting a password. A caller that sets an
// identity's password can act as that identity.
func TestSettingPasswordCannotEscalatePrivileges(t *testing.T) {
	b := newTableWithAdmin(t)
	b.mustApply("admin",
		setChange(&Grant{To: "team/lead", Role: "admin", Within: Under("team")}),
		setChange(&Grant{To: "team/worker", Role: "client", Within: Under("team")}),
		setChange(&Grant{To: "team/root", Role: "admin"}))
	b.mustApply("team/lead", setChange(passwordOf("team/worker", 1)))
	b.expectRejected(ErrDenied, "team/lead", setChange(passwordOf("team/root", 1)))
	b.mustApply("admin", setChange(passwordOf("team/root", 1)))
}
