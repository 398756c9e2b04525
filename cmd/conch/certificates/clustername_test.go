package certificates

import (
	"crypto/tls"
	"testing"

	"github.com/conch-lock/conch/internal/nodeuri"
)

func TestEveryClusterNameGivesUsableNodeCertificate(t *testing.T) {
	secret, err := ParseSecret(NewSecret())
	if err != nil {
		t.Fatal(err)
	}
	for cluster, host := range map[string]string{
		"conch": "conch", "Prod_1.eu-": "Prod_1.eu-", // Nodes of earlier versions expect these hosts.
		"münchen": "~6dc3bc6e6368656e", "prod.": "~70726f642e", ".a": "~2e61", "a..b": "~612e2e62",
	} {
		issued, err := secret.IssueNode(cluster, "n1", nil)
		if err != nil {
			t.Fatal(err)
		}
		pair, err := tls.X509KeyPair(issued.Chain, issued.Key)
		if err != nil {
			t.Errorf("the certificate for the cluster %q does not load: %v", cluster, err)
			continue
		}
		uri := pair.Leaf.URIs[0]
		if want := "conch://" + host + "/node/n1"; uri.String() != want {
			t.Errorf("the certificate for the cluster %q has the URI %s, want %s", cluster, uri, want)
		}
		if got := nodeuri.Cluster(uri); got != cluster {
			t.Errorf("the URI %s names the cluster %q, want %q", uri, got, cluster)
		}
	}
}
