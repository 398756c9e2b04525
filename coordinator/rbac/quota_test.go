package rbac

import (
	"strings"
	"testing"
)

func testQuota(of string, r Resource, n uint64) *Quota {
	q := &Quota{Of: of}
	q.Limits[r] = n
	return q
}

func TestUnauthorizedOrInvalidQuotaChangesAreRejected(t *testing.T) {
	b := newTableWithAdmin(t)
	b.mustApply("admin", setChange(testCredential("t1", "team-a/admin")),
		setChange(&Grant{To: "team-a/admin", Role: "admin", Within: Under("team-a")}))
	b.mustApply("admin", setChange(testQuota("team-a/", OpenSessions, 10)), setChange(testQuota(Everybody, HeldLocks, 10)),
		setChange(testQuota("/registry/", StoredKeys, 5)))
	restricted, changes := b.table.Restriction(), b.table.Changes()

	// The administrator of a path can change the quotas within the path, but not the quota of the path itself.
	b.expectRejected(ErrDenied, "team-a/admin", setChange(testQuota("team-a/", OpenSessions, 11)))
	b.expectRejected(ErrDenied, "team-a/admin", removeChange(testQuota("team-a/", OpenSessions, 0)))
	b.expectRejected(ErrDenied, "team-a/admin", setChange(testQuota(Everybody, OpenSessions, 11)))
	b.expectRejected(ErrDenied, "team-a/admin", setChange(testQuota("team-b", OpenSessions, 11)))
	b.mustApply("team-a/admin", setChange(testQuota("team-a/ci/", OpenSessions, 20)), setChange(testQuota("team-a/cron", OpenSessions, 1)))
	b.expectRejected(ErrMissing, "admin", removeChange(testQuota("team-c/", OpenSessions, 0)))
	b.mustApply("admin", removeChange(testQuota(Everybody, OpenSessions, 0)))
	if n := b.table.Quotas(); n != 4 {
		t.Errorf("the table has %d quotas, want 4", n)
	}
	if q := b.table.Quota(Everybody); q != nil {
		t.Errorf("the removed quota is %+v, want nil", q)
	}
	if n := b.table.Quota("team-a/ci/").Limits[OpenSessions]; n != 20 {
		t.Errorf("the session limit of team-a/ci/ is %d, want 20", n)
	}
	if b.table.Restriction() != restricted {
		t.Errorf("Restriction is %v after quota changes, want it unchanged at %v", b.table.Restriction(), restricted)
	}
	if n := b.table.Changes() - changes; n != 2 {
		t.Errorf("Changes increased by %d after the quota changes, want 2", n)
	}

	for of, want := range map[string]string{
		"":           "a path like team-a/cron",
		"a//":        "a path like team-a/cron",
		"/registry/": "a path like team-a/cron", // No identity can be under this path.
		"a":          "",
		"a/b/":       "",
	} {
		err := (Change{Item: testQuota(of, OpenSessions, 1)}).check()
		wantError(t, `checking a quota of "`+of+`"`, err, want)
	}
	for want, q := range map[string]*Quota{
		"it has no limit":     {Of: "a"},
		"end it with a slash": testQuota("a", KeyBytes, 1),
		"at most":             testQuota("a", HeldLocks, MaxLimit+1),
	} {
		if err := (Change{Item: q}).check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("checking the quota %+v returned %v, want an error that contains %q", q, err, want)
		}
	}
}

func TestWideningQuotaPathReturnsItsParentPath(t *testing.T) {
	for _, chain := range []string{"a/b/c a/b/ a/ /", "anonymous /", "cert/x cert/ /", "/registry/x/ /registry/ /"} {
		names := strings.Fields(chain)
		for i, name := range names {
			want := ""
			if i+1 < len(names) {
				want = names[i+1]
			}
			if got := Wider(name); got != want {
				t.Errorf("Wider(%q) = %q, want %q", name, got, want)
			}
		}
	}
}
