package certificates

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// testCA is a certificate authority for tests. The field pem holds the CA's own certificate.
type testCA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pem  []byte
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	a := &testCA{}
	der, key := a.signCertificate(t, x509.Certificate{
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
		NotAfter:              time.Now().Add(time.Hour),
	})
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	a.cert, a.key, a.pem = cert, key, encodePEM("CERTIFICATE", der)
	return a
}

func (a *testCA) signCertificate(t *testing.T, template x509.Certificate) ([]byte, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	template.NotBefore = time.Now().Add(-48 * time.Hour)
	issuer, signer := a.cert, a.key
	if issuer == nil {
		issuer, signer = &template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, issuer, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	return der, key
}

// issueKeyPair returns a certificate that is valid for the given duration, and the certificate's key.
func (a *testCA) issueKeyPair(t *testing.T, valid time.Duration, usage ...x509.ExtKeyUsage) (cert, key []byte) {
	t.Helper()
	return a.issueKeyPairFor(t, "localhost", valid, usage...)
}

func (a *testCA) issueKeyPairFor(t *testing.T, host string, valid time.Duration, usage ...x509.ExtKeyUsage) (cert, key []byte) {
	t.Helper()
	der, private := a.signCertificate(t, x509.Certificate{DNSNames: []string{host}, NotAfter: time.Now().Add(valid), ExtKeyUsage: usage})
	keyDER, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return encodePEM("CERTIFICATE", der), encodePEM("EC PRIVATE KEY", keyDER)
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// certificateDir is a directory with the files of a Set.
type certificateDir struct {
	t   *testing.T
	dir string
}

func (f certificateDir) writeFiles(cert, key, authorities []byte) {
	f.t.Helper()
	for name, text := range map[string][]byte{"cert": cert, "key": key, "cacert": authorities} {
		if text == nil {
			continue
		}
		if err := os.WriteFile(filepath.Join(f.dir, name), text, 0o600); err != nil {
			f.t.Fatal(err)
		}
	}
}

func (f certificateDir) files() Files {
	file := func(name string) File { return File{"--" + name, filepath.Join(f.dir, name)} }
	own := func(c *x509.Certificate) error { return c.VerifyHostname("localhost") }
	return Files{Cert: file("cert"), Key: file("key"), RootCAs: file("cacert"), ForPeers: true, CheckOwner: own}
}

func (f certificateDir) openSet() *Set {
	f.t.Helper()
	s, err := Open(f.files())
	if err != nil {
		f.t.Fatal(err)
	}
	return s
}

// checkError checks that err contains the text want, or that err is nil if want is empty.
func checkError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if want == "" {
		if err != nil {
			t.Errorf("%s returned %v, want no error", what, err)
		}
	} else if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s returned %v, want %q in the error", what, err, want)
	}
}

// TestReloadAcceptsOnlyValidReplacements checks that Reload accepts valid replacements. It must reject files that are worse
// than the current ones, and keep serving the current certificates.
func TestReloadAcceptsOnlyValidReplacements(t *testing.T) {
	ca, other := newTestCA(t), newTestCA(t)
	cert, key := ca.issueKeyPair(t, time.Hour)
	newCert, newKey := ca.issueKeyPair(t, time.Hour)
	oldCert, oldKey := ca.issueKeyPair(t, -time.Hour)
	strange, strangeKey := other.issueKeyPair(t, time.Hour)
	forServers, forServersKey := ca.issueKeyPair(t, time.Hour, x509.ExtKeyUsageServerAuth)
	elsewhere, elsewhereKey := ca.issueKeyPairFor(t, "elsewhere", time.Hour)
	both := append(bytes.Clone(ca.pem), other.pem...)
	for _, x := range []struct {
		name                   string
		cert, key, authorities []byte // nil leaves the file unchanged
		refused                string // a part of the error; empty if the files are accepted
	}{
		{"renewed", newCert, newKey, nil, ""},
		{"an additional CA", nil, nil, both, ""},
		{"all at once", strange, strangeKey, other.pem, ""},
		{"the certificate alone", newCert, nil, nil, "private key does not match"},
		{"the key alone", nil, newKey, nil, "private key does not match"},
		{"half of a certificate", newCert[:len(newCert)/2], newKey, nil, "0 of 1 PEM blocks are complete"},
		{"half of the CAs", nil, nil, both[:len(both)-40], "1 of 2 PEM blocks are complete"},
		{"empty", []byte{}, newKey, nil, "--cert"},
		{"no CAs", nil, nil, []byte{}, "contains no PEM certificate"},
		{"an expired certificate", oldCert, oldKey, nil, "the certificate expired on"},
		{"from an unknown CA", strange, strangeKey, nil, "peers would reject the certificate"},
		{"of another host", elsewhere, elsewhereKey, nil, "is valid for elsewhere, not localhost"},
		{"for servers alone", forServers, forServersKey, nil, "lacks the extended key usage clientAuth"},
	} {
		t.Run(x.name, func(t *testing.T) {
			f := certificateDir{t, t.TempDir()}
			f.writeFiles(cert, key, ca.pem)
			s := f.openSet()
			if changed, err := s.Reload(); changed || err != nil {
				t.Fatalf("Reload of unchanged files returned changed = %v, error %v, want false and no error", changed, err)
			}
			before := s.ServerConfig()
			f.writeFiles(x.cert, x.key, x.authorities)
			changed, err := s.Reload()
			accepted := x.refused == ""
			if changed != accepted {
				t.Errorf("Reload returned changed = %t, want %t", changed, accepted)
			}
			checkError(t, "Reload", err, x.refused)
			if replaced := s.ServerConfig() != before; replaced != accepted {
				t.Errorf("the TLS configuration is %s after Reload, want it %s",
					map[bool]string{true: "replaced", false: "unchanged"}[replaced],
					map[bool]string{true: "replaced", false: "unchanged"}[accepted])
			}
			if err := s.Problem(); err != nil {
				t.Errorf("after one reload, Problem returned %v, want no error yet", err)
			}
			_, _ = s.Reload()
			checkError(t, "Problem after two reloads", s.Problem(), x.refused)
			f.writeFiles(cert, key, ca.pem)
			if _, err := s.Reload(); err != nil || s.Problem() != nil {
				t.Errorf("with the valid files restored, Reload returned the error %v and Problem the error %v, want none",
					err, s.Problem())
			}
		})
	}
}

