package service

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/rights"
)

// permissions answers requests about the rights of the cell, and encodes them for clients.
type permissions struct{ *loop }

// whoAmI answers by the credential also while rights are off, so that clients can be prepared.
func (a *permissions) whoAmI(c *Call, _ *api.WhoAmIRequest) {
	a.reads.then(c, func() {
		t, now := a.machine().Rights(), int64(a.machine().Now())
		who := c.Caller.Under(t, now)
		if who.Refusal != nil {
			a.refuse(c, who.Refusal)
			return
		}
		r := &api.WhoAmIResponse{Identity: who.Identity, Credential: who.Credential, Mode: api.RightsMode(t.Mode())}
		for _, rule := range t.RulesOf(who.Identity) {
			r.Rules = append(r.Rules, rule.String())
		}
		r.ExpiresInMs = a.lasts(c.Caller)
		r.Providers = providers(t)
		a.reply(c, &api.Response{Result: &api.Response_WhoAmI{WhoAmI: r}})
	})
}

// providers lists where people can log in, with what their browsers see in any case.
func providers(t *rights.Table) (list []*api.LoginProvider) {
	for _, i := range t.Issuers() {
		if i.Login {
			list = append(list, &api.LoginProvider{Name: i.Name, Url: i.URL, Client: i.Audience, Authorities: i.Authorities})
		}
	}
	return list
}

// toListRights: any right over identities is enough, as the answer has only what the caller may see.
func toListRights[Q any](*Q) machine.Access {
	n := machine.Right(rights.Identities, rights.Observe, rights.Everything)
	n.Part = true
	return n
}

// toListItems: a request for one name is judged where it is answered, since all identities may ask for their own.
func toListItems(q *api.ListRightsRequest) machine.Access {
	if q.GetName() != "" {
		return machine.Access{}
	}
	n := toListRights(q)
	n.Own = q.GetItems() == api.RightsItems_RIGHTS_QUOTAS // those that apply to it
	return n
}

// isOf reports whether a record is the role or issuer of a name, or one of the identity.
func isOf(name string, x rights.Item) bool {
	switch x := x.(type) {
	case *rights.Role:
		return x.Name == name
	case *rights.Issuer:
		return x.Name == name
	}
	return rights.Of(x) == name
}

// itemKeys are the beginnings of the keys of each kind of items.
var itemKeys = map[api.RightsItems]string{
	api.RightsItems_RIGHTS_ROLES: rights.KeyRole, api.RightsItems_RIGHTS_GRANTS: rights.KeyGrant,
	api.RightsItems_RIGHTS_IDENTITIES: rights.KeyIdentity, api.RightsItems_RIGHTS_CREDENTIALS: rights.KeyCredential,
	api.RightsItems_RIGHTS_PASSWORDS: rights.KeyPassword,
	api.RightsItems_RIGHTS_QUOTAS:    rights.KeyQuota,
	api.RightsItems_RIGHTS_ISSUERS:   rights.KeyIssuer, api.RightsItems_RIGHTS_REVOCATIONS: rights.KeyRevocation,
}

// rightsWalk is a page of one kind of records in progress.
type rightsWalk struct {
	c      *Call
	q      *api.ListRightsRequest
	prefix string // of the keys
	after  string // the key that was looked at last
	last   string // the key of the last entry
	listPage[*api.RightsItem]
}

// listRights answers with a page of one kind of records: those that the caller may see. Built-in roles come first.
func (a *permissions) listRights(c *Call, q *api.ListRightsRequest) {
	limit, e := pageOf(q.GetLimit())
	prefix, known := itemKeys[q.GetItems()]
	if !known {
		e = refusal.Invalid("items: got %d: must be 0 (roles), 1 (grants), 2 (identities), 3 (credentials), 4 (quotas), 5 (passwords), 6 "+
			"(issuers) or 7 (revocations)", q.GetItems())
	}
	if e != nil {
		a.refuse(c, e)
		return
	}
	if q.GetName() != "" && prefix != rights.KeyCredential { // whose keys begin with an id
		prefix += q.GetName()
	}
	w := &rightsWalk{c: c, q: q, prefix: prefix, after: string(q.GetAfter())}
	w.limit = limit
	a.reads.then(c, func() { a.step(w) })
}

