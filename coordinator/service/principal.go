package service

import "github.com/conch-lock/conch/coordinator/rbac"

// Principal is a client as access control and overload control see it: its identity and permissions under one version of the
// permission table, and the authentication mode of that table. While authentication is disabled, every client is anonymous and
// has all permissions, whatever credential it presents.
type Principal struct {
	*AuthInfo
	Mode rbac.Mode
}

// unrestricted describes every client while authentication is disabled.
var unrestricted = &AuthInfo{Identity: rbac.Anonymous, Permissions: rbac.All()}

// PrincipalOf returns the principal of a caller under a permission table at a cluster time. Any goroutine may call it.
func PrincipalOf(c Caller, t *rbac.Table, now int64) Principal {
	if !t.Mode().Enabled() {
		return Principal{AuthInfo: unrestricted}
	}
	return Principal{AuthInfo: c.Authenticate(t, now), Mode: t.Mode()}
}

// Decision is the result of authorizing a request.
type Decision uint8

// The decisions.
const (
	Allow     Decision = iota
	CountOnly          // dry-run mode: the request lacks a permission, and is counted as a denial but served
	Deny
)

// Authorize decides about a request that needs a valid credential, or none at all, and the given permissions.
func (p Principal) Authorize(needs ...rbac.Need) Decision {
	if p.AuthInfo == unrestricted || (p.Rejection == nil && p.Permissions.Missing(needs) == nil) {
		return Allow
	}
	return onViolation(p.Mode)
}

// onViolation returns the decision for a request that is not permitted.
func onViolation(m rbac.Mode) Decision {
	switch m {
	case rbac.Off:
		return Allow
	case rbac.Trial:
		return CountOnly
	}
	return Deny
}

// May reports whether the principal can use a permission: it has the permission, or permissions are not enforced. Unlike
// [Principal.Authorize], May treats a client with an invalid credential like an anonymous client.
func (p Principal) May(n rbac.Need) bool { return !p.Mode.Enforced() || p.Permissions.May(n) }

// LoginRequired reports whether permissions are enforced and the principal is anonymous.
func (p Principal) LoginRequired() bool { return p.Mode.Enforced() && p.Identity == rbac.Anonymous }

// MayRead reports whether the principal may read a record of the permission table.
func (p Principal) MayRead(x rbac.Item) bool { return !p.Mode.Enforced() || p.Permissions.MayRead(x) }
