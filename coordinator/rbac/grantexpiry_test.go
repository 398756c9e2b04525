package rbac

import (
	"slices"
	"testing"
)

// TestRoleGrantWithLifetimeExpires checks that a grant with a lifetime expires, does not count as the required permanent administrator,
// and can be extended, shortened or made permanent.
func TestRoleGrantWithLifetimeExpires(t *testing.T) {
	b := newTableWithAdmin(t)
	grant := func(lasts int64) Change { return setChange(&Grant{To: "ann", Role: "operator", Until: lasts}) }
	end := func(now int64) []*Grant {
		next, rows, over := b.table.EndGrants(now)
		if err := b.storeResult(next, rows, nil); err != nil {
			t.Fatal(err)
		}
		return over
	}
	wants := func(at int64) {
		t.Helper()
		if got, _ := b.table.NextEnd(); got != at {
			t.Errorf("NextEnd reports that the next role grant expires at %d, want %d", got, at)
		}
	}
	b.mustApply("admin", grant(500), setChange(&Grant{To: "bob", Role: "client", Until: 700}))
	wants(b.now + 500)
	if over := end(b.now + 499); len(over) != 0 || !b.table.Has("ann", "operator") {
		t.Errorf("before the expiry, the ended grants are %+v and Has(ann, operator) = %t, want none and true",
			over, b.table.Has("ann", "operator"))
	}
	before := b.table.AuthRevision()
	over := end(b.now + 500)
	if len(over) != 1 || over[0].To != "ann" {
		t.Errorf("the grants that ended are %+v, want only ann's", over)
	}
	if b.table.Has("ann", "operator") {
		t.Error("Has(ann, operator) = true after the role grant expired, want false")
	}
	if b.table.AuthRevision() == before {
		t.Errorf("AuthRevision is still %d after the grant expired, want it changed", before)
	}
	wants(b.now + 700)

	b.mustApply("admin", grant(900))
	b.mustApply("admin", grant(100))
	wants(b.now + 100)
	b.mustApply("admin", grant(0))
	if over := end(b.now + 10_000); len(over) != 1 || !b.table.Has("ann", "operator") {
		t.Errorf("after ann's grant was made permanent, %d grants ended and Has(ann, operator) = %t, want 1 and true",
			len(over), b.table.Has("ann", "operator"))
	}

	b.mustApply("admin", setChange(testCredential("c9", "eve")), setChange(&Grant{To: "eve", Role: "admin", Until: 900}))
	b.expectRejected(ErrDenied, "admin", removeChange(&Grant{To: "admin", Role: "admin"}))

	aged, rows := b.table.Age(899)
	at, _ := aged.NextEnd()
	if at != b.now+1 || !slices.ContainsFunc(rows, func(r Row) bool { return r.Key == (&Grant{To: "eve", Role: "admin"}).Key() }) {
		t.Errorf("after Age, the grant ends at %d and the changed rows are %v, want %d and a row for eve's grant", at, rows, b.now+1)
	}
}
