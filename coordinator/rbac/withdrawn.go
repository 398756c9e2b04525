package rbac

import "strings"

// WithdrawnIn returns the changes that withdraw from t what a later table of the same cell has withdrawn: its revoked access tokens,
// its removed or replaced passwords, its revocations, its blocks, and all records of its removed identities. No change adds access.
func (t *Table) WithdrawnIn(later *Table) (changes []Change) {
	remaining := map[string]bool{} // the identities that still have a record
	later.Each("", "", func(_ string, x Item) bool {
		switch x := x.(type) {
		case *Credential, *Password, *Grant:
			remaining[x.subject()] = true
		case *Identity:
			remaining[x.Name] = true
			if x.Blocked && !t.Blocked(x.Name) {
				old, had := get[*Identity](t, x.Key())
				changes = append(changes, Change{Item: &Identity{Name: x.Name, Blocked: true, ByCertificate: had && old.ByCertificate}})
			}
		case *Revocation:
			if old, had := get[*Revocation](t, x.Key()); !had || old.Before < x.Before {
				changes = append(changes, Change{Item: x})
			}
		}
		return true
	})
	t.Each("", "", func(_ string, x Item) bool {
		isGone := false
		switch x := x.(type) {
		case *Credential: // A restore ends all logins anyway.
			kept := later.Credential(x.ID)
			isGone = !x.Login && (kept == nil || kept.Hash != x.Hash)
		case *Password:
			kept := later.Password(x.Identity)
			isGone = kept == nil || kept.Hash != x.Hash
		case *Grant:
			isGone = !remaining[x.To] && !strings.HasSuffix(x.To, "/")
		case *Identity:
			isGone = !remaining[x.Name] && !x.Blocked
		}
		if isGone {
			changes = append(changes, Change{Item: x, Remove: true})
		}
		return true
	})
	return changes
}

// Withdraw applies the result of [Table.WithdrawnIn]. It returns the new table and the changed rows.
func (t *Table) Withdraw(changes []Change) (*Table, []Row) {
	e := &editor{next: t.clone(), restrictsAccess: true}
	for _, c := range changes {
		if c.Remove {
			e.remove(c.Item.Key())
		} else {
			e.put(c.Item)
		}
	}
	e.finish()
	return e.next, e.rows
}
