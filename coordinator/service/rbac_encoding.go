package service

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/password"
	"github.com/conch-lock/conch/sessions"
)

// This file converts access control records to and from their API messages.

// remainingMillis returns the milliseconds from now until end, both in cluster time. It returns 0 if end is unset or has passed.
func remainingMillis(end, now int64) uint64 {
	if end <= now {
		return 0
	}
	return max(1, millis(sessions.Duration(end-now)))
}

// encodeRightsItem encodes an access control record for a client. Hashes of tokens and passwords are never included.
func (a *rbacHandler) encodeRightsItem(x rbac.Item) *api.RightsItem {
	switch x := x.(type) {
	case *rbac.Role:
		r := &api.RightsRole{Name: x.Name, BuiltIn: x.IsBuiltIn()}
		for _, rule := range x.Rules {
			r.Rules = append(r.Rules, rule.String())
		}
		return &api.RightsItem{Item: &api.RightsItem_Role{Role: r}}
	case *rbac.Grant:
		g := &api.RightsGrant{Identity: x.To, Role: x.Role}
		if x.Within != rbac.Everything {
			g.Names = x.Within.String()
		}
		g.ExpiresInMs = remainingMillis(x.Until, int64(a.machine().Now()))
		return &api.RightsItem{Item: &api.RightsItem_Grant{Grant: g}}
	case *rbac.Identity:
		return &api.RightsItem{
			Item: &api.RightsItem_Identity{Identity: &api.RightsIdentity{Name: x.Name, Blocked: x.Blocked, ByCertificate: x.ByCertificate}},
		}
	case *rbac.Credential:
		return &api.RightsItem{Item: &api.RightsItem_Credential{Credential: a.encodeCredential(x)}}
	case *rbac.Password:
		return &api.RightsItem{Item: &api.RightsItem_Password{Password: &api.RightsPassword{Identity: x.Identity}}}
	case *rbac.Quota:
		return &api.RightsItem{Item: &api.RightsItem_Quota{Quota: encodeQuota(x, a.machine().Used(x.Of))}}
	case *rbac.Revocation:
		return &api.RightsItem{Item: &api.RightsItem_Revocation{Revocation: &api.RightsRevocation{Identity: x.Of, BeforeUnixMs: x.Before}}}
	}
	return encodeIssuer(x)
}

func (l *eventLoop) encodeCredential(x *rbac.Credential) *api.RightsCredential {
	now, used := int64(l.machine().Now()), l.machine().LastUse(x.ID)
	return &api.RightsCredential{
		Id:             x.ID,
		Identity:       x.Identity,
		CreatedUnixMs:  x.Created,
		ExpiresInMs:    remainingMillis(x.Expires, now),
		Expired:        x.Expires != 0 && x.Expires <= now,
		Login:          x.Login,
		LastUsedUnixMs: used.Millis,
		LastAddress:    used.Address,
	}
}

func encodeQuota(x *rbac.Quota, used rbac.Amounts) *api.RightsQuota {
	q := &api.RightsQuota{Identity: x.Of, Limits: encodeAmounts(x.Limits), Used: encodeAmounts(used)}
	if x.Each != (rbac.Amounts{}) {
		q.Each = encodeAmounts(x.Each)
	}
	return q
}

func encodeAmounts(x rbac.Amounts) *api.RightsAmounts {
	return &api.RightsAmounts{
		Sessions:          x[rbac.OpenSessions],
		Locks:             x[rbac.HeldLocks],
		Waiting:           x[rbac.WaitingClaims],
		RequestsPerSecond: x[rbac.RequestRate],
		Keys:              x[rbac.StoredKeys],
		KeyBytes:          x[rbac.KeyBytes],
	}
}

func decodeChangeRights(q *api.ChangeRightsRequest) (*machine.ChangeRights, *api.Error) {
	if n := len(q.GetChanges()); n < 1 || n > rbac.MaxChanges {
		return nil, apierror.Invalid("changes: got %d: must be between 1 and %d", n, rbac.MaxChanges)
	}
	op := &machine.ChangeRights{}
	for i, x := range q.GetChanges() {
		it, err := decodeRightsItem(x.GetItem())
		if err != nil {
			return nil, apierror.Invalid("changes[%d]: %v", i, err)
		}
		if it == nil {
			return nil, apierror.Invalid(
				"changes[%d]: the item is missing: set one of mode, role, grant, identity, credential, quota, password, issuer,"+
					" revocation or role_rule", i)
		}
		op.Changes = append(op.Changes, rbac.Change{Item: it, Remove: x.GetRemove()})
	}
	return op, nil
}

