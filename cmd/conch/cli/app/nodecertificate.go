package app

import (
	"cmp"
	"crypto/x509"
	"net"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
)

// handleNodeCertificate handles a command that inherits a node's environment, as under kubectl exec. CONCH_CERT is then the node's own
// certificate. The command prefers the Unix socket. On other connections, it presents the certificate only if that works as its credential.
func handleNodeCertificate(a *App, cmd *cobra.Command, endpoint string) {
	g := &a.Global
	dataDir, _ := a.Getenv("CONCH_DATA_DIR")
	if dataDir == "" || g.Cert == "" || (g.CACert == "" && g.clusterKey == "") || IsOnCommandLine(cmd, "cert") {
		return
	}
	files := g.certificateFiles()
	files.RootCAs.Path = cmp.Or(NodeSettings(a, cmd)(config.KeyClientCacert), g.CACert)
	set, err := certificates.Open(files)
	if err != nil {
		return // A command that needs the files reports the error.
	}
	loaded := set.ClientConfig()
	leaf, chain := loaded.Certificates[0].Leaf, loaded.Certificates[0].Certificate[1:]
	if len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 {
		return // This is a client's certificate.
	}
	host, _, _ := net.SplitHostPort(endpoint)
	peerHost, _, _ := net.SplitHostPort(NodeSettings(a, cmd)(config.KeyAdvertisePeer))
	onlyForPeers := leaf.VerifyHostname(peerHost) == nil && leaf.VerifyHostname(host) != nil
	if g.CredentialFile != "" || onlyForPeers || !identifiesClient(leaf, chain, loaded.RootCAs) {
		g.Cert, g.Key = "", ""
	}
	g.inNodeEnvironment = true
}

// identifiesClient reports whether a node that trusts the CAs derives an identity from a certificate.
func identifiesClient(leaf *x509.Certificate, intermediates [][]byte, cas *x509.CertPool) bool {
	if cas == nil {
		return false // Verify would use the system's CAs.
	}
	options := x509.VerifyOptions{Roots: cas, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, der := range intermediates {
		if issuer, err := x509.ParseCertificate(der); err == nil {
			options.Intermediates.AddCert(issuer)
		}
	}
	_, err := leaf.Verify(options)
	return err == nil && (leaf.Subject.CommonName != "" || len(leaf.URIs) > 0)
}
