package rbac

import (
	"fmt"
	"testing"
)

func TestCredentialExpiresSoonOnlyNearEndOfLifetime(t *testing.T) {
	const day = 24 * 3600 * 1_000_000
	for _, x := range []struct {
		lasts, old float64 // in days
		login      bool
		want       bool
	}{
		{90, 0, false, false}, {90, 75, false, false}, {90, 77, false, true}, {90, 91, false, false},
		{30, 0, false, false}, {30, 19, false, false}, {30, 21, false, true},
		{0.01, 0, false, false}, {0.01, 0.008, false, true}, {0, 1, false, false}, {1, 0.9, true, false},
	} {
		c := &Credential{Created: 1000, Expires: int64(x.lasts * day), Login: x.login}
		if got := c.ExpiresSoon(Moment{Now: int64(x.old * day), Millis: 1000 + int64(x.old*day/1000)}); got != x.want {
			t.Errorf("ExpiresSoon = %t for a lifetime of %v days at an age of %v days (login: %t), want %t",
				got, x.lasts, x.old, x.login, x.want)
		}
	}
}

// TestExpiringAccessTokensAreListedInOrderOfExpiry checks that expiring access tokens are listed in the order of their expiry, also after
// tokens were added and removed.
func TestExpiringAccessTokensAreListedInOrderOfExpiry(t *testing.T) {
	change := func(table *Table, id string, expires int64, remove bool) *Table {
		t.Helper()
		next, _, err := table.Change("", Moment{}, []Change{{Item: &Credential{ID: id, Identity: "x", Expires: expires}, Remove: remove}})
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	first := change(change(change(change(nil, "a", 30, false), "b", 20, false), "c", 0, false), "d", 10, false)
	second := change(change(first, "b", 0, true), "e", 25, false)
	for _, x := range []struct {
		table *Table
		now   int64
		want  string
	}{{first, 0, "[d b a]"}, {first, 10, "[b a]"}, {second, 0, "[d e a]"}, {nil, 0, "[]"}} {
		got := []string{}
		x.table.Expiring(x.now, func(c *Credential) bool {
			got = append(got, c.ID)
			return true
		})
		if fmt.Sprint(got) != x.want {
			t.Errorf("Expiring(%d) lists %v, want %s", x.now, got, x.want)
		}
	}
}

func TestNextExpiryCoversGrantsAccessTokensAndLogins(t *testing.T) {
	table := newTable()
	for _, x := range []Item{
		&Credential{ID: "a", Expires: 10}, &Credential{ID: "b", Expires: 20, Login: true}, &Credential{ID: "c"},
		&Credential{ID: "d", Expires: 40}, &Credential{ID: "e", Expires: 5, Login: true},
	} {
		table.put(x)
	}
	table.remove((&Credential{ID: "e"}).Key())
	withGrant := table.clone()
	withGrant.put(&Grant{To: "ann", Role: "client", Until: 30})
	for _, x := range []struct {
		table     *Table
		now, want int64
	}{{table, 0, 10}, {table, 10, 20}, {table, 20, 40}, {table, 40, 0}, {withGrant, 10, 20}, {withGrant, 20, 30}, {nil, 0, 0}} {
		if at, ok := x.table.NextExpiry(x.now); at != x.want || ok != (x.want != 0) {
			t.Errorf("NextExpiry(%d) = %d, %t, want %d", x.now, at, ok, x.want)
		}
	}
}
