package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/clusterurl"
)

const (
	oldSecret = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f"
	newSecret = "ff0102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1eff"
)

func mustParseSecret(t *testing.T, text string) *Secret {
	t.Helper()
	s, err := ParseSecret(text)
	if err != nil {
		t.Fatalf("ParseSecret(%q) failed: %v", text, err)
	}
	return s
}

// Every URL that a cluster has handed out contains this key. The expected value comes from HMAC and OpenSSL.
func TestClusterKeyOfSecretNeverChanges(t *testing.T) {
	const want = "031OPdE0N8-Wr4qM0Pai4_hZC-kyvbymlhwRGydWbCLjUz2xp_UrqdKnt0k9Fq4GUD76M-JoWMLeX_4ayOIWwA"
	for _, text := range []string{
		oldSecret, strings.ToUpper(oldSecret) + "\r\n", `"` + oldSecret + `"`, oldSecret + "\nnext=" + newSecret,
	} {
		if got := mustParseSecret(t, text).ClusterKey(); got != want {
			t.Errorf("the secret %q has the key %s, want %s", text, got, want)
		}
	}
}

func TestMalformedSecretIsRejectedWithoutBeingQuoted(t *testing.T) {
	for text, want := range map[string]string{
		"":                                   "is empty",
		"correct horse":                      "64 hexadecimal digits",
		oldSecret[2:]:                        "64 hexadecimal digits",
		"old=" + oldSecret:                   "64 hexadecimal digits",
		"next=" + oldSecret:                  "exactly one current",
		oldSecret + " " + newSecret:          "exactly one current",
		oldSecret + " previous=" + oldSecret: "must differ",
		oldSecret + " next=" + newSecret + " previous=" + newSecret: "exactly one current",
	} {
		_, err := ParseSecret(text)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseSecret(%q) returned %v, want an error with %q", text, err, want)
		} else if strings.Contains(err.Error(), oldSecret[2:]) {
			t.Errorf("the error %q contains the secret", err)
		}
	}
}

// issueChain returns the certificates that a node with a secret presents.
func issueChain(t *testing.T, secret string) (chain []*x509.Certificate) {
	t.Helper()
	issued, err := mustParseSecret(t, secret).IssueNode("conch", "n1", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(issued.Chain, issued.Key)
	if err != nil {
		t.Fatal(err)
	}
	for _, der := range pair.Certificate {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		chain = append(chain, certificate)
	}
	return chain
}

func TestRotationConnectsNeighboringStagesAndLocksOldSecretOut(t *testing.T) {
	stages := []string{oldSecret, oldSecret + " next=" + newSecret, newSecret + " previous=" + oldSecret, newSecret}
	// An attacker with the old secret can present every certificate that any node has ever sent.
	collected := x509.NewCertPool()
	for _, stage := range stages {
		for _, certificate := range issueChain(t, stage) {
			collected.AddCert(certificate)
		}
	}
	trusts := func(verifier string, leaf *x509.Certificate, intermediates *x509.CertPool) bool {
		cfg, err := clusterurl.TLS(mustParseSecret(t, verifier).ClusterKey())
		if err != nil {
			t.Fatal(err)
		}
		_, err = leaf.Verify(x509.VerifyOptions{Roots: cfg.RootCAs, Intermediates: intermediates, DNSName: cfg.ServerName})
		return err == nil
	}
	for i, node := range stages {
		chain, sent := issueChain(t, node), x509.NewCertPool()
		sent.AddCert(chain[len(chain)-1])
		for j, verifier := range stages {
			// The first two stages trust the old CA, and the last two trust the new one.
			if got, want := trusts(verifier, chain[0], sent), (j < 2 && i < 3) || (j >= 2 && i > 0); got != want {
				t.Errorf("stage %d trusts a node of stage %d: got %t, want %t", j, i, got, want)
			}
		}
	}
	if trusts(stages[2], issueChain(t, oldSecret)[0], collected) {
		t.Error("after the second restart, the old secret is still valid with certificates from the nodes' handshakes")
	}
}

// FuzzSecret checks that any text is either rejected, or is a secret with which a node can issue its certificate.
func FuzzSecret(f *testing.F) {
	f.Add(oldSecret)
	f.Add("previous=" + oldSecret + "\r\n" + newSecret)
	f.Add("next==")
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := ParseSecret(text); err == nil && len(issueChain(t, text)) != len(strings.Fields(strings.Trim(text, " \t\r\n\"'"))) {
			t.Errorf("the chain of %q does not have one certificate for each secret", text)
		}
	})
}

func TestProofKeyOfSecretNeverChanges(t *testing.T) {
	secret, err := ParseSecret(strings.Repeat("5a", secretBytes))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprintf("%x", secret.ProofKey()), "99b47a1d1dc2bfd608df09acdb101c433e31090630546e2c18bd3a912868bc70"; got != want {
		t.Errorf("the proof key is %s, want %s, which other versions derive", got, want)
	}
}

func TestProofFailsUnlessNodeAsksForIt(t *testing.T) {
	cfg, err := mustParseSecret(t, oldSecret).ProofConfig()
	if err != nil {
		t.Fatal(err)
	}
	for protocol, want := range map[string]error{clusterurl.SecretProtocol: nil, "": errProofNotRequested} {
		if got := cfg.VerifyConnection(tls.ConnectionState{NegotiatedProtocol: protocol}); !errors.Is(got, want) {
			t.Errorf("with the negotiated protocol %q, the handshake ends with %v, want %v", protocol, got, want)
		}
	}
}
