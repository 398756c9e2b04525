package app

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
)

func TestBesideSecretOnlyPeerCacertAddsCAsForNodes(t *testing.T) {
	t.Chdir(t.TempDir())
	company, err := certificates.OpenCA(".", "company", time.Now())
	if err == nil {
		err = company.IssueNode("conch", "n1", []string{"locks.example"}, time.Hour)
	}
	if err != nil {
		t.Fatal(err)
	}
	secret, err := certificates.ParseSecret(certificates.NewSecret())
	if err != nil {
		t.Fatal(err)
	}
	flags := GlobalFlags{Cert: "n1.pem", Key: "n1.key", CACert: "company-ca.pem"}
	for peerCacert, wantTrust := range map[string]bool{"": false, "company-ca.pem": true} {
		s, err := flags.ServerTLS(config.Serve{Cluster: "conch", Name: "n1", PeerCacert: peerCacert}, secret, true)
		if err != nil {
			t.Fatal(err)
		}
		pools := map[string]*x509.CertPool{"accepted": s.Peer.PeerConfig().ClientCAs, "dialed": s.Peer.ClientConfig().RootCAs}
		for direction, roots := range pools {
			_, err := s.Client.ServerConfig().Certificates[0].Leaf.Verify(x509.VerifyOptions{Roots: roots})
			if (err == nil) != wantTrust {
				t.Errorf("with --peer-cacert %q, verifying the company's certificate on %s peer connections returned %v, want trust: %t",
					peerCacert, direction, err, wantTrust)
			}
		}
	}
	const want = "--peer-cert requires --peer-cacert"
	_, err = flags.ServerTLS(config.Serve{Cluster: "conch", Name: "n1", PeerCert: "n1.pem", PeerKey: "n1.key"}, secret, true)
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a peer certificate without its CA gave the error %v, want %q", err, want)
	}
}
