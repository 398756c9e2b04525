// Package sso logs people in with the account that they have elsewhere, by OpenID Connect: in a browser on this
// machine, or with a code that they type on another one.
//
// What comes out is an ID token. It is the person's credential, since the cell trusts its issuer. It lasts for
// minutes or hours, and a refresh token brings the next one until the provider refuses that.
package sso

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// patience is how long one request to a provider may take.
const patience = 15 * time.Second

// Provider is where people log in.
type Provider struct {
	Name        string `json:"name"` // of the issuer in the cell, which begins the names of its identities
	URL         string `json:"url"`
	Client      string `json:"client"`                // the id of Conch there
	Authorities string `json:"authorities,omitempty"` // certify its server, as PEM; empty: those of the system do
}

// Login is what a person gets from a provider.
type Login struct {
	Provider Provider  `json:"provider"`
	Token    string    `json:"-"` // the credential for the cell
	Issued   time.Time `json:"issued"`
	Expires  time.Time `json:"expires"`
	Refresh  string    `json:"refresh,omitempty"` // brings the next token; empty: the person has to log in again
}

// Due reports whether a login should be renewed: a quarter of its time is left.
func (l *Login) Due(now time.Time) bool {
	return l.Refresh != "" && l.Expires.Sub(now) < l.Expires.Sub(l.Issued)/4
}

// session is a conversation with a provider.
type session struct {
	Provider
	ctx    context.Context // has client, for the libraries
	client *http.Client
	found  *oidc.Provider
	oauth  oauth2.Config
}

// begin asks a provider how it is spoken to.
func (p Provider) begin(ctx context.Context) (*session, error) {
	if !strings.HasPrefix(p.URL, "https://") {
		return nil, fmt.Errorf("the URL of the provider %s must start with https://, got %s", p.Name, p.URL)
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if p.Authorities != "" {
		conf.RootCAs = x509.NewCertPool()
		conf.RootCAs.AppendCertsFromPEM([]byte(p.Authorities))
	}
	transport := &http.Transport{TLSClientConfig: conf, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	client := &http.Client{Transport: transport, Timeout: patience}
	ctx = oidc.ClientContext(ctx, client)
	found, err := oidc.NewProvider(ctx, p.URL)
	if err != nil {
		return nil, fmt.Errorf("OIDC discovery at %s failed: %w", p.URL, err)
	}
	var about struct {
		Scopes []string `json:"scopes_supported"`
	}
	if err := found.Claims(&about); err != nil {
		return nil, err
	}
	s := &session{Provider: p, ctx: ctx, client: client, found: found, oauth: oauth2.Config{ClientID: p.Client, Endpoint: found.Endpoint()}}
	if about.Scopes == nil { // it need not tell them
		about.Scopes = []string{"email", "profile"}
	}
	for _, scope := range []string{oidc.ScopeOpenID, "email", "profile", oidc.ScopeOfflineAccess} {
		if scope == oidc.ScopeOpenID || slices.Contains(about.Scopes, scope) {
			s.oauth.Scopes = append(s.oauth.Scopes, scope)
		}
	}
	return s, nil
}

// login takes what the provider has issued, and checks that it is for this login.
func (s *session) login(token *oauth2.Token, nonce string) (*Login, error) {
	text, _ := token.Extra("id_token").(string)
	if text == "" {
		return nil, fmt.Errorf("%s returned no ID token: log in again", s.URL)
	}
	id, err := s.found.VerifierContext(s.ctx, &oidc.Config{ClientID: s.Client}).Verify(s.ctx, text)
	if err != nil {
		return nil, fmt.Errorf("invalid ID token from %s: %w", s.URL, err)
	}
	if nonce != "" && id.Nonce != nonce {
		return nil, errors.New("the ID token belongs to another login attempt: log in again")
	}
	return &Login{Provider: s.Provider, Token: text, Issued: time.Now(), Expires: id.Expiry, Refresh: token.RefreshToken}, nil
}

// Renew returns a login with the next token.
func (l *Login) Renew(ctx context.Context) (*Login, error) {
	s, err := l.Provider.begin(ctx)
	if err != nil {
		return nil, err
	}
	token, err := s.oauth.TokenSource(s.ctx, &oauth2.Token{RefreshToken: l.Refresh}).Token()
	if err != nil {
		return nil, fmt.Errorf("cannot refresh the login at %s: %w", l.Provider.URL, err)
	}
	return s.login(token, "") // it keeps the refresh token if there is no new one
}

// ByCode logs a person in who types a code on any device with a browser. show tells them where, and the code.
func (p Provider) ByCode(ctx context.Context, show func(address, code string)) (*Login, error) {
	s, err := p.begin(ctx)
	if err != nil {
		return nil, err
	}
	if s.oauth.Endpoint.DeviceAuthURL == "" {
		return nil, fmt.Errorf("%s does not support login with a device code: log in on a machine with a browser", p.URL)
	}
	asked, err := s.oauth.DeviceAuth(s.ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot get a device code from %s: %w", p.URL, err)
	}
	show(asked.VerificationURI, asked.UserCode)
	token, err := s.oauth.DeviceAccessToken(s.ctx, asked)
	if err != nil {
		return nil, fmt.Errorf("login at %s failed: %w", p.URL, err)
	}
	return s.login(token, "")
}
