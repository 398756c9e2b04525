package machine

import (
	"strings"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/sessions"
)

// drawAuthRevision draws a AuthRevision, which is usually newer than all restrictions. The field is malformed below level 3.
func (w *entryGenerator) drawAuthRevision() uint64 {
	if w.level < 4 || w.drawInt(3, "judged") == 0 {
		return 0
	}
	return uint64(w.drawInt(4, "early")) * 1000
}

// drawSender draws the sender of a command, which is malformed below level 3.
func (w *entryGenerator) drawSender() *Sender {
	if w.level < 4 || w.drawInt(2, "asker") == 0 {
		return nil
	}
	return &Sender{Identity: w.drawOwner(), Address: "10.0.0.1:5", Node: "n1"}
}

// changeRights draws a change by an administrator, who exists from the first change on.
func (w *entryGenerator) changeRights() Op {
	o := &ChangeRights{By: "root", IsLocal: true}
	set := func(x rbac.Item) {
		o.Changes = append(o.Changes, rbac.Change{Item: x, Remove: w.drawInt(3, "remove") == 0})
	}
	if w.drawInt(8, "used") == 0 {
		return &Used{Tokens: []UsedToken{{w.drawOwner(), "10.0.0.1"}, {"l1", "10.0.0.2"}}}
	}
	if w.drawInt(3, "login") == 0 {
		l := rbac.Login{ID: []string{"l1", "l2"}[w.drawInt(2, "id")], Salt: [16]byte{1}}
		if w.drawInt(3, "used") > 0 {
			l.Identity = w.drawOwner()
		}
		return &Login{Login: l}
	}
	switch w.drawInt(8, "change") {
	case 4:
		set(&rbac.Password{Identity: w.drawOwner(), KiB: 1024, Passes: 1, Threads: 1, Salt: [16]byte{1}})
	case 0:
		o.Changes = []rbac.Change{
			{Item: &rbac.Credential{ID: "r", Identity: "root"}}, {Item: &rbac.Grant{To: "root", Role: "admin"}},
			{Item: &rbac.Settings{Mode: rbac.Mode(w.drawInt(3, "mode"))}},
		}
	case 1:
		set(&rbac.Grant{To: w.drawOwner(), Role: "client", Within: rbac.Exactly("a")})
	case 2:
		g := &rbac.Grant{To: w.drawOwner(), Role: "client"}
		if w.level >= 4 {
			g.Until = int64(w.drawInt(3, "until")) * int64(100*sessions.Millisecond)
		}
		set(g)
	case 3:
		set(&rbac.Credential{ID: w.drawOwner(), Identity: w.drawOwner(), Expires: int64(100 * sessions.Millisecond)})
	case 5:
		i := &rbac.Issuer{
			Name:     w.drawOwner()[:1],
			URL:      "https://x",
			Audience: []string{"conch", "app"}[w.drawInt(2, "audience")],
			Claim:    "sub",
		}
		if w.level >= 4 {
			i.Apart, i.Login = w.drawInt(4, "apart") > 0, w.drawInt(2, "login") == 0
		}
		set(i)
	default:
		set(w.drawQuota())
	}
	return o
}

// drawQuota draws small limits of a few resources.
func (w *entryGenerator) drawQuota() *rbac.Quota {
	q := &rbac.Quota{Of: []string{rbac.Everybody, rbac.Anonymous, "x", "y/", "y/z"}[w.drawInt(5, "of")]}
	for _, r := range []rbac.Resource{rbac.OpenSessions, rbac.HeldLocks, rbac.WaitingClaims} {
		q.Limits[r] = uint64(w.drawInt(6, "limit"))
	}
	if strings.HasSuffix(q.Of, "/") {
		q.Limits[rbac.StoredKeys], q.Limits[rbac.KeyBytes] = uint64(w.drawInt(4, "keys")), uint64(w.drawInt(400, "bytes"))
		if w.level >= 4 && w.drawInt(2, "of each") == 0 {
			q.Each[rbac.OpenSessions], q.Each[rbac.HeldLocks] = uint64(w.drawInt(4, "each")), uint64(w.drawInt(4, "each"))
		}
	}
	return q
}

func (w *entryGenerator) drawOwner() string { return []string{"x", "y/z"}[w.drawInt(2, "owner")] }
