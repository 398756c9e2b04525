package rbac

import "slices"

// Administrator is the identity that gets all permissions in a new cell and after a reset.
const Administrator = "admin"

// Root is the name that etcd clients use for the [Administrator].
const Root = "root"

// Reset restores access for operators who are locked out. It removes all records of the identity [Administrator], including a
// block, and gives it the admin role and the new credential c. It returns the new table and the changed rows.
func (t *Table) Reset(at Moment, c *Credential) (*Table, []Row, error) {
	if err := c.check(); err != nil {
		return nil, nil, reject(ErrInvalid, "%v", err)
	}
	next := t.clone()
	e := &editor{next: next, at: at, unrestricted: true, actor: Administrator, actorPermissions: All()}
	for _, key := range next.keysOfIdentity(Administrator) {
		if key != c.Key() {
			e.remove(key)
		}
	}
	for _, x := range []Item{&Credential{ID: c.ID, Identity: Administrator, Hash: c.Hash}, &Grant{To: Administrator, Role: "admin"}} {
		if err := e.apply(Change{Item: x}); err != nil {
			return nil, nil, err
		}
	}
	e.finish()
	return next, e.rows, nil
}

// KeepBlocks extends changes so that a blocked identity stays blocked when its records are removed. Otherwise the identity could
// authenticate again with a certificate or JWT, which need no record.
func (t *Table) KeepBlocks(changes []Change) (kept []Change) {
	last := map[string]*Identity{}
	for _, c := range changes {
		kept = append(kept, c)
		x, ok := c.Item.(*Identity)
		if !ok {
			continue
		}
		if !c.Remove {
			last[x.Name] = x
			continue
		}
		was := last[x.Name]
		if was == nil {
			was, _ = get[*Identity](t, x.Key())
		}
		if was != nil && was.Blocked {
			kept = append(kept, Change{Item: was})
		}
	}
	return kept
}

// Block blocks the named identities, whatever credentials they present. It returns the new table and the changed rows.
func (t *Table) Block(names []string) (*Table, []Row, error) {
	e := &editor{next: t.clone(), unrestricted: true}
	for _, name := range names {
		x := &Identity{Name: name}
		if has, ok := get[*Identity](t, x.Key()); ok {
			x.ByCertificate = has.ByCertificate
		}
		x.Blocked = true
		if err := e.apply(Change{Item: x}); err != nil {
			return nil, nil, err
		}
	}
	e.finish()
	return e.next, e.rows, nil
}

// ResetAll is like Reset, but also removes the credentials and passwords of all other identities, and revokes all JWTs issued so
// far. Roles, grants, quotas and blocks remain.
func (t *Table) ResetAll(at Moment, c *Credential) (*Table, []Row, error) {
	e := &editor{next: t.clone(), at: at}
	for _, kind := range []string{KeyCredential, KeyPassword} {
		var keys []string
		e.next.Each(kind, "", func(key string, _ Item) bool {
			keys = append(keys, key)
			return true
		})
		for _, key := range keys {
			e.remove(key)
		}
	}
	e.put(&Revocation{Of: Everybody, Before: at.Millis})
	e.finish()
	next, rows, err := e.next.Reset(at, c)
	return next, append(e.rows, rows...), err
}

// Administrators returns the identities, and the paths ending in a slash, that have a grant to change all access control
// records.
func (t *Table) Administrators() (list []string) {
	t.Each(KeyGrant, "", func(_ string, x Item) bool {
		g := x.(*Grant)
		role := t.Role(g.Role)
		if role != nil && newHeld(g.NarrowRules(role.Rules)).May(adminPermission) && !slices.Contains(list, g.To) {
			list = append(list, g.To)
		}
		return true
	})
	return list
}

// Age accounts for a period of by microseconds during which cluster time did not advance: it shortens the lifetime of all
// expiring credentials and grants by that amount, and ends all logins. It returns the new table and the changed rows.
func (t *Table) Age(by int64) (*Table, []Row) {
	var updated []Item
	logins := t.logins("")
	t.Each(KeyCredential, "", func(_ string, x Item) bool {
		if c := x.(*Credential); c.Expires != 0 && by > 0 && !c.Login {
			aged := *c
			aged.Expires = max(1, c.Expires-by)
			updated = append(updated, &aged)
		}
		return true
	})
	for _, g := range t.temporaryGrants() {
		aged := *g
		aged.Until = max(1, g.Until-by)
		if by > 0 {
			updated = append(updated, &aged)
		}
	}
	if len(updated)+len(logins) == 0 {
		return t, nil
	}
	e := &editor{next: t.clone(), restrictsAccess: true}
	for _, c := range updated {
		e.put(c)
	}
	for _, c := range logins {
		e.remove(c.Key())
	}
	e.finish()
	return e.next, e.rows
}
