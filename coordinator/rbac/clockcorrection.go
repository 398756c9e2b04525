package rbac

// SetBack corrects stored timestamps after the cell's wall clock, which had run ahead, is set back to millis. It caps the times
// of credentials and revocations at millis. Otherwise a revocation would reject new tokens, and would miss tokens created while
// the clock was wrong. Revoked tokens stay revoked. It returns the new table and the changed rows.
func (t *Table) SetBack(millis int64) (*Table, []Row) {
	var updated []Item
	t.Each(KeyCredential, "", func(_ string, x Item) bool {
		c := *x.(*Credential)
		latest := millis
		if t.revoked(&c) {
			latest--
		}
		if c.Created > latest {
			c.Created = latest
			updated = append(updated, &c)
		}
		return true
	})
	t.Each(KeyRevocation, "", func(_ string, x Item) bool {
		if r := *x.(*Revocation); r.Before > millis {
			r.Before = millis
			updated = append(updated, &r)
		}
		return true
	})
	if len(updated) == 0 {
		return t, nil
	}
	e := &editor{next: t.clone()}
	for _, x := range updated {
		e.put(x)
	}
	return e.next, e.rows
}
