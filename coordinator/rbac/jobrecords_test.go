package rbac

import "testing"

// TestLockPermissionAlsoCoversItsJobRecordButNoOtherKey checks that the permission to acquire a lock allows writing the record
// of its job's runs, but no other key.
func TestLockPermissionAlsoCoversItsJobRecordButNoOtherKey(t *testing.T) {
	b := newTableWithAdmin(t)
	b.mustApply("admin", setChange(&Role{"locker", []Rule{{Locks, Acquire, Everything}}}),
		setChange(&Role{"watcher", []Rule{{Locks, Observe, Everything}}}),
		setChange(&Grant{To: "job", Role: "locker", Within: Under("team-a")}), setChange(&Grant{To: "ann", Role: "watcher"}))
	for _, x := range []struct {
		who    string
		verb   Verbs
		key    string
		judged bool
	}{
		{"job", Write, "once/team-a/backup", true},
		{"job", Read, "once/team-a/backup", true},
		{"job", Write, "once/team-ab", false},
		{"job", Write, "once/", false},
		{"job", Write, "team-a/backup", false},
		{"ann", Read, "once/x", true},
		{"ann", Read, "oncf", false},
		{"ann", Write, "once/x", false},
	} {
		need := Need{Keys, x.verb, Exactly(x.key)}
		if got := b.table.EffectivePermissions(x.who).May(need); got != x.judged {
			t.Errorf("EffectivePermissions(%s).May(%v) = %t, want %t", x.who, need, got, x.judged)
		}
		if b.table.PermissionsOf(x.who).May(need) {
			t.Errorf("PermissionsOf(%s) allows %v, want only EffectivePermissions to cover job records", x.who, need)
		}
	}
	if !b.table.EffectivePermissions("ann").May(Need{Keys, Read, Beginning(Runs)}) {
		t.Error("an identity that may observe all locks may not list all jobs, want it allowed")
	}
}
