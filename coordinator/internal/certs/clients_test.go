package certs

import (
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

func TestFirstClientCAToExpireCountsUnlessItWasIssuedAgain(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	ca := func(key string, left time.Duration) *x509.Certificate {
		return &x509.Certificate{RawSubjectPublicKeyInfo: []byte(key), NotBefore: now.Add(-365 * day), NotAfter: now.Add(left)}
	}
	for name, x := range map[string]struct {
		cas  []*x509.Certificate
		left time.Duration
		log  string
	}{
		"two CAs":      {[]*x509.Certificate{ca("new", 99*day), ca("old", day)}, day, "client CA expires soon"},
		"issued again": {[]*x509.Certificate{ca("same", 99*day), ca("same", day)}, 99 * day, ""},
		"expired":      {[]*x509.Certificate{ca("old", -day)}, -day, "client CA has expired"},
	} {
		var log strings.Builder
		monitor := NewExpiryMonitor(nil, nil, nil, func() []*x509.Certificate { return x.cas }, zerolog.New(&log))
		got := monitor.Expiries()[clientCAName]
		if left := got.Expiry.Sub(now); left != x.left {
			t.Errorf("%s: the client CAs expire in %v, want %v", name, left, x.left)
		}
		for _, w := range monitor.check() {
			w.write(monitor.log)
		}
		if !strings.Contains(log.String(), x.log) || (x.log == "") != (log.Len() == 0) {
			t.Errorf("%s: the log is %q, want the message %q", name, log.String(), x.log)
		}
	}
}

func TestWarningsAboutClientCertificatesAreLimited(t *testing.T) {
	var log strings.Builder
	monitor, now := NewExpiryMonitor(nil, nil, nil, nil, zerolog.New(&log)), time.Now()
	monitor.CheckClient("cert/new", &x509.Certificate{NotBefore: now, NotAfter: now.Add(time.Hour)})
	if log.Len() != 0 {
		t.Errorf("a new certificate logged %q, want no warning", log.String())
	}
	for i := range 4 * maxWarnedClients {
		monitor.CheckClient(fmt.Sprint("cert/", i/2), &x509.Certificate{NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Minute)})
	}
	if n := strings.Count(log.String(), `"cert/0"`); n != 1 {
		t.Errorf("two connections of one identity caused %d warnings, want 1", n)
	}
	if n := strings.Count(log.String(), "client certificate expires soon"); n != maxWarnedClients {
		t.Errorf("the node logged %d warnings, want the limit of %d", n, maxWarnedClients)
	}
	if !monitor.warnedClients.add("cert/0", time.Now().Add(clientWarningInterval)) {
		t.Error("no warning is due on the next day, want another warning")
	}
}