// decodeRightsItem decodes the record in a permission change. It returns nil if x is empty.
func decodeRightsItem(x *api.RightsItem) (rbac.Item, error) {
	switch x := x.GetItem().(type) {
	case *api.RightsItem_Mode:
		if _, known := api.RightsMode_name[int32(x.Mode)]; !known {
			return nil, fmt.Errorf("invalid mode %d: must be 0 (off), 1 (trial) or 2 (on)", x.Mode)
		}
		return &rbac.Settings{Mode: rbac.Mode(x.Mode)}, nil
	case *api.RightsItem_Role:
		r := &rbac.Role{Name: x.Role.GetName()}
		for _, text := range x.Role.GetRules() {
			rule, err := rbac.ParseRule(text)
			if err != nil {
				return nil, err
			}
			r.Rules = append(r.Rules, rule)
		}
		return r, nil
	case *api.RightsItem_Grant:
		lasts, err := lifetimeMicros(x.Grant.GetExpiresInMs())
		if err != nil {
			return nil, err
		}
		g := &rbac.Grant{To: x.Grant.GetIdentity(), Role: x.Grant.GetRole(), Until: lasts}
		if names := x.Grant.GetNames(); names != "" {
			g.Within, err = rbac.ParseNames(names)
			if err != nil {
				return nil, err
			}
		}
		return g, nil
	case *api.RightsItem_Identity:
		return &rbac.Identity{
			Name:          x.Identity.GetName(),
			Blocked:       x.Identity.GetBlocked(),
			ByCertificate: x.Identity.GetByCertificate(),
		}, nil
	case *api.RightsItem_Credential:
		return decodeCredential(x.Credential)
	case *api.RightsItem_Password:
		return decodePassword(x.Password)
	case *api.RightsItem_Issuer:
		return decodeIssuer(x.Issuer)
	case *api.RightsItem_Revocation:
		return &rbac.Revocation{Of: x.Revocation.GetIdentity(), Before: x.Revocation.GetBeforeUnixMs()}, nil
	case *api.RightsItem_RoleRule:
		rule, err := rbac.ParseRule(x.RoleRule.GetRule())
		return &rbac.RoleRule{Role: x.RoleRule.GetRole(), Rule: rule}, err
	case *api.RightsItem_Quota:
		l := x.Quota.GetLimits()
		each := x.Quota.GetEach()
		if each.GetRequestsPerSecond()|each.GetKeys()|each.GetKeyBytes() != 0 {
			return nil, errors.New(
				"invalid per-identity quota (field `each`): only sessions, locks and waiting requests can be limited per identity")
		}
		return &rbac.Quota{
			Of: x.Quota.GetIdentity(),
			Limits: rbac.Amounts{
				rbac.OpenSessions: l.GetSessions(), rbac.HeldLocks: l.GetLocks(), rbac.WaitingClaims: l.GetWaiting(),
				rbac.RequestRate: l.GetRequestsPerSecond(),
				rbac.StoredKeys:  l.GetKeys(), rbac.KeyBytes: l.GetKeyBytes(),
			},
			Each: rbac.Amounts{
				rbac.OpenSessions:  each.GetSessions(),
				rbac.HeldLocks:     each.GetLocks(),
				rbac.WaitingClaims: each.GetWaiting(),
			},
		}, nil
	}
	return nil, nil
}

func decodeCredential(x *api.RightsCredential) (rbac.Item, error) {
	c := &rbac.Credential{ID: x.GetId(), Identity: x.GetIdentity()}
	if n := len(x.GetHash()); n != 0 && n != len(c.Hash) {
		return nil, fmt.Errorf("hash: got %d bytes: must be the %d bytes of a SHA-256 hash", n, len(c.Hash))
	}
	copy(c.Hash[:], x.GetHash())
	var err error
	c.Expires, err = lifetimeMicros(x.GetExpiresInMs())
	return c, err
}

// lifetimeMicros converts the lifetime of a credential or grant into microseconds.
func lifetimeMicros(ms uint64) (int64, error) {
	const maxMillis = 100 * 365 * 24 * 3600 * 1000
	if ms > maxMillis {
		return 0, fmt.Errorf("expires_in_ms: got %d: must be at most %d", ms, uint64(maxMillis))
	}
	return int64(ms) * 1000, nil
}

// decodePassword decodes a password hash. A request that removes a password needs only the identity.
func decodePassword(x *api.RightsPassword) (rbac.Item, error) {
	p := &rbac.Password{Identity: x.GetIdentity(), KiB: x.GetMemoryKib(), Passes: x.GetPasses(), Threads: uint8(min(x.GetThreads(), 255))}
	if len(x.GetHash()) == 0 {
		return p, nil
	}
	if len(x.GetHash()) != len(p.Hash) || len(x.GetSalt()) != len(p.Salt) {
		return nil, fmt.Errorf("invalid password hash: got a hash of %d bytes and a salt of %d, expected %d and %d bytes",
			len(x.GetHash()), len(x.GetSalt()), len(p.Hash), len(p.Salt))
	}
	copy(p.Hash[:], x.GetHash())
	copy(p.Salt[:], x.GetSalt())
	return p, password.Cost{KiB: p.KiB, Passes: p.Passes, Threads: p.Threads}.Check()
}

func encodeChangeRights(_ *Service, _ *Call, p machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_ChangeRights{ChangeRights: &api.ChangeRightsResponse{Revision: p.Revision}}}
}

func encodeIssuer(x rbac.Item) *api.RightsItem {
	i, ok := x.(*rbac.Issuer)
	if !ok {
		return &api.RightsItem{}
	}
	return &api.RightsItem{Item: &api.RightsItem_Issuer{Issuer: &api.RightsIssuer{
		Name: i.Name, Url: i.URL, Audience: i.Audience, Claim: i.Claim, Keys: i.Keys, KeysUrl: i.KeysURL, Authorities: i.CACerts,
		Login: i.Login,
	}}}
}

func decodeIssuer(x *api.RightsIssuer) (rbac.Item, error) {
	return &rbac.Issuer{
		Name: x.GetName(), URL: x.GetUrl(), Audience: x.GetAudience(), Claim: x.GetClaim(),
		Keys: x.GetKeys(), KeysURL: x.GetKeysUrl(), CACerts: x.GetAuthorities(),
		Apart: true, Login: x.GetLogin(),
	}, nil
}
