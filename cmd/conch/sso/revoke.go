package sso

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// Revoke revokes the login's refresh token, if the provider supports revocation. The ID token stays valid until it expires.
func (l *Login) Revoke(ctx context.Context) error {
	if l.RefreshToken == "" {
		return nil
	}
	s, err := l.Provider.discover(ctx)
	if err != nil {
		return err
	}
	var about struct {
		Revocation string `json:"revocation_endpoint"`
	}
	if err := s.discovery.Claims(&about); err != nil || about.Revocation == "" {
		return err
	}
	form := url.Values{"token": {l.RefreshToken}, "token_type_hint": {"refresh_token"}}
	s.identifyClient(form)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, about.Revocation, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	answer, err := s.client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returned HTTP status %d", about.Revocation, answer.StatusCode)
	}
	return nil
}
