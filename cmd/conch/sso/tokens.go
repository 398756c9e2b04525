package sso

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// maxResponseBytes limits the size of a response from a provider's token endpoint.
const maxResponseBytes = 1 << 20

// tokenResponse is a successful response from a provider's token endpoint.
type tokenResponse struct {
	IDToken      string `json:"id_token"`
	RefreshToken string `json:"refresh_token"`
}

// providerError is an error response from a provider's token endpoint.
type providerError struct {
	status      int    // the HTTP status
	Code        string `json:"error"` // empty if the response is not an OAuth error
	Description string `json:"error_description"`
}

func (e *providerError) Error() string {
	switch {
	case e.Code == "":
		return fmt.Sprintf("HTTP status %d without a valid token response", e.status)
	case e.Code == "invalid_client" || strings.Contains(e.Description, "client_secret"):
		return fmt.Sprintf("the provider returned %.100q: %.300q; if the client has a secret, pass it to conch login with --client-secret-file",
			e.Code, e.Description)
	case e.Description == "":
		return fmt.Sprintf("the provider returned %.100q", e.Code)
	}
	return fmt.Sprintf("the provider returned %.100q: %.300q", e.Code, e.Description)
}

// requestTokens sends one request to the token endpoint. If maySend is not nil, it is called once the
// connection is established, and the form is sent only if maySend returns true.
func (s *providerClient) requestTokens(ctx context.Context, form url.Values, maySend func() bool) (*tokenResponse, error) {
	s.identifyClient(form)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.oauth.Endpoint.TokenURL, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	if maySend != nil {
		req.Body = &gatedBody{req.Body, maySend}
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Accept", "application/json")
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return nil, err
	}
	return parseTokenResponse(resp.StatusCode, body)
}

// parseTokenResponse decodes a response from a token endpoint. Its error is always a *providerError.
func parseTokenResponse(status int, body []byte) (*tokenResponse, error) {
	var resp struct {
		tokenResponse
		providerError
	}
	if err := json.Unmarshal(body, &resp); err != nil || resp.Code != "" || status/100 != 2 {
		resp.status = status
		return nil, &resp.providerError
	}
	return &resp.tokenResponse, nil
}

// gatedBody is a request body that asks for permission before it yields any data.
type gatedBody struct {
	io.ReadCloser
	maySend func() bool // nil once the permission was given
}

func (b *gatedBody) Read(p []byte) (int, error) {
	if b.maySend != nil && !b.maySend() {
		return 0, errors.New("the request was canceled before it was sent")
	}
	b.maySend = nil
	return b.ReadCloser.Read(p)
}