// TestUntrustedReplacementOfExpiredCertificateIsReported checks that a node whose certificate has expired loads any replacement, but still
// reports a replacement that its peers would reject.
func TestUntrustedReplacementOfExpiredCertificateIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ca, f := newTestCA(t), certificateDir{t, t.TempDir()}
		cert, key := ca.issueKeyPair(t, time.Minute)
		f.writeFiles(cert, key, ca.pem)
		s := f.openSet()
		time.Sleep(2 * time.Minute)
		cert, key = newTestCA(t).issueKeyPair(t, time.Hour)
		f.writeFiles(cert, key, nil)
		for range 2 {
			if _, err := s.Reload(); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Problem(); err == nil || !strings.Contains(err.Error(), "peers would reject the certificate") {
			t.Errorf("Problem returned the error %v, want \"peers would reject the certificate\" in it", err)
		}
	})
}

// TestReloadFollowsSwappedSymlink updates the files as Kubernetes does, by replacing a symbolic link to their directory.
func TestReloadFollowsSwappedSymlink(t *testing.T) {
	ca := newTestCA(t)
	dir := t.TempDir()
	for _, version := range []string{"1", "2"} {
		cert, key := ca.issueKeyPair(t, time.Hour)
		f := certificateDir{t, filepath.Join(dir, version)}
		if err := os.Mkdir(f.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		f.writeFiles(cert, key, ca.pem)
	}
	link := filepath.Join(dir, "data")
	if err := os.Symlink("1", link); err != nil {
		t.Fatal(err)
	}
	s := certificateDir{t, link}.openSet()
	if err := os.Symlink("2", link+".new"); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(link+".new", link); err != nil {
		t.Fatal(err)
	}
	if changed, err := s.Reload(); !changed || err != nil {
		t.Errorf("Reload after the link was swapped returned changed = %v, error %v, want true and no error", changed, err)
	}
}

func TestPeerCertificateMustAllowServerAndClientAuth(t *testing.T) {
	ca := newTestCA(t)
	server, client := x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth
	for _, x := range []struct {
		usage []x509.ExtKeyUsage
		says  string
	}{
		{nil, ""}, {[]x509.ExtKeyUsage{server, client}, ""}, {[]x509.ExtKeyUsage{x509.ExtKeyUsageAny}, ""},
		{[]x509.ExtKeyUsage{server}, "lacks the extended key usage clientAuth"},
		{[]x509.ExtKeyUsage{client}, "lacks the extended key usage serverAuth"},
	} {
		f := certificateDir{t, t.TempDir()}
		cert, key := ca.issueKeyPair(t, time.Hour, x.usage...)
		f.writeFiles(cert, key, ca.pem)
		checkError(t, fmt.Sprintf("CheckPeerUsage with the usages %v", x.usage), f.openSet().CheckPeerUsage(), x.says)
	}
}

func TestErrorNamesExpiredCAOfValidCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ca, f := newTestCA(t), certificateDir{t, t.TempDir()}
		cert, key := ca.issueKeyPair(t, 24*time.Hour)
		f.writeFiles(cert, key, ca.pem)
		s := f.openSet()
		checkError(t, "CheckCurrent with a valid CA", s.CheckCurrent(), "")
		time.Sleep(2 * time.Hour)
		checkError(t, "CheckCurrent with an expired CA", s.CheckCurrent(), "its CA ")
	})
}
