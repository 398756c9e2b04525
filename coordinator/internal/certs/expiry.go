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

	// NodeCARemedy is what to do if a CA in the chain of a node's certificate expires.
	NodeCARemedy = "add a new CA to --cacert, replace the certificates, and then remove the old CA"
	// ClientCARemedy is what to do if a CA that verifies client certificates expires.
	ClientCARemedy = "replace any client certificates from this CA, and remove the CA from --client-cacert, or else from --cacert"

	// clientCAName stands for the CAs of client certificates among the names of the ports.
	clientCAName = "client-ca"
)

// ExpiryMonitor tracks when the certificates of a node's client port and peer port expire, and the CAs of its clients. Only the chains
// of the node's own certificates affect its health: the node cannot know whether any client still needs a CA.
type ExpiryMonitor struct {
	ports         map[string]func() *tls.Config // the ports that use TLS, by name
	peerDial      func() *tls.Config            // has the peers' CAs; nil without TLS between nodes
	readClientCAs func() []*x509.Certificate    // nil without client certificates
	log           zerolog.Logger

	last          atomic.Pointer[expiryCheck] // never nil
	warnedClients warnedClients
}

// expiryCheck is the immutable result of one check.
type expiryCheck struct {
	own Validity // of the chains of all ports; zero without certificates
	cas []CA
}

// CA describes a CA that a node knows.
type CA struct {
	Subject string
	Validity
	// ForClients is true for a CA that verifies client certificates, and false for a CA in the chain of the node's certificate.
	// A CA that does both is listed twice.
	ForClients bool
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
	c := &ExpiryMonitor{ports: map[string]func() *tls.Config{}, peerDial: peerDial, readClientCAs: clientCAs, log: log}
	c.last.Store(&expiryCheck{})
	for name, port := range map[string]func() *tls.Config{"client": client, "peer": peerServer} {
		if port != nil && len(port().Certificates) > 0 {
			c.ports[name] = port
		}
	}
	return c
}

// Expiries returns the validity of each port's certificate, by port name, and the validity of the first client CA to expire as "client-ca".
func (c *ExpiryMonitor) Expiries() map[string]Validity {
	ends := map[string]Validity{}
	for port, chain := range c.chains() {
		ends[port] = chainExpiry(chain)
	}
	for _, ca := range c.clientCAs() {
		ends[clientCAName] = cmp.Or(ends[clientCAName], ca.Validity).and(ca.Validity)
	}
	return ends
}

// chains returns the chain that each port's certificate uses, by port name.
func (c *ExpiryMonitor) chains() map[string][]*x509.Certificate {
	var roots *x509.CertPool
	if c.peerDial != nil {
		roots = c.peerDial().RootCAs
	}
	chains := map[string][]*x509.Certificate{}
	for name, port := range c.ports {
		if chain := usedChain(port(), roots); len(chain) > 0 {
			chains[name] = chain
		}
	}
	return chains
}

func validityOf(c *x509.Certificate) Validity {
	return Validity{Renewal: c.NotAfter.Add(-min(maxWarningPeriod, c.NotAfter.Sub(c.NotBefore)/3)), Expiry: c.NotAfter}
}

// Run logs a daily warning for each certificate that expires soon or has expired, until ctx ends.
func (c *ExpiryMonitor) Run(ctx context.Context) {
	var warned map[expiryWarning]bool
	ticker := time.NewTicker(expiryCheckInterval)
	defer ticker.Stop()
	for {
		due := map[expiryWarning]bool{}
		for _, w := range c.check() {
			if !warned[w] {
				w.write(c.log)
			}
			due[w] = true
		}
		warned = due
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// check updates what the monitor reports, and returns the warnings that are due.
func (c *ExpiryMonitor) check() (due []expiryWarning) {
	result, now := &expiryCheck{}, time.Now()
	warnIfDue := func(w expiryWarning, v Validity) {
		if !now.Before(v.Renewal) {
			w.expiry, w.daysLeft = v.Expiry.UTC(), int(math.Floor(v.Expiry.Sub(now).Hours()/24))
			due = append(due, w)
		}
	}
	for port, chain := range c.chains() {
		v := chainExpiry(chain)
		result.own = cmp.Or(result.own, v).and(v)
		warnIfDue(expiryWarning{what: "node certificate", port: port, remedy: renewalHint}, validityOf(chain[0]))
		for _, cert := range chain[1:] {
			ca := CA{Subject: cert.Subject.String(), Validity: validityOf(cert)}
			result.cas = append(result.cas, ca)
			warnIfDue(expiryWarning{what: "node CA", port: port, subject: ca.Subject, remedy: NodeCARemedy}, ca.Validity)
		}
	}
	for _, ca := range c.clientCAs() {
		result.cas = append(result.cas, ca)
		warnIfDue(expiryWarning{what: "client CA", subject: ca.Subject, remedy: ClientCARemedy}, ca.Validity)
	}
	c.last.Store(result)
	return due
}

// expiryWarning is a log line about one certificate. The warning changes once a day.
type expiryWarning struct {
	what, remedy  string
	port, subject string // either may be empty
	expiry        time.Time
	daysLeft      int // negative after the expiry
}

func (w expiryWarning) write(log zerolog.Logger) {
	fields := log.With()
	if w.port != "" {
		fields = fields.Str("port", w.port)
	}
	if w.subject != "" {
		fields = fields.Str("subject", w.subject)
	}
	log = fields.Logger()
	if w.daysLeft < 0 {
		log.Error().Time("expired", w.expiry).Str("remedy", w.remedy).Msg(w.what + " has expired")
	} else {
		log.Warn().Time("expires", w.expiry).Int("days", w.daysLeft).Str("remedy", w.remedy).Msg(w.what + " expires soon")
	}
}

// Earliest returns when the first of the node's certificates or of their CAs expires, in Unix milliseconds, or 0 if the node has no
// certificates.
func (c *ExpiryMonitor) Earliest() int64 { return unixMillis(c.last.Load().own.Expiry) }

// EarliestRenewal returns when the warnings about the first certificate begin, in Unix milliseconds, or 0 if the node has no certificates.
func (c *ExpiryMonitor) EarliestRenewal() int64 { return unixMillis(c.last.Load().own.Renewal) }

func unixMillis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// CAs returns the CAs of the node's certificates, followed by the CAs of its clients. c may be nil.
func (c *ExpiryMonitor) CAs() []CA {
	if c == nil {
		return nil
	}
	return c.last.Load().cas
}

// ExpiredCA returns the subject of an expired CA in the chain of one of the node's certificates, and whether there is one. c may be nil.
func (c *ExpiryMonitor) ExpiredCA() (subject string, found bool) {
	for _, ca := range c.CAs() {
		if !ca.ForClients && !ca.Expiry.After(time.Now()) {
			return ca.Subject, true
		}
	}
	return "", false
}
