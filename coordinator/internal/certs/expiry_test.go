package certs

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestExpiryWarningPeriodDependsOnCertificateLifetime(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	valid := func(from, until time.Duration) *x509.Certificate {
		return &x509.Certificate{NotBefore: now.Add(from), NotAfter: now.Add(until)}
	}
	for name, x := range map[string]struct {
		chain           []*x509.Certificate
		renewal, expiry time.Duration
	}{
		"a year":                 {[]*x509.Certificate{valid(0, 365*day)}, 351 * day, 365 * day},
		"a week":                 {[]*x509.Certificate{valid(0, 7*day), valid(-day, 365*day)}, 112 * time.Hour, 7 * day},
		"a week under an old CA": {[]*x509.Certificate{valid(0, 7*day), valid(-355*day, 10*day)}, -4 * day, 7 * day},
	} {
		got := chainExpiry(x.chain)
		if got.Renewal.Sub(now) != x.renewal || got.Expiry.Sub(now) != x.expiry {
			t.Errorf("%s: the chain is due for renewal in %v and expires in %v, want %v and %v",
				name, got.Renewal.Sub(now), got.Expiry.Sub(now), x.renewal, x.expiry)
		}
	}
}
