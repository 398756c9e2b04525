package certs

import (
	"cmp"
	"crypto/x509"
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

// firstCAExpiry returns how long all CAs of a list can be used, because each CA may have clients. A CA that was issued again with the
// same name and key counts with its longest validity.
func firstCAExpiry(cas []*x509.Certificate) Validity {
	type issuer struct{ subject, key string }
	longest := map[issuer]Validity{}
	for _, ca := range cas {
		id := issuer{string(ca.RawSubject), string(ca.RawSubjectPublicKeyInfo)}
		if ca.NotAfter.After(longest[id].Expiry) {
			longest[id] = validityOf(ca)
		}
	}
	var first Validity
	for _, v := range longest {
		first = cmp.Or(first, v).and(v)
	}
	return first
}
