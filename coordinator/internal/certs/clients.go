package certs

import (
	"crypto/x509"
	"slices"
	"sync"
	"time"
)

const (
	// clientWarningInterval is how often the node warns of the certificate of one identity.
	clientWarningInterval = 24 * time.Hour
	// maxWarnedClients limits the identities of which the node warns in one interval.
	maxWarnedClients = 1000
)

// CheckClient returns from when the certificate of a client expires soon, and logs a warning after that time. The warning also covers
// clients that cannot warn themselves, such as those of the compatible APIs.
func (c *ExpiryMonitor) CheckClient(identity string, certificate *x509.Certificate) (renewal time.Time) {
	v, now := validityOf(certificate), time.Now()
	if !now.Before(v.Renewal) && c.warnedClients.add(identity, now) {
		c.log.Warn().Str("identity", identity).Time("expires", v.Expiry).Str("remedy", renewalHint).Msg("client certificate expires soon")
	}
	return v.Renewal
}

// warnedClients is the set of identities of which the node has warned in the current interval.
type warnedClients struct {
	mu         sync.Mutex
	identities map[string]bool
	since      time.Time // when the interval began
}

// add reports whether a warning about the identity is due, and records the warning.
func (w *warnedClients) add(identity string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.since) >= clientWarningInterval {
		w.identities, w.since = map[string]bool{}, now
	}
	if w.identities[identity] || len(w.identities) >= maxWarnedClients {
		return false
	}
	w.identities[identity] = true
	return true
}

// clientCAs returns the CAs that verify client certificates. A CA that was issued again with the same name and key counts with its
// longest validity.
func (c *ExpiryMonitor) clientCAs() (list []CA) {
	if c.readClientCAs == nil {
		return nil
	}
	var seen []*x509.Certificate
	latestFirst := func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) }
	for _, ca := range slices.SortedFunc(slices.Values(c.readClientCAs()), latestFirst) {
		if !slices.ContainsFunc(seen, func(other *x509.Certificate) bool { return isSameCA(ca, other) }) {
			seen = append(seen, ca)
			list = append(list, CA{Subject: ca.Subject.String(), Validity: validityOf(ca), ForClients: true})
		}
	}
	return list
}
