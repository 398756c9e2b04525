package authn

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/coordinator/rbac"
)

const (
	// maxSSORequests is how many single sign-on requests a node forwards to issuers at a time. MaxSSORequestsPerAddress is how many
	// of them may come from one address, so that one client cannot keep all others from logging in.
	maxSSORequests           = 32
	MaxSSORequestsPerAddress = 8
	// ssoTimeout is how long an issuer may take to respond.
	ssoTimeout = 10 * time.Second
	// MaxSSORequestBytes limits the request body. It is generous, because some issuers put everything that they know about a login
	// into their tokens.
	MaxSSORequestBytes = 32 << 10
)

// SSOProxy is the HTTP handler for single sign-on (OIDC) in the web UI. The browser gets an authorization code from the issuer,
// and this node exchanges the code for tokens, so the issuer need not allow cross-origin requests. The node connects only to
// URLs that follow from the issuer's settings, never to a URL from a request.
type SSOProxy struct {
	auth     *Authenticator
	renewals issuers.Renewals

	mu       sync.Mutex
	inFlight int                  // requests that are being forwarded
	bySource map[netip.Prefix]int // inFlight for each client address
}

// NewSSOProxy returns the handler for the issuers of the cell that auth belongs to.
func NewSSOProxy(auth *Authenticator) *SSOProxy {
	return &SSOProxy{auth: auth, bySource: map[netip.Prefix]int{}}
}

// acquireSlot counts a request from an address until releaseSlot is called. It returns false if a limit is reached.
func (p *SSOProxy) acquireSlot(from netip.Prefix) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inFlight >= maxSSORequests || p.bySource[from] >= MaxSSORequestsPerAddress {
		return false
	}
	p.inFlight++
	p.bySource[from]++
	return true
}

func (p *SSOProxy) releaseSlot(from netip.Prefix) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inFlight--
	p.bySource[from]--
	if p.bySource[from] == 0 {
		delete(p.bySource, from)
	}
}

// ssoRequest requests the tokens of a login. With only a provider, it requests the address of the provider's login page.
type ssoRequest struct {
	Provider string `json:"provider"` // the name of an issuer
	Code     string `json:"code"`
	Verifier string `json:"verifier"` // the PKCE verifier for Code
	Refresh  string `json:"refresh"`  // a refresh token that renews a login, instead of Code
	Forget   string `json:"forget"`   // a refresh token to revoke
}

// ServeHTTP implements [http.Handler].
func (p *SSOProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := &ssoRequest{}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, MaxSSORequestBytes)).Decode(q); err != nil {
		httperror.WriteHTTP(w, apierror.Invalid("invalid JSON in the login request: %v", err))
		return
	}
	response, e := p.forward(r.Context(), q, r.Header.Get("Origin"))
	if e != nil {
		httperror.WriteHTTP(w, e)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(response) // a failure means that the client is gone
}

// forward passes a request to its issuer. origin is the origin of the web UI, to whose root the issuer redirects after a login.
func (p *SSOProxy) forward(ctx context.Context, q *ssoRequest, origin string) (any, *api.Error) {
	issuer := p.loginIssuer(q.Provider)
	if issuer == nil {
		return nil, apierror.Invalid(
			"single sign-on is not configured for provider %.100q: an administrator can add it with conch auth issuer add --client-id",
			q.Provider)
	}
	if q.Code != "" && origin == "" {
		return nil, apierror.Invalid(
			"only the web UI may send an OIDC authorization code to a node, and this request has no Origin header: use conch login --sso")
	}
	var from netip.Prefix
	if conn := ConnFrom(ctx); conn != nil {
		from = clientport.Source(conn.RemoteAddr())
	}
	if !p.acquireSlot(from) {
		return nil, apierror.Overloaded("too many concurrent single sign-on logins on this node (limit %d, or %d per address): retry later",
			maxSSORequests, MaxSSORequestsPerAddress)
	}
	defer p.releaseSlot(from)
	ctx, cancel := context.WithTimeout(ctx, ssoTimeout)
	defer cancel()
	var response any
	var err error
	switch {
	case q.Code != "":
		response, err = issuers.Exchange(ctx, issuer, q.Code, q.Verifier, origin+"/")
	case q.Refresh != "":
		response, err = p.renewals.Renew(ctx, issuer, q.Refresh)
	case q.Forget != "":
		response, err = struct{}{}, p.renewals.Revoke(ctx, issuer, q.Forget)
	default:
		response, err = issuers.Enter(ctx, issuer)
	}
	if refused := (*issuers.Rejection)(nil); errors.As(err, &refused) {
		return nil, apierror.Unauthenticated("%v", refused)
	}
	if err != nil {
		p.auth.loop.Log.Warn().Str("issuer", issuer.Name).Err(err).Msg("login failed: no valid response from the issuer")
		return nil, apierror.New(api.Code_UNAVAILABLE,
			"no valid response from issuer %s: retry, or ask an administrator to check this node's log", issuer.Name)
	}
	return response, nil
}

// loginIssuer returns the issuer with this name if the issuer offers single sign-on, and otherwise nil.
func (p *SSOProxy) loginIssuer(name string) *rbac.Issuer {
	for _, i := range p.auth.Table().Issuers() {
		if i.Login && i.Name == name {
			return i
		}
	}
	return nil
}
