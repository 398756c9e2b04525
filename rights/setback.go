package rights

// SetBack is for a cell whose wall time was ahead and is millis again: nothing was made later than that. Otherwise a
// revocation would refuse new tokens, and would not reach those that were made while the time was wrong. What is revoked
// stays so. It returns the next table and the rows that differ.
func (t *Table) SetBack(millis int64) (*Table, []Row) {
	var late []Item
	t.Each(KeyCredential, "", func(_ string, x Item) bool {
		c := *x.(*Credential)
		latest := millis
		if t.revoked(&c) {
			latest--
		}
		if c.Created > latest {
			c.Created = latest
			late = append(late, &c)
		}
		return true
	})
	t.Each(KeyRevocation, "", func(_ string, x Item) bool {
		if r := *x.(*Revocation); r.Before > millis {
			r.Before = millis
			late = append(late, &r)
		}
		return true
	})
	if len(late) == 0 {
		return t, nil
	}
	e := &editor{next: t.copy()}
	for _, x := range late {
		e.put(x)
	}
	return e.next, e.rows
}