// step continues a page.
func (a *permissions) step(w *rightsWalk) {
	sees, e := a.sight(w.c, w.q)
	if e != nil {
		a.refuse(w.c, e)
		return
	}
	name, unfinished := w.q.GetName(), false
	w.begin()
	a.machine().Rights().Each(w.prefix, w.after, func(key string, x rights.Item) bool {
		if !w.look(1) {
			unfinished = true
			return false
		}
		if (name == "" || isOf(name, x)) && sees(x) {
			if !w.add(a.itemOf(x)) {
				return false
			}
			w.last = key
		}
		w.after = key
		return true
	})
	if unfinished {
		a.goOn(w.c, func() { a.step(w) })
		return
	}
	r := &api.ListRightsResponse{Revision: a.machine().Store().Revision()}
	if w.q.GetItems() == api.RightsItems_RIGHTS_ROLES && len(w.q.GetAfter()) == 0 {
		for _, role := range rights.BuiltIn() {
			if name == "" || name == role.Name {
				r.Items = append(r.Items, a.itemOf(role))
			}
		}
	}
	if w.more {
		r.Next = []byte(w.last)
	}
	r.Items = append(r.Items, w.list...)
	a.reply(w.c, &api.Response{Result: &api.Response_ListRights{ListRights: r}})
}

// sight returns which records a caller may see: all about identities that it may observe, and by name also the role
// that it has and what it is given itself.
func (a *permissions) sight(c *Call, q *api.ListRightsRequest) (sees func(rights.Item) bool, e *api.Error) {
	all := func(rights.Item) bool { return true }
	t := a.machine().Rights()
	if t.Mode() == rights.Off {
		return all, nil
	}
	who := a.standing(c.Caller)
	own := q.GetName() != "" && who.Identity == q.GetName()
	if q.GetItems() == api.RightsItems_RIGHTS_ROLES {
		own = t.Has(who.Identity, q.GetName())
	}
	if own {
		return all, nil
	}
	if q.GetName() != "" && !who.Held.Some(toListRights(q).Rights[0]) { // without a name the gate has judged it
		if e := a.gate.deny(t, c.Caller, who.lacks(toListRights(q).Rights...)); e != nil {
			return nil, e
		}
	}
	if t.Mode() != rights.On {
		return all, nil
	}
	return func(x rights.Item) bool {
		quota, ok := x.(*rights.Quota)
		return who.Held.Sees(x) || ok && quota.Applies(who.Identity)
	}, nil
}

// reportRefusals answers with the refusals of the identities that the caller may see.
func (a *permissions) reportRefusals(c *Call, _ *api.ReportRefusalsRequest) {
	r := a.cfg.Denials.Report()
	r.Node = a.cfg.NodeName
	if t := a.machine().Rights(); t.Mode() == rights.On {
		held := a.standing(c.Caller).Held
		r.Refusals = slices.DeleteFunc(r.Refusals, func(x *api.Refusals) bool {
			names := rights.Exactly(x.GetIdentity())
			if x.GetIdentity() == Others {
				names = rights.Everything
			}
			return !held.May(rights.Need{Kind: rights.Identities, Verb: rights.Observe, Names: names})
		})
	}
	a.reply(c, &api.Response{Result: &api.Response_ReportRefusals{ReportRefusals: r}})
}

// maxScarce is how many quotas the status of a cell names.
const maxScarce = 32

// scarce lists the quotas that are used up or nearly so: those that apply to a caller, and those that it
// may see.
func (a *permissions) scarce(c Caller) (list []*api.RightsQuota) {
	t := a.machine().Rights()
	if !t.Limits() {
		return nil
	}
	who := a.standing(c)
	t.Each(rights.KeyQuota, "", func(_ string, x rights.Item) bool {
		q := x.(*rights.Quota)
		if used := a.machine().Used(q.Of); q.Scarce(used) && (t.Mode() != rights.On || who.Held.Sees(q) || q.Applies(who.Identity)) {
			list = append(list, quotaOf(q, used))
		}
		return len(list) < maxScarce
	})
	own := &rights.Quota{Of: who.Identity}
	for r := range own.Limits {
		own.Limits[r] = t.ForEach(who.Identity, rights.Resource(r))
	}
	if used := a.machine().Used(who.Identity); own.Scarce(used) {
		list = append(list, quotaOf(own, used))
	}
	return list
}
