package issuers

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/issuerprobe"
)

// errKeySource marks the failure of a function from [Verifier.UseKeySources].
var errKeySource = errors.New("the node's own source of the keys failed")

// UseKeySources replaces OIDC discovery for the issuer URLs in sources. Each function returns a JSON Web Key Set. The functions get
// none of an issuer's settings, so the administrator of a cell cannot redirect the credentials that the functions use.
// UseKeySources must be called before the first token is verified.
func (v *Verifier) UseKeySources(sources map[string]func(context.Context) ([]byte, error)) {
	v.sources = sources
}

// fetch returns the issuer's current JSON Web Key Set.
func (k *keySet) fetch(ctx context.Context) ([]byte, error) {
	keysURL := k.issuer.KeysURL
	if keysURL == "" && k.source != nil {
		text, err := k.source(ctx)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errKeySource, err)
		}
		return text, nil
	}
	issuerClient, err := newClient(k.issuer)
	if err != nil {
		return nil, err
	}
	if keysURL == "" {
		doc, err := issuerClient.discover(ctx)
		if err != nil {
			return nil, err
		}
		keysURL = doc.JWKSURI
		if !strings.HasPrefix(keysURL, "https://") {
			return nil, errors.New("the discovery document has no jwks_uri: set the URL of the keys with --keys")
		}
	}
	return issuerClient.get(ctx, keysURL)
}

// fetchFailure returns the error that clients get after a failed fetch. These clients are not authenticated, so the error has only
// the kind of the failure and its remedy. Addresses and responses stay in the node's log.
func fetchFailure(at time.Time, cause error) error {
	var status *statusError
	var mismatch *mismatchError
	advice := "check the issuer's --url and --keys, and that the nodes can reach the issuer; otherwise add the issuer with --keys FILE"
	switch {
	case errors.Is(cause, errKeySource):
		advice = "check that the node's --kubernetes-issuer is the issuer of its own Kubernetes cluster, and that the API server is reachable"
	case errors.As(cause, &status) && (status.code == http.StatusUnauthorized || status.code == http.StatusForbidden):
		advice = fmt.Sprintf("the issuer rejects anonymous requests (HTTP status %d). If the nodes are pods of that Kubernetes cluster, "+
			"start them with --kubernetes-issuer URL; otherwise add the issuer with --keys FILE", status.code)
	case errors.As(cause, &mismatch):
		advice = mismatch.advice()
	case errors.As(cause, new(*tls.CertificateVerificationError)):
		advice = "the issuer's certificate is not trusted. If the issuer has a private CA, add the issuer with --keys-cacert FILE"
	}
	return fmt.Errorf("this node %w at %s, and retries after %v (see its log): %s",
		issuerprobe.ErrFetchFailed, formatTime(at), minRefetchInterval, advice)
}
