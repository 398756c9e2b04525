package page

// Part is what an identity sees of the page whose rights are limited to some names.
type Part struct {
	// Version differs from that of every other part that the identity had: the tab then begins anew.
	Version uint64
	// Locks, Elections and Sessions have what is listed, the latter by their ids.
	Locks, Elections, Sessions Among
}

// among returns what the lists of a kind are limited to; nil: all is listed. A part has no locks of etcd's clients.
func (p *Part) among(kind int) *Among {
	if p == nil || kind >= kinds {
		return nil
	}
	return [...]*Among{&p.Locks, &p.Elections, &p.Sessions}[kind]
}

// list is a list that the request needs: of all things, or of those in its part.
func (q *Request) list(kind int, k Key) use {
	k.Among = q.part.among(kind)
	return use{kind, k}
}

// own reports whether a list is for this tab alone, and so forgotten with it.
func (u use) own() bool { return u.key.searches() || u.key.Among != nil }
