package rbac

import (
	"slices"
	"testing"
)

func tableOf(items ...Item) *Table {
	t := newTable()
	for _, x := range items {
		t.put(x)
	}
	return t
}

func TestTableKeepsWhatALaterTableHasWithdrawnAndGainsNothing(t *testing.T) {
	token := func(id, identity string) Item { return &Credential{ID: id, Identity: identity, Hash: [32]byte{id[0]}} }
	password := func(identity string, hash byte) Item { return &Password{Identity: identity, Hash: [32]byte{hash}} }
	grant := func(to, role string) Item { return &Grant{To: to, Role: role, Within: Everything} }
	unchanged := []Item{token("kept", "app"), grant("app", "client"), password("bob", 1), grant("ann", "reader")}
	old := tableOf(append(unchanged,
		token("leaked", "app"), password("ann", 1), grant("app", "reader"), grant("team/", "reader"),
		token("gone", "left"), grant("left", "client"), &Identity{Name: "left", ByCertificate: true},
		&Identity{Name: "unblocked", Blocked: true}, &Revocation{Of: "ci/", Before: 5}, &Revocation{Of: "lifted", Before: 5},
	)...)
	later := tableOf(append(unchanged,
		token("new", "app"), password("ann", 2), grant("intruder", "admin"),
		&Identity{Name: "cert/thief", Blocked: true, ByCertificate: true}, &Revocation{Of: "ci/", Before: 9},
	)...)
	want := tableOf(append(unchanged,
		grant("app", "reader"), grant("team/", "reader"),
		&Identity{Name: "unblocked", Blocked: true}, &Revocation{Of: "lifted", Before: 5},
		&Identity{Name: "cert/thief", Blocked: true}, &Revocation{Of: "ci/", Before: 9},
	)...)

	rows := func(table *Table) (list []string) {
		table.Each("", "", func(key string, x Item) bool {
			if key != KeySettings {
				list = append(list, key+" "+string(newTable().put(x)))
			}
			return true
		})
		return list
	}
	got, _ := old.Withdraw(old.WithdrawnIn(later))
	if !slices.Equal(rows(got), rows(want)) {
		t.Errorf("the table has the rows\n%q\nwant\n%q", rows(got), rows(want))
	}
	if changes := got.WithdrawnIn(later); len(changes) > 0 {
		t.Errorf("a second comparison finds %d changes, want none", len(changes))
	}
}
