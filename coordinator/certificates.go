package coordinator

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"math"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
)

const (
	// expiryWarning is how long before its end a certificate is warned of.
	expiryWarning = 14 * 24 * time.Hour
	// expiryEvery is how often the node looks at its certificates.
	expiryEvery = 10 * time.Second
	renewing    = "run conch certs renew --dir DIR on the machine that has the CA keys"
)

// certificates are those of a node's two ports, as far as they expire.
type certificates struct {
	ports   map[string]func() *tls.Config // those with TLS
	dialing func() *tls.Config            // has the authorities; nil without TLS between nodes
	log     zerolog.Logger
	first   atomic.Int64 // when the first of them expires, in Unix milliseconds; 0: there are none
}

func newCertificates(cfg Config, log zerolog.Logger) *certificates {
	c := &certificates{ports: map[string]func() *tls.Config{}, dialing: cfg.PeerClientTLS, log: log}
	for name, port := range map[string]func() *tls.Config{"client": cfg.ClientTLS, "peer": cfg.PeerServerTLS} {
		if port != nil && len(port().Certificates) > 0 {
			c.ports[name] = port
		}
	}
	return c
}

// expire returns when the certificate of each port stops to be accepted, by its own date
// or by that of its issuers.
func (c *certificates) expire() map[string]time.Time {
	ends := map[string]time.Time{}
	for name, port := range c.ports {
		if end := c.end(port()); !end.IsZero() {
			ends[name] = end
		}
	}
	return ends
}

func (c *certificates) end(port *tls.Config) time.Time {
	var chain []*x509.Certificate
	for _, der := range port.Certificates[0].Certificate {
		if cert, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, cert)
		}
	}
	if len(chain) == 0 {
		return time.Time{}
	}
	until := earliestEnd(chain)
	if c.dialing == nil {
		return until
	}
	check := x509.VerifyOptions{
		Roots: c.dialing().RootCAs, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: chain[0].NotBefore.Add(time.Second),
	}
	for _, issuer := range chain[1:] {
		check.Intermediates.AddCert(issuer)
	}
	// Issued by another authority than the nodes' or by one of several: the longest counts.
	chains, _ := chain[0].Verify(check)
	var longest time.Time
	for _, with := range chains {
		if end := earliestEnd(with); end.After(longest) {
			longest = end
		}
	}
	if !longest.IsZero() && longest.Before(until) {
		return longest
	}
	return until
}

func earliestEnd(chain []*x509.Certificate) time.Time {
	end := chain[0].NotAfter
	for _, c := range chain {
		if c.NotAfter.Before(end) {
			end = c.NotAfter
		}
	}
	return end
}

// watch logs certificates that expire soon, once a day, and those that have expired. It
// goes on until ctx ends.
func (c *certificates) watch(ctx context.Context) {
	said := map[string]int{} // days left, by port
	ticker := time.NewTicker(expiryEvery)
	defer ticker.Stop()
	for {
		var first int64
		for port, end := range c.expire() {
			c.warn(port, end, said)
			if at := end.UnixMilli(); first == 0 || at < first {
				first = at
			}
		}
		c.first.Store(first)
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

func (c *certificates) warn(port string, end time.Time, said map[string]int) {
	left := time.Until(end)
	if left > expiryWarning {
		delete(said, port)
		return
	}
	days := int(math.Floor(left.Hours() / 24))
	if was, known := said[port]; known && was == days {
		return
	}
	said[port] = days
	if left <= 0 {
		c.log.Error().Str("port", port).Time("expired", end).Str("remedy", renewing).
			Msg("node certificate has expired")
		return
	}
	c.log.Warn().Str("port", port).Time("expires", end).Int("days", days).Str("remedy", renewing).
		Msg("node certificate expires soon")
}
