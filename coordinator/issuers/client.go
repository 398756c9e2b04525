package issuers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/conch-lock/conch/rights"
)

// maxAnswer is how much an issuer may answer with, in bytes.
const maxAnswer = 256 << 10

// client speaks to the server of an issuer, and follows it to no other address.
type client struct {
	issuer *rights.Issuer
	http   *http.Client
}

func clientOf(issuer *rights.Issuer) (*client, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if issuer.Authorities != "" {
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM([]byte(issuer.Authorities)) {
			return nil, errors.New("the issuer's CA bundle contains no certificate")
		}
	}
	transport := &http.Transport{TLSClientConfig: conf, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return &client{issuer: issuer, http: &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error {
		return errors.New("the issuer responded with a redirect")
	}}}, nil
}

// discovery is what an issuer tells of itself (OpenID Connect Discovery).
type discovery struct {
	Issuer    string   `json:"issuer"`
	Keys      string   `json:"jwks_uri"`
	Authorize string   `json:"authorization_endpoint"`
	Token     string   `json:"token_endpoint"`
	Revoke    string   `json:"revocation_endpoint"`
	Scopes    []string `json:"scopes_supported"`
}

func (c *client) discover(ctx context.Context) (*discovery, error) {
	from := strings.TrimSuffix(c.issuer.URL, "/") + "/.well-known/openid-configuration"
	text, err := c.get(ctx, from)
	if err != nil {
		return nil, err
	}
	about := &discovery{}
	if err := json.Unmarshal(text, about); err != nil {
		return nil, fmt.Errorf("%s is not a valid OIDC discovery document: %w", from, err)
	}
	if about.Issuer != c.issuer.URL {
		return nil, fmt.Errorf("%s reports the issuer %.200q, expected %q", from, about.Issuer, c.issuer.URL)
	}
	return about, nil
}

// get returns what is at an address.
func (c *client) get(ctx context.Context, from string) ([]byte, error) {
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, err
	}
	status, text, err := c.do(q)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s returned HTTP status %d", from, status)
	}
	return text, err
}

// post sends a form, and returns the answer whatever its status.
func (c *client) post(ctx context.Context, to string, form url.Values) (status int, text []byte, err error) {
	if !strings.HasPrefix(to, "https://") {
		return 0, nil, fmt.Errorf("the issuer's endpoint %.200q must use https://", to)
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, to, strings.NewReader(form.Encode()))
	if err != nil {
		return 0, nil, err
	}
	q.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	q.Header.Set("Accept", "application/json")
	return c.do(q)
}

func (c *client) do(q *http.Request) (status int, text []byte, err error) {
	answer, err := c.http.Do(q)
	if err != nil {
		return 0, nil, err
	}
	defer answer.Body.Close()
	text, err = io.ReadAll(io.LimitReader(answer.Body, maxAnswer+1))
	if err == nil && len(text) > maxAnswer {
		err = fmt.Errorf("the response from %s exceeds %d bytes", q.URL, maxAnswer)
	}
	return answer.StatusCode, text, err
}
