// Package sso implements single sign-on with OpenID Connect (OIDC), in a browser on this machine or with a device code.
//
// A login yields an ID token, which is the user's credential because the cell trusts its issuer. The ID token lasts minutes or
// hours. A refresh token renews it until the provider rejects the renewal.
//
// A [Renewer] renews a saved login in the background:
//
//  1. When a quarter of the token's lifetime is left, it takes the login's file lock.
//  2. It rereads the login, and stops if another process has renewed the login meanwhile.
//  3. It sends the refresh token. From here on the process must not exit, because a refresh token may be valid only once.
//  4. It saves the new tokens, or the time of the failure, and releases the lock.
package sso

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/conch-lock/conch/coordinator/issuers"
)

// requestTimeout limits each HTTP request to a provider.
const requestTimeout = 15 * time.Second

// Provider is an OIDC provider at which users log in.
type Provider struct {
	Name     string `json:"name"` // the issuer's name in the cell, which is the prefix of its identities
	URL      string `json:"url"`
	ClientID string `json:"client"` // Conch's OIDC client ID at the provider
	// ClientSecret is empty for a public client. It is saved with the login for renewals, and is sent only to the provider.
	ClientSecret string `json:"client_secret,omitempty"`
	// The PEM certificates that verify the provider's server; if empty, the system's CAs are used.
	CACerts string `json:"authorities,omitempty"`
}

// identifyClient adds the client's ID and secret to a request for the provider.
func (p Provider) identifyClient(form url.Values) {
	form.Set("client_id", p.ClientID)
	if p.ClientSecret != "" {
		form.Set("client_secret", p.ClientSecret)
	}
}

// Login holds the tokens that a provider has issued to a user.
type Login struct {
	Provider     Provider  `json:"provider"`
	Token        string    `json:"-"` // the ID token, which is the credential for the cell
	Issued       time.Time `json:"issued"`
	Expires      time.Time `json:"expires"`
	RefreshToken string    `json:"refresh,omitempty"` // renews the ID token; if empty, the user must log in again after it expires
	Failed       time.Time `json:"failed,omitzero"`   // when a renewal last failed; zero if none has failed since the token was issued
}

// The limits on the pause after a failed renewal.
const (
	minRetryInterval = time.Second
	maxRetryInterval = 30 * time.Second
)

// renewalDue returns when to renew the login: when a quarter of its lifetime is left, and not right after a failed renewal.
func (l *Login) renewalDue() time.Time {
	lifetime := l.Expires.Sub(l.Issued)
	due := l.Expires.Add(-lifetime / 4)
	if retry := l.Failed.Add(min(max(lifetime/20, minRetryInterval), maxRetryInterval)); retry.After(due) {
		return retry
	}
	return due
}

// providerClient sends requests to a provider whose endpoints have been discovered.
type providerClient struct {
	Provider
	ctx       context.Context // carries the HTTP client for the oidc and oauth2 packages
	client    *http.Client
	discovery *oidc.Provider
	oauth     oauth2.Config
	prompt    string // the prompt parameter of authorization requests; empty if it must be left out
}

// discover fetches the provider's endpoints and supported scopes through OIDC discovery.
func (p Provider) discover(ctx context.Context) (*providerClient, error) {
	if !strings.HasPrefix(p.URL, "https://") {
		return nil, fmt.Errorf("the URL of the provider %s must start with https://, got %s", p.Name, p.URL)
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if p.CACerts != "" {
		conf.RootCAs = x509.NewCertPool()
		conf.RootCAs.AppendCertsFromPEM([]byte(p.CACerts))
	}
	transport := &http.Transport{TLSClientConfig: conf, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	client := &http.Client{Transport: transport, Timeout: requestTimeout}
	ctx = oidc.ClientContext(ctx, client)
	found, err := oidc.NewProvider(ctx, p.URL)
	if err != nil {
		return nil, fmt.Errorf("OIDC discovery at %s failed: %w", p.URL, err)
	}
	var metadata issuers.LoginMetadata
	if err := found.Claims(&metadata); err != nil {
		return nil, err
	}
	oauth := oauth2.Config{ClientID: p.ClientID, Endpoint: found.Endpoint(), Scopes: metadata.Scopes()}
	return &providerClient{Provider: p, ctx: ctx, client: client, discovery: found, oauth: oauth, prompt: metadata.Prompt()}, nil
}

// authorizationOptions returns the parameters that both login flows send: the PKCE challenge for verifier, and the prompt.
func (s *providerClient) authorizationOptions(verifier string) []oauth2.AuthCodeOption {
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(verifier)}
	if s.prompt != "" {
		options = append(options, oauth2.SetAuthURLParam("prompt", s.prompt))
	}
	return options
}

// verifyLogin verifies the ID token in the provider's response, including its nonce if one is given, and returns the Login.
func (s *providerClient) verifyLogin(tokens *tokenResponse, nonce string) (*Login, error) {
	return s.newLogin(tokens, &oidc.Config{ClientID: s.ClientID}, nonce)
}

// newLogin is like verifyLogin, with the given checks of the ID token.
func (s *providerClient) newLogin(tokens *tokenResponse, checks *oidc.Config, nonce string) (*Login, error) {
	if tokens.IDToken == "" {
		return nil, fmt.Errorf("%s returned no ID token: log in again", s.URL)
	}
	id, err := s.discovery.VerifierContext(s.ctx, checks).Verify(s.ctx, tokens.IDToken)
	if err != nil {
		return nil, fmt.Errorf("invalid ID token from %s: %w", s.URL, err)
	}
	if nonce != "" && id.Nonce != nonce {
		return nil, errors.New("the ID token belongs to another login attempt: log in again")
	}
	return &Login{
		Provider:     s.Provider,
		Token:        tokens.IDToken,
		Issued:       time.Now(),
		Expires:      id.Expiry,
		RefreshToken: tokens.RefreshToken,
	}, nil
}
