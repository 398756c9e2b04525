package certs

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// issue returns a certificate that is valid between two days, counted from now. A name determines its key, and any name but "node" is a CA.
func issue(t *testing.T, now time.Time, name, issuer string, fromDay, untilDay int) *x509.Certificate {
	t.Helper()
	keyOf := func(name string) ed25519.PrivateKey {
		seed := sha256.Sum256([]byte(name))
		return ed25519.NewKeyFromSeed(seed[:])
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: now.AddDate(0, 0, fromDay), NotAfter: now.AddDate(0, 0, untilDay),
		IsCA: name != "node", BasicConstraintsValid: true,
	}
	parent := &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, keyOf(name).Public(), keyOf(issuer))
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func TestOnlyChainThatNodeCertificateUsesDecidesItsExpiry(t *testing.T) {
	type list = []*x509.Certificate
	now := time.Now().UTC().Truncate(time.Second)
	node, root := issue(t, now, "node", "root", -50, 100), issue(t, now, "root", "root", -900, 900)
	retired, oldRoot := issue(t, now, "retired", "retired", -900, -5), issue(t, now, "root", "root", -900, -5)
	indirect, oldMiddle := issue(t, now, "node", "middle", -50, 100), issue(t, now, "middle", "root", -900, -5)
	middle := issue(t, now, "middle", "root", -10, 90)
	for name, x := range map[string]struct {
		presented, roots, clientCAs list
		daysLeft                    int
		warnings, expiredCA         string
	}{
		"a retired CA":              {list{node}, list{retired, root}, list{retired, root}, 100, "client CA CN=retired", ""},
		"a retired CA in the chain": {list{node, retired}, list{root}, nil, 100, "", ""},
		"a root that was issued again": {
			list{node}, list{oldRoot, issue(t, now, "root", "root", -10, 900)}, nil, 100, "", "",
		},
		"an intermediate CA that was issued again": {list{indirect, oldMiddle, middle}, list{root}, nil, 90, "", ""},
		"an unknown root":                          {list{indirect, retired, oldMiddle, middle}, list{retired}, nil, 90, "", ""},
		"an unknown root, and an expired CA":       {list{indirect, oldMiddle}, nil, nil, -5, "node CA CN=middle", "CN=middle"},
		"an expired root":                          {list{node}, list{oldRoot}, nil, -5, "node CA CN=root", "CN=root"},
		"an expired certificate": {
			list{issue(t, now, "node", "root", -50, -1)}, list{root}, list{retired}, -1, "node certificate ,client CA CN=retired", "",
		},
	} {
		config := &tls.Config{Certificates: []tls.Certificate{{}}, RootCAs: x509.NewCertPool()}
		for _, cert := range x.presented {
			config.Certificates[0].Certificate = append(config.Certificates[0].Certificate, cert.Raw)
		}
		for _, cert := range x.roots {
			config.RootCAs.AddCert(cert)
		}
		port := func() *tls.Config { return config }
		monitor := NewExpiryMonitor(nil, port, port, func() list { return slices.Clone(x.clientCAs) }, zerolog.Nop())
		var warnings []string
		for _, w := range monitor.check() {
			warnings = append(warnings, w.what+" "+w.subject)
		}
		if got := strings.Join(warnings, ","); got != x.warnings {
			t.Errorf("with %s, the warnings are %q, want %q", name, got, x.warnings)
		}
		want := now.AddDate(0, 0, x.daysLeft)
		if got := time.UnixMilli(monitor.Earliest()); !got.Equal(want) {
			t.Errorf("with %s, the node's certificate expires at %v, want %v", name, got, want)
		}
		if got := monitor.Expiries()["peer"].Expiry; !got.Equal(want) {
			t.Errorf("with %s, the metric of the port has the expiry %v, want %v", name, got, want)
		}
		if got, _ := monitor.ExpiredCA(); got != x.expiredCA {
			t.Errorf("with %s, the expired CA is %q, want %q", name, got, x.expiredCA)
		}
	}
}

func TestCAOfClientPortCountsIfPeersHaveAnotherCA(t *testing.T) {
	now := time.Now().UTC().Truncate(time.Second)
	configure := func(ca string, daysLeft int) (*tls.Config, *x509.CertPool) {
		pool := x509.NewCertPool()
		pool.AddCert(issue(t, now, ca, ca, -900, daysLeft))
		return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{issue(t, now, "node", ca, -50, 100).Raw}}}}, pool
	}
	peer, peerRoots := configure("peers", 900)
	peer.RootCAs = peerRoots
	for _, flag := range []string{"--cacert", "--client-cacert"} {
		client, roots := configure("clients", 2)
		if flag == "--cacert" {
			client.RootCAs = roots
		} else {
			client.ClientCAs = roots
		}
		peerPort := func() *tls.Config { return peer }
		monitor := NewExpiryMonitor(func() *tls.Config { return client }, peerPort, peerPort, nil, zerolog.Nop())
		monitor.check()
		if got, want := time.UnixMilli(monitor.Earliest()), now.AddDate(0, 0, 2); !got.Equal(want) {
			t.Errorf("with the client port's CA in %s, the node's certificates expire at %v, want %v", flag, got, want)
		}
	}
}
