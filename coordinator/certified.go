package coordinator

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/rights"
)

// certified is the identity that the certificate of a connection vouches for. Certificates are
// requested from clients and not required. They are verified here and not in the handshake, so
// that a refusal is a sentence, and only when a request needs the identity.
type certified struct {
	conn  *clientport.Conn
	trust func() *tls.Config // of the client port; nil: without TLS

	once     sync.Once
	identity string // empty: there is no certificate
	expires  time.Time
	err      error
}

// clockLeeway is how far the clocks of the node and of the authority may differ.
const clockLeeway = time.Minute

// name returns the identity, cert/ and the first URI of the certificate or else its common name.
// It is empty without a certificate.
func (c *certified) name() (string, error) {
	if c == nil || c.conn == nil || c.trust == nil {
		return "", nil
	}
	c.once.Do(func() { c.identity, c.err = c.verify() })
	if c.over() {
		return "", fmt.Errorf("client certificate expired at %s: use a new certificate", c.expires.UTC().Format(time.RFC3339))
	}
	return c.identity, c.err
}

// over reports whether the certificate has expired since it was verified. Call it after name.
func (c *certified) over() bool {
	return c != nil && c.identity != "" && time.Since(c.expires) > clockLeeway
}

func (c *certified) verify() (string, error) {
	chain, roots := c.conn.Certificates(), c.trust().ClientCAs
	if len(chain) == 0 || roots == nil {
		return "", nil
	}
	leaf, now := chain[0], time.Now()
	check := x509.VerifyOptions{
		Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, CurrentTime: now,
	}
	if early := leaf.NotBefore.Sub(now); early > 0 && early <= clockLeeway {
		check.CurrentTime = leaf.NotBefore
	} else if late := now.Sub(leaf.NotAfter); late > 0 && late <= clockLeeway {
		check.CurrentTime = leaf.NotAfter
	}
	for _, x := range chain[1:] {
		check.Intermediates.AddCert(x)
	}
	if _, err := leaf.Verify(check); err != nil {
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
	identity := rights.Certified + name
	if err := rights.CheckIdentity(identity); err != nil {
		return "", fmt.Errorf("invalid identity in the client certificate: %w", err)
	}
	return identity, nil
}
