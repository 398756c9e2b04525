package rbac

import "testing"

// TestIdentityStaysBlockedAfterItsRecordsAreRemoved checks that a blocked identity stays blocked when its records are removed, unless
// the same request unblocks it.
func TestIdentityStaysBlockedAfterItsRecordsAreRemoved(t *testing.T) {
	b := newTableWithAdmin(t)
	rm := Change{Item: &Identity{Name: "cert/ann"}, Remove: true}
	block, accept := setChange(&Identity{Name: "cert/ann", Blocked: true, ByCertificate: true}), setChange(&Identity{Name: "cert/ann"})
	for name, x := range map[string]struct {
		first, changes []Change
		blocked        bool
	}{
		"it is removed":           {[]Change{block}, []Change{rm}, true},
		"blocked and removed":     {[]Change{accept}, []Change{block, rm}, true},
		"removed and accepted":    {[]Change{block}, []Change{rm, accept}, false},
		"accepted and removed":    {[]Change{block}, []Change{accept, rm}, false},
		"removed without a block": {[]Change{accept}, []Change{rm}, false},
	} {
		t.Run(name, func(t *testing.T) {
			b.mustApply("admin", x.first...)
			b.mustApply("admin", b.table.KeepBlocks(x.changes)...)
			if b.table.Blocked("cert/ann") != x.blocked {
				t.Errorf("after the changes, Blocked(cert/ann) = %t, want %t", !x.blocked, x.blocked)
			}
			if i, _ := get[*Identity](b.table, KeyIdentity+"cert/ann"); x.blocked && !i.ByCertificate {
				t.Error("the blocked identity has ByCertificate = false, want its record unchanged")
			}
		})
	}
}

// TestIdentityWithoutPermissionsCanBeBlocked checks that a restored cell can block identities from the start, including an
// identity without any permissions.
func TestIdentityWithoutPermissionsCanBeBlocked(t *testing.T) {
	b := newTableWithAdmin(t)
	next, rows, err := b.table.Block([]string{"cert/ann", "team-a/cron"})
	if err != nil {
		t.Fatal(err)
	}
	if len(rows) < 2 {
		t.Errorf("Block returned %d rows, want at least 2", len(rows))
	}
	for _, identity := range []string{"cert/ann", "team-a/cron"} {
		if !next.Blocked(identity) {
			t.Errorf("Blocked(%s) = false after Block, want true", identity)
		}
	}
	if next.Restriction() == b.table.Restriction() {
		t.Errorf("Restriction() is still %v after Block, want a different value", next.Restriction())
	}
}
