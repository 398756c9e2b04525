package frontend

import (
	"context"
	"net/http"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// Authenticate returns the access token for a name and a password, or UNAUTHENTICATED. An access token or a JWT in place of
// the password is accepted with any name. Equal logins on one node share one password hash and one access token.
func (c Client) Authenticate(ctx context.Context, name, password string) (string, *api.Error) {
	if !coordinator.IsCredential(password) {
		r, e := DoIdempotent[*api.LoginResponse](ctx, c.withCredential(""), &api.LoginRequest{Identity: name, Password: password})
		return r.GetToken(), e
	}
	who, e := DoIdempotent[*api.WhoAmIResponse](ctx, c.withCredential(password), &api.WhoAmIRequest{})
	if e != nil {
		return "", e
	}
	if who.GetIdentity() == rbac.Anonymous {
		return "", Errorf(api.Code_UNAUTHENTICATED, "the access token is not valid: create a new access token")
	}
	return password, nil
}

// Login is [Client.Authenticate] for protocols whose clients cannot be told that authentication is disabled. A wrong password
// is rejected only while access control is enforced. Otherwise the credential is empty, so that clients keep working
// that still send the password of their previous server.
func (c Client) Login(ctx context.Context, name, password string) (credential string, _ *api.Error) {
	mode, e := c.AuthMode(ctx)
	if e != nil {
		return "", e
	}
	if coordinator.IsCredential(password) && mode != api.RightsMode_RIGHTS_ON {
		return password, nil // each request checks it
	}
	if mode == api.RightsMode_RIGHTS_OFF {
		return "", nil
	}
	credential, e = c.Authenticate(ctx, name, password)
	if code := e.GetCode(); mode == api.RightsMode_RIGHTS_TRIAL && (code == api.Code_UNAUTHENTICATED || code == api.Code_INVALID_ARGUMENT) {
		return "", nil
	}
	return credential, e
}

// AuthMode returns whether access control is disabled, in dry-run mode, or enforced.
func (c Client) AuthMode(ctx context.Context) (api.RightsMode, *api.Error) {
	who, e := DoIdempotent[*api.WhoAmIResponse](ctx, c.withCredential(""), &api.WhoAmIRequest{})
	return who.GetMode(), e
}

// withCredential returns a client at the same address that presents only this credential, and no certificate.
func (c Client) withCredential(credential string) Client {
	c.Who = c.Who.WithOnlyCredential(credential)
	return c
}

// HTTPClient returns the client that sent a request. Its credential is token, unless that is empty. Otherwise the credential
// comes from the Authorization header: an access token, or a name and a password.
func HTTPClient(local *coordinator.Local, cell string, r *http.Request, token string) (c Client, e *api.Error) {
	c = Client{Local: local, Cell: cell}
	c.Who, _ = coordinator.CallerOf(r.Context())
	name, password, basic := r.BasicAuth()
	if token == "" && !basic {
		return c, nil
	}
	c.Who = coordinator.Caller{Address: c.Who.Address, Conn: c.Who.Conn, Credential: token, Headers: c.Who.Headers}
	if token == "" {
		c.Who.Credential, e = c.Login(r.Context(), name, strings.TrimRight(password, "\r\n"))
	}
	c.Who = local.Identify(r.Context(), c.Who)
	return c, e
}
