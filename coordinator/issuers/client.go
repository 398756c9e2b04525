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

	"github.com/conch-lock/conch/coordinator/rbac"
)

// maxResponseBytes limits the size of an HTTP response from an issuer.
const maxResponseBytes = 256 << 10

// client is the HTTP client for one issuer. It does not follow redirects.
type client struct {
	issuer *rbac.Issuer
	http   *http.Client
}

func newClient(issuer *rbac.Issuer) (*client, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if issuer.CACerts != "" {
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM([]byte(issuer.CACerts)) {
			return nil, errors.New("the issuer's CA bundle contains no certificate")
		}
	}
	transport := &http.Transport{TLSClientConfig: conf, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return &client{issuer: issuer, http: &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error {
		return errors.New("the issuer responded with a redirect")
	}}}, nil
}

// discoveryDocument is an issuer's OpenID Connect Discovery metadata.
type discoveryDocument struct {
	Issuer                string `json:"issuer"`
	JWKSURI               string `json:"jwks_uri"`
	AuthorizationEndpoint string `json:"authorization_endpoint"`
	TokenEndpoint         string `json:"token_endpoint"`
	RevocationEndpoint    string `json:"revocation_endpoint"`
	LoginMetadata
}

func (c *client) discover(ctx context.Context) (*discoveryDocument, error) {
	address := strings.TrimSuffix(c.issuer.URL, "/") + "/.well-known/openid-configuration"
	body, err := c.get(ctx, address)
	if err != nil {
		return nil, err
	}
	doc := &discoveryDocument{}
	if err := json.Unmarshal(body, doc); err != nil {
		return nil, fmt.Errorf("%s is not a valid OIDC discovery document: %w", address, err)
	}
	if doc.Issuer != c.issuer.URL {
		return nil, &mismatchError{address: address, reported: doc.Issuer, configured: c.issuer.URL}
	}
	return doc, nil
}

// mismatchError reports a discovery document whose issuer URL is not the configured one.
type mismatchError struct{ address, reported, configured string }

func (e *mismatchError) Error() string {
	return fmt.Sprintf("%s reports the issuer %.200q, expected %q", e.address, e.reported, e.configured)
}

// advice returns the remedy, without quoting either URL.
func (e *mismatchError) advice() string {
	switch {
	case e.reported+"/" == e.configured:
		return "the issuer's URL has no trailing slash: add the issuer again, without the slash in --url"
	case e.reported == e.configured+"/":
		return "the issuer's URL has a trailing slash: add the issuer again, with the slash in --url"
	}
	return "the issuer reports another URL: add the issuer again, and set --url to the field issuer of its /.well-known/openid-configuration"
}

// statusError reports an unexpected HTTP status.
type statusError struct {
	address string
	code    int
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%s returned HTTP status %d", e.address, e.code)
}

// get returns the response body of a GET request. Any status other than 200 is an error.
func (c *client) get(ctx context.Context, address string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	status, body, err := c.do(req)
	if err == nil && status != http.StatusOK {
		err = &statusError{address: address, code: status}
	}
	return body, err
}

// post sends a form over HTTPS, and returns the status and body of the response. An error status is not treated as an error.
func (c *client) post(ctx context.Context, address string, form url.Values) (status int, body []byte, err error) {
	if !strings.HasPrefix(address, "https://") {
		return 0, nil, fmt.Errorf("the issuer's endpoint %.200q must use https://", address)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(form.Encode()))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Accept", "application/json")
	return c.do(req)
}

func (c *client) do(req *http.Request) (status int, body []byte, err error) {
	resp, err := c.http.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	if err == nil && len(body) > maxResponseBytes {
		err = fmt.Errorf("the response from %s exceeds %d bytes", req.URL, maxResponseBytes)
	}
	return resp.StatusCode, body, err
}
