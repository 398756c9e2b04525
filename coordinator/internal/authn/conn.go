package authn

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// Conn is a client's connection with the identity in its TLS client certificate. Certificates are optional. They are verified
// when a request first needs the identity and not in the handshake, so that a client gets a readable error.
type Conn struct {
	port        *clientport.Conn
	tlsConfig   func() *tls.Config // configuration of the client port; nil without TLS
	checkExpiry ExpiryCheck

	once     sync.Once
	identity string // empty without a valid certificate
	expires  time.Time
	renewal  time.Time // from when the certificate expires soon
	err      error
}

// ExpiryCheck is called for each accepted client certificate, and returns from when that certificate expires soon.
type ExpiryCheck func(identity string, certificate *x509.Certificate) (renewal time.Time)

// maxClockSkew is how far the clocks of the node and of the CA may differ.
const maxClockSkew = time.Minute

// certIdentity returns "cert/" followed by the certificate's first URI or else its common name. It returns "" without a
// certificate.
func (c *Conn) certIdentity() (string, error) {
	if c == nil || c.port == nil || c.tlsConfig == nil {
		return "", nil
	}
	c.once.Do(func() { c.identity, c.err = c.verifyCert() })
	if c.certExpired() {
		return "", fmt.Errorf("client certificate expired at %s: use a new certificate", c.expires.UTC().Format(time.RFC3339))
	}
	return c.identity, c.err
}

// certExpired reports whether the certificate has expired since certIdentity verified it.
func (c *Conn) certExpired() bool {
	return c != nil && c.identity != "" && time.Since(c.expires) > maxClockSkew
}

func (c *Conn) verifyCert() (string, error) {
	chain, roots := c.port.Certificates(), c.tlsConfig().ClientCAs
	if len(chain) == 0 || roots == nil {
		return "", nil
	}
	leaf, now := chain[0], time.Now()
	check := x509.VerifyOptions{
		Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, CurrentTime: now,
	}
	if early := leaf.NotBefore.Sub(now); early > 0 && early <= maxClockSkew {
		check.CurrentTime = leaf.NotBefore
	} else if late := now.Sub(leaf.NotAfter); late > 0 && late <= maxClockSkew {
		check.CurrentTime = leaf.NotAfter
	}
	for _, x := range chain[1:] {
		check.Intermediates.AddCert(x)
	}
	if _, err := leaf.Verify(check); err != nil {
		var invalid x509.CertificateInvalidError
		if errors.As(err, &invalid) && !invalid.Cert.Equal(leaf) { // The error does not say which certificate it means.
			err = fmt.Errorf("its CA %.100q is invalid: %w", invalid.Cert.Subject.String(), err)
		}
		return "", fmt.Errorf("client certificate rejected: %w (this node's clock: %s)", err, now.UTC().Format(time.RFC3339))
	}
	name := leaf.Subject.CommonName
	if len(leaf.URIs) > 0 {
		name = leaf.URIs[0].String()
	}
	if name == "" {
		return "", errors.New("client certificate has no identity: it must have a URI SAN or a common name")
	}
	c.expires = leaf.NotAfter
	identity := rbac.Certified + name
	if err := rbac.CheckIdentity(identity); err != nil {
		return "", fmt.Errorf("invalid identity in the client certificate: %w", err)
	}
	c.renewal = c.checkExpiry(identity, leaf)
	return identity, nil
}

// NewConn describes a client's connection, which may be nil. tlsConfig is nil if the client port does not use TLS.
func NewConn(port *clientport.Conn, tlsConfig func() *tls.Config, checkExpiry ExpiryCheck) *Conn {
	return &Conn{port: port, tlsConfig: tlsConfig, checkExpiry: checkExpiry}
}
