// Package certs checks the TLS certificates of nodes: whether a peer's certificate belongs to that peer, and when the
// certificates of this node and of its clients expire.
package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"math"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
)

const (
	// maxWarningPeriod is how long before a certificate expires the warnings begin, unless a third of its lifetime is less.
	maxWarningPeriod    = 14 * 24 * time.Hour
	expiryCheckInterval = 10 * time.Second
	renewalHint         = "run conch certs renew --dir DIR on the machine that has the CA keys"
	clientCAHint        = "add a new CA to --client-cacert, replace the certificates of the clients, and then remove the old CA"

	// clientCAName stands for the CAs of client certificates among the names of the ports.
	clientCAName = "client-ca"
)

// ExpiryMonitor tracks when the certificates of a node's client port and peer port expire, and the CAs of its clients.
type ExpiryMonitor struct {
	ports     map[string]func() *tls.Config // the ports that use TLS, by name
	peerDial  func() *tls.Config            // has the peers' CAs; nil without TLS between nodes
	clientCAs func() []*x509.Certificate    // nil without client certificates
	log       zerolog.Logger
	// The first expiry and the first renewal time, in Unix milliseconds; 0 without certificates.
	earliest, earliestRenewal atomic.Int64

	warnedClients warnedClients
}

// Validity says how long a certificate and its issuers can be used.
type Validity struct {
	Renewal time.Time // when the warnings begin
	Expiry  time.Time
}

// and returns the validity of two parts of a chain that are both needed.
func (v Validity) and(other Validity) Validity {
	if other.Renewal.Before(v.Renewal) {
		v.Renewal = other.Renewal
	}
	if other.Expiry.Before(v.Expiry) {
		v.Expiry = other.Expiry
	}
	return v
}

// NewExpiryMonitor returns a monitor for a node's TLS configurations and client CAs, each of which may be nil.
func NewExpiryMonitor(
	client, peerServer, peerDial func() *tls.Config, clientCAs func() []*x509.Certificate, log zerolog.Logger,
) *ExpiryMonitor {
	c := &ExpiryMonitor{ports: map[string]func() *tls.Config{}, peerDial: peerDial, clientCAs: clientCAs, log: log}
	for name, port := range map[string]func() *tls.Config{"client": client, "peer": peerServer} {
		if port != nil && len(port().Certificates) > 0 {
			c.ports[name] = port
		}
	}
	return c
}

// Expiries returns the validity of each port's certificate, by port name, and the validity of the client CAs as "client-ca".
func (c *ExpiryMonitor) Expiries() map[string]Validity {
	ends := map[string]Validity{}
	for name, port := range c.ports {
		if end := c.portExpiry(port()); !end.Expiry.IsZero() {
			ends[name] = end
		}
	}
	if c.clientCAs != nil {
		if end := firstCAExpiry(c.clientCAs()); !end.Expiry.IsZero() {
			ends[clientCAName] = end
		}
	}
	return ends
}

func (c *ExpiryMonitor) portExpiry(port *tls.Config) Validity {
	var chain []*x509.Certificate
	for _, der := range port.Certificates[0].Certificate {
		if cert, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, cert)
		}
	}
	if len(chain) == 0 {
		return Validity{}
	}
	until := chainExpiry(chain)
	if c.peerDial == nil {
		return until
	}
	check := x509.VerifyOptions{
		Roots: c.peerDial().RootCAs, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: chain[0].NotBefore.Add(time.Second),
	}
	for _, issuer := range chain[1:] {
		check.Intermediates.AddCert(issuer)
	}
	// If several chains verify, the longest-lived chain counts. If none does, the certificate is from another CA than the peers'.
	chains, _ := chain[0].Verify(check)
	var longest Validity
	for _, with := range chains {
		if end := chainExpiry(with); end.Expiry.After(longest.Expiry) {
			longest = end
		}
	}
	if longest.Expiry.IsZero() {
		return until
	}
	return until.and(longest)
}

func chainExpiry(chain []*x509.Certificate) Validity {
	v := validityOf(chain[0])
	for _, c := range chain[1:] {
		v = v.and(validityOf(c))
	}
	return v
}

func validityOf(c *x509.Certificate) Validity {
	return Validity{Renewal: c.NotAfter.Add(-min(maxWarningPeriod, c.NotAfter.Sub(c.NotBefore)/3)), Expiry: c.NotAfter}
}

// Run logs a daily warning for each certificate that expires soon or has expired, until ctx ends.
func (c *ExpiryMonitor) Run(ctx context.Context) {
	warnedDays := map[string]int{} // days left at the last warning, by port
	ticker := time.NewTicker(expiryCheckInterval)
	defer ticker.Stop()
	for {
		var first Validity
		for port, v := range c.Expiries() {
			c.warnIfExpiring(port, v, warnedDays)
			first = cmp.Or(first, v).and(v)
		}
		if !first.Expiry.IsZero() {
			c.earliestRenewal.Store(first.Renewal.UnixMilli())
			c.earliest.Store(first.Expiry.UnixMilli())
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

func (c *ExpiryMonitor) warnIfExpiring(port string, v Validity, warnedDays map[string]int) {
	end, left := v.Expiry, time.Until(v.Expiry)
	if time.Now().Before(v.Renewal) {
		delete(warnedDays, port)
		return
	}
	days := int(math.Floor(left.Hours() / 24))
	if was, known := warnedDays[port]; known && was == days {
		return
	}
	warnedDays[port] = days
	switch {
	case port == clientCAName && left <= 0:
		c.log.Error().Time("expired", end).Str("remedy", clientCAHint).Msg("client CA has expired")
	case port == clientCAName:
		c.log.Warn().Time("expires", end).Int("days", days).Str("remedy", clientCAHint).Msg("client CA expires soon")
	case left <= 0:
		c.log.Error().Str("port", port).Time("expired", end).Str("remedy", renewalHint).
			Msg("node certificate has expired")
	default:
		c.log.Warn().Str("port", port).Time("expires", end).Int("days", days).Str("remedy", renewalHint).
			Msg("node certificate expires soon")
	}
}

// Earliest returns when the first certificate expires, in Unix milliseconds, or 0 if the node has no certificates.
func (c *ExpiryMonitor) Earliest() int64 { return c.earliest.Load() }

// EarliestRenewal returns when the warnings about the first certificate begin, in Unix milliseconds, or 0 if the node has no certificates.
func (c *ExpiryMonitor) EarliestRenewal() int64 { return c.earliestRenewal.Load() }
