package service

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/bounds"
)

// rbacHandler serves the requests that read the cell's identities, roles, quotas and other access control records.
type rbacHandler struct{ *eventLoop }

// whoAmI returns the identity of the caller's credential. It also works while authentication is disabled, so that clients can be
// configured beforehand.
func (a *rbacHandler) whoAmI(c *Call, _ *api.WhoAmIRequest) {
	a.reads.runAfterCatchUp(c, func() {
		t, now := a.machine().PermissionTable(), int64(a.machine().Now())
		who := c.Caller.Authenticate(t, now)
		if who.Rejection != nil {
			a.reject(c, who.Rejection)
			return
		}
		r := &api.WhoAmIResponse{Identity: who.Identity, Credential: who.Credential, Mode: api.RightsMode(t.Mode())}
		for _, rule := range t.RulesOf(who.Identity) {
			r.Rules = append(r.Rules, rule.String())
		}
		r.ExpiresInMs = a.credentialTTLMillis(c.Caller)
		r.Providers = loginProviders(t)
		a.reply(c, &api.Response{Result: &api.Response_WhoAmI{WhoAmI: r}})
	})
}

// loginProviders lists the single sign-on providers. It includes only data that a user's browser would see anyway.
func loginProviders(t *rbac.Table) (list []*api.LoginProvider) {
	for _, i := range t.Issuers() {
		if i.Login {
			list = append(list, &api.LoginProvider{Name: i.Name, Url: i.URL, Client: i.Audience, Authorities: i.CACerts})
		}
	}
	return list
}

// needsObserveAnyIdentity accepts the observe permission on any identity, because the response is filtered to what the caller
// may see.
func needsObserveAnyIdentity[Q any](*Q) machine.Access {
	n := machine.RequirePermission(rbac.Identities, rbac.Observe, rbac.Everything)
	n.Part = true
	return n
}

// accessForListRights leaves a request for a single name to the handler to authorize, since every identity may read its own
// records.
func accessForListRights(q *api.ListRightsRequest) machine.Access {
	if q.GetName() != "" {
		return machine.Access{}
	}
	n := needsObserveAnyIdentity(q)
	n.Own = q.GetItems() == api.RightsItems_RIGHTS_QUOTAS // an identity may list the quotas that apply to it
	return n
}

// itemMatchesName reports whether x is the role or issuer with the given name, or belongs to the identity with that name.
func itemMatchesName(name string, x rbac.Item) bool {
	switch x := x.(type) {
	case *rbac.Role:
		return x.Name == name
	case *rbac.Issuer:
		return x.Name == name
	}
	return rbac.Of(x) == name
}

// itemKeyPrefixes maps each kind of access control record to the prefix of its keys.
var itemKeyPrefixes = map[api.RightsItems]string{
	api.RightsItems_RIGHTS_ROLES: rbac.KeyRole, api.RightsItems_RIGHTS_GRANTS: rbac.KeyGrant,
	api.RightsItems_RIGHTS_IDENTITIES: rbac.KeyIdentity, api.RightsItems_RIGHTS_CREDENTIALS: rbac.KeyCredential,
	api.RightsItems_RIGHTS_PASSWORDS: rbac.KeyPassword,
	api.RightsItems_RIGHTS_QUOTAS:    rbac.KeyQuota,
	api.RightsItems_RIGHTS_ISSUERS:   rbac.KeyIssuer, api.RightsItems_RIGHTS_REVOCATIONS: rbac.KeyRevocation,
}

// rightsListing is the state of a request that lists one page of access control records.
type rightsListing struct {
	call           *Call
	request        *api.ListRightsRequest
	keyPrefix      string
	lastScannedKey string
	lastListedKey  string
	listPage[*api.RightsItem]
}

// listRights responds with one page of the access control records of one kind that the caller may see. Built-in roles come
// first.
func (a *rbacHandler) listRights(c *Call, q *api.ListRightsRequest) {
	limit, e := pageLimit(q.GetLimit())
	prefix, known := itemKeyPrefixes[q.GetItems()]
	if !known {
		e = apierror.Invalid("items: got %d: must be 0 (roles), 1 (grants), 2 (identities), 3 (credentials), 4 (quotas), 5 (passwords), 6 "+
			"(issuers) or 7 (revocations)", q.GetItems())
	}
	if e != nil {
		a.reject(c, e)
		return
	}
	if q.GetName() != "" && prefix != rbac.KeyCredential { // credentials are keyed by ID, not by name
		prefix += q.GetName()
	}
	w := &rightsListing{call: c, request: q, keyPrefix: prefix, lastScannedKey: string(q.GetAfter())}
	w.limit = limit
	a.reads.runAfterCatchUp(c, func() { a.continueListing(w) })
}

