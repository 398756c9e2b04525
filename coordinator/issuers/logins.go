package issuers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/conch-lock/conch/rights"
)

// Entrance is where the browser of a person asks an issuer for a code.
type Entrance struct {
	Address string `json:"address"`
	Client  string `json:"client"` // the id of Conch there
	Scope   string `json:"scope"`  // to be asked for
}

// Tokens are what an issuer gives for a login.
type Tokens struct {
	ID      string `json:"id_token"`                // the credential for the cell
	Refresh string `json:"refresh_token,omitempty"` // brings the next ones; empty: none does
}

// Refusal is why an issuer gives no tokens, for the person who wants to log in. Other errors of logins are for operators.
type Refusal struct{ reason string }

// Error is the reason.
func (r *Refusal) Error() string { return r.reason }

// Enter returns where people log in at an issuer.
func Enter(ctx context.Context, issuer *rights.Issuer) (*Entrance, error) {
	to, err := clientOf(issuer)
	if err != nil {
		return nil, err
	}
	about, err := to.discover(ctx)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(about.Authorize, "https://") {
		return nil, errors.New("the discovery document has no https:// authorization_endpoint")
	}
	scopes := []string{"openid"}
	for _, s := range []string{"email", "profile", "offline_access"} {
		if slices.Contains(about.Scopes, s) || about.Scopes == nil && s != "offline_access" { // it need not tell them
			scopes = append(scopes, s)
		}
	}
	return &Entrance{Address: about.Authorize, Client: issuer.Audience, Scope: strings.Join(scopes, " ")}, nil
}

// Exchange gets the tokens for a code. redirect is the address to which the issuer sent the browser with it, and verifier
// the secret of who asked for it (PKCE).
func Exchange(ctx context.Context, issuer *rights.Issuer, code, verifier, redirect string) (*Tokens, error) {
	return ask(ctx, issuer, url.Values{"grant_type": {"authorization_code"}, "code": {code}, "code_verifier": {verifier}, "redirect_uri": {redirect}})
}

// Renew gets the next tokens.
func Renew(ctx context.Context, issuer *rights.Issuer, refresh string) (*Tokens, error) {
	t, err := ask(ctx, issuer, url.Values{"grant_type": {"refresh_token"}, "refresh_token": {refresh}})
	if err == nil && t.Refresh == "" {
		t.Refresh = refresh // it goes on
	}
	return t, err
}

func ask(ctx context.Context, issuer *rights.Issuer, form url.Values) (*Tokens, error) {
	to, err := clientOf(issuer)
	if err != nil {
		return nil, err
	}
	about, err := to.discover(ctx)
	if err != nil {
		return nil, err
	}
	form.Set("client_id", issuer.Audience)
	status, text, err := to.post(ctx, about.Token, form)
	if err != nil {
		return nil, err
	}
	var answer struct {
		Tokens
		Error       string `json:"error"`
		Description string `json:"error_description"`
	}
	if err := json.Unmarshal(text, &answer); err != nil {
		return nil, fmt.Errorf("%s returned HTTP status %d without a valid token response: %w", about.Token, status, err)
	}
	switch {
	case answer.Error == "invalid_client", answer.Error == "unauthorized_client", strings.Contains(answer.Description, "client_secret"):
		return nil, &Refusal{fmt.Sprintf("%s requires a client secret, which the web UI cannot use: "+
			"an administrator must register Conch there as a public client (PKCE, no secret). Provider error: %.50q %.300q", issuer.Name, answer.Error, answer.Description)}
	case answer.Error != "":
		return nil, &Refusal{fmt.Sprintf("%s rejected the login, try again: %.50q %.300q", issuer.Name, answer.Error, answer.Description)}
	case status != http.StatusOK:
		return nil, fmt.Errorf("%s returned HTTP status %d", about.Token, status)
	case !Is(answer.ID) || len(answer.ID) > MaxSize:
		return nil, fmt.Errorf("%s returned an ID token of %d bytes: it must be a signed JWT of at most %d bytes", about.Token, len(answer.ID), MaxSize)
	}
	return &answer.Tokens, nil
}

// Forget has an issuer forget what renews a login, if it offers that.
func Forget(ctx context.Context, issuer *rights.Issuer, refresh string) error {
	to, err := clientOf(issuer)
	if err != nil {
		return err
	}
	about, err := to.discover(ctx)
	if err != nil || about.Revoke == "" {
		return err
	}
	status, _, err := to.post(ctx, about.Revoke, url.Values{"token": {refresh}, "token_type_hint": {"refresh_token"}, "client_id": {issuer.Audience}})
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s returned HTTP status %d", about.Revoke, status)
	}
	return err
}
