package rbac

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestMonitorObservesOnlyTheClusterAndOnCallOperatesJobs(t *testing.T) {
	b := newStoredTable(t)
	b.mustApply("", Change{Item: &Grant{To: "prometheus", Role: "monitor"}}, Change{Item: &Grant{To: "ann", Role: "on-call"}})
	record := Need{Keys, Write, Exactly(Runs + "shop/report")}
	for _, x := range []struct {
		identity string
		need     Need
		want     bool
	}{
		{"prometheus", ToAll(Cluster, Observe), true},
		{"prometheus", Need{Keys, Read, Exactly("terraform/prod")}, false},
		{"prometheus", Need{Keys, Read, record.Names}, false},
		{"ann", ToAll(Locks, Acquire), true},
		{"ann", ToAll(Locks, Break), true},
		{"ann", record, true},
		{"ann", Need{Keys, Write, Exactly("terraform/prod")}, false},
		{"ann", ToAll(Identities, Admin), false},
	} {
		if got := b.table.EffectivePermissions(x.identity).May(x.need); got != x.want {
			t.Errorf("%s may %v: got %v, want %v", x.identity, x.need, got, x.want)
		}
	}
}

func TestOwnRoleReplacesBuiltInRole(t *testing.T) {
	b := newStoredTable(t)
	grant, own := &Grant{To: "ann", Role: "on-call"}, &Role{Name: "on-call", Rules: []Rule{{Locks, Break, Under("shop")}}}
	b.mustApply("", Change{Item: grant})
	b.expectRejected(ErrMissing, "", Change{Item: own, Remove: true})
	before := b.table.Restriction()
	b.mustApply("", Change{Item: own})
	if b.table.PermissionsOf("ann").May(ToAll(Locks, Break)) || b.table.Restriction() == before {
		t.Error("the cell's own role did not restrict the holder of the built-in role")
	}
	if slices.ContainsFunc(b.table.BuiltInRoles(), func(r *Role) bool { return r.Name == own.Name }) || b.table.Role(own.Name).IsBuiltIn() {
		t.Error("the replaced role still counts as built in")
	}
	b.expectRejected(ErrInvalid, "", Change{Item: own, Remove: true}) // removing it would widen the grant
	b.mustApply("", Change{Item: grant, Remove: true}, Change{Item: own, Remove: true})
	if !b.table.Role(own.Name).IsBuiltIn() {
		t.Error("the built-in role did not return after the cell's own role was removed")
	}
}

func TestReplaceableRolesNeedTheirFeatureLevel(t *testing.T) {
	var table *Table
	grant, own := Change{Item: &Grant{To: "prometheus", Role: "monitor"}}, Change{Item: &Role{Name: "monitor"}}
	next, _, err := table.ChangeWithoutReplaceableRoles("", Moment{}, []Change{own, grant})
	if err != nil || next.Restriction() != 0 {
		t.Fatalf("granting the cell's own role returned %v and the restriction %d, want no error and 0", err, next.Restriction())
	}
	_, _, err = table.ChangeWithoutReplaceableRoles("", Moment{}, []Change{grant, own})
	if !errors.Is(err, ErrMissing) || !strings.Contains(err.Error(), "upgrade all nodes") {
		t.Errorf("granting the built-in role returned %v, want ErrMissing with the remedy", err)
	}
}

func TestTeamIsFoundByNameAndNotBySharedLocks(t *testing.T) {
	b := newStoredTable(t)
	for to, path := range map[string]string{"a/notify": "a", "k8s/a/": "a", "k8s/b/": "b", "both": "a"} {
		b.mustApply("", Change{Item: &Grant{To: to, Role: "client", Within: Under(path)}})
	}
	b.mustApply("", Change{Item: &Grant{To: "both", Role: "client", Within: Under("b")}})
	viewer := b.table.EffectivePermissions("a/notify")
	for identity, want := range map[string]bool{"a/new": true, "k8s/a/cron": false, "k8s/b/cron": false, "both": false, "other": false} {
		if got := IsInTeamOf(viewer, identity); got != want {
			t.Errorf("%s is in the team of a/notify: got %v, want %v", identity, got, want)
		}
	}
}