// continueListing scans the next batch of records, and responds once the page is complete.
func (a *rbacHandler) continueListing(w *rightsListing) {
	sees, e := a.visibleItemFilter(w.call, w.request)
	if e != nil {
		a.reject(w.call, e)
		return
	}
	name, unfinished := w.request.GetName(), false
	w.beginStep()
	a.machine().PermissionTable().Each(w.keyPrefix, w.lastScannedKey, func(key string, x rbac.Item) bool {
		if !w.countVisited(1) {
			unfinished = true
			return false
		}
		if (name == "" || itemMatchesName(name, x)) && sees(x) {
			if !w.add(a.encodeRightsItem(x)) {
				return false
			}
			w.lastListedKey = key
		}
		w.lastScannedKey = key
		return true
	})
	if unfinished {
		a.scheduleNextStep(w.call, func() { a.continueListing(w) })
		return
	}
	r := &api.ListRightsResponse{Revision: a.machine().Store().Revision()}
	if w.request.GetItems() == api.RightsItems_RIGHTS_ROLES && len(w.request.GetAfter()) == 0 {
		for _, role := range a.machine().BuiltInRoles() {
			if name == "" || name == role.Name {
				r.Items = append(r.Items, a.encodeRightsItem(role))
			}
		}
	}
	if w.hasMore {
		r.Next = []byte(w.lastListedKey)
	}
	r.Items = append(r.Items, w.list...)
	a.reply(w.call, &api.Response{Result: &api.Response_ListRights{ListRights: r}})
}

// visibleItemFilter returns a predicate for the records that a caller may see: all records of the identities that it may observe
// and, in a request by name, also its own roles and records.
func (a *rbacHandler) visibleItemFilter(c *Call, q *api.ListRightsRequest) (sees func(rbac.Item) bool, e *api.Error) {
	t := a.machine().PermissionTable()
	who := a.principalOf(c.Caller)
	own := q.GetName() != "" && who.Identity == q.GetName()
	if q.GetItems() == api.RightsItems_RIGHTS_ROLES {
		own = t.Has(who.Identity, q.GetName())
	}
	if own {
		return func(rbac.Item) bool { return true }, nil
	}
	if q.GetName() != "" && !who.Permissions.Some(needsObserveAnyIdentity(q).Needs[0]) { // a request without a name was already authorized
		if e := a.authorizer.recordDenial(t, c.Caller, who.checkPermissions(needsObserveAnyIdentity(q).Needs...)); e != nil {
			return nil, e
		}
	}
	return func(x rbac.Item) bool {
		quota, ok := x.(*rbac.Quota)
		return who.MayRead(x) || (ok && isOwnQuota(quota, who.Identity))
	}, nil
}

// isOwnQuota reports whether a quota limits an identity, or the job records under one of the identity's paths.
func isOwnQuota(q *rbac.Quota, identity string) bool {
	return q.Applies(identity) || q.Applies(rbac.Runs+identity)
}

// reportDenials responds with the node's counts of denied requests, for the identities that the caller may see.
func (a *rbacHandler) reportDenials(c *Call, _ *api.ReportRefusalsRequest) {
	r := a.cfg.Denials.Report()
	r.Node = a.cfg.NodeName
	who := a.principalOf(c.Caller)
	r.Refusals = slices.DeleteFunc(r.Refusals, func(x *api.Refusals) bool {
		names := rbac.Exactly(x.GetIdentity())
		if x.GetIdentity() == Others {
			names = rbac.Everything
		}
		return !who.May(rbac.Need{Kind: rbac.Identities, Verb: rbac.Observe, Names: names})
	})
	a.reply(c, &api.Response{Result: &api.Response_ReportRefusals{ReportRefusals: r}})
}

// nearlyExhaustedQuotas lists the exhausted and nearly exhausted quotas that apply to the caller, or that the caller may see.
func (a *rbacHandler) nearlyExhaustedQuotas(c Caller) (list []*api.RightsQuota) {
	t := a.machine().PermissionTable()
	if !t.Limits() {
		return nil
	}
	who, viewer := a.authInfoOf(c), a.principalOf(c)
	t.Each(rbac.KeyQuota, "", func(_ string, x rbac.Item) bool {
		q := x.(*rbac.Quota)
		if used := a.machine().Used(q.Of); q.NearLimit(used) && (viewer.MayRead(q) || isOwnQuota(q, who.Identity)) {
			list = append(list, encodeQuota(q, used))
		}
		return len(list) < bounds.MaxListedQuotas
	})
	own := &rbac.Quota{Of: who.Identity}
	for r := range own.Limits {
		own.Limits[r] = t.ForEach(who.Identity, rbac.Resource(r))
	}
	if used := a.machine().Used(who.Identity); own.NearLimit(used) {
		list = append(list, encodeQuota(own, used))
	}
	return list
}
