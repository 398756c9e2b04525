package sso

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// End has the provider forget the refresh token of a login, if it offers that. The ID token stays valid until
// its own end.
func (l *Login) End(ctx context.Context) error {
	if l.Refresh == "" {
		return nil
	}
	s, err := l.Provider.begin(ctx)
	if err != nil {
		return err
	}
	var about struct {
		Revocation string `json:"revocation_endpoint"`
	}
	if err := s.found.Claims(&about); err != nil || about.Revocation == "" {
		return err
	}
	form := url.Values{"token": {l.Refresh}, "token_type_hint": {"refresh_token"}, "client_id": {l.Provider.Client}}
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
