package app

import (
	"crypto/x509"
	"net"
	"slices"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/coordinator"
)

// ServerTLS loads the certificates for a node's client and peer ports. If several is true, the cluster has several nodes, which
// authenticate each other with mTLS. Client certificates are optional. secret is the cluster secret, or nil.
func (g *GlobalFlags) ServerTLS(node config.Serve, secret *certificates.Secret, several bool) (s host.TLS, err error) {
	if (node.PeerCert == "") != (node.PeerKey == "") {
		return s, UsageErrorf("--peer-cert and --peer-key must be used together, got --peer-cert %q and --peer-key %q",
			node.PeerCert, node.PeerKey)
	}
	files, clients := g.certificateFiles(), g.certificateFiles().RootCAs
	if node.ClientCacert != "" {
		clients = certificates.File{Flag: "--client-cacert", Path: node.ClientCacert}
	}
	files.ClientCAs, files.ForPeers, files.CheckOwner = clients, true, nodeCertificateCheck(node)
	if node.PeerCert != "" {
		files.Cert = certificates.File{Flag: "--peer-cert", Path: node.PeerCert}
		files.Key = certificates.File{Flag: "--peer-key", Path: node.PeerKey}
	}
	if node.PeerCacert != "" {
		files.RootCAs = certificates.File{Flag: "--peer-cacert", Path: node.PeerCacert}
	}
	if secret != nil {
		return g.serverTLSFromSecret(node, secret, files)
	}
	if node.ClientCacert != "" && g.Cert == "" {
		return s, UsageErrorf("--client-cacert %q requires TLS: set --cert, --key and --cacert", node.ClientCacert)
	}
	if files.Cert.Path == "" && files.RootCAs.Path == "" {
		if i := slices.IndexFunc(g.httpsFlags, func(flag string) bool { return flag != "endpoints" }); i >= 0 {
			return s, UsageErrorf("--%s with https:// requires TLS: set --cert, --key and --cacert", g.httpsFlags[i])
		}
		return s, nil
	}
	if files.Cert.Path == "" || files.RootCAs.Path == "" || (g.Cert == "" && g.CACert != "") {
		return s, UsageErrorf("TLS requires a certificate, a key and a CA certificate, but one is missing: got --cert %q, --key %q and --cacert %q (for the peer port: --peer-cert %q, --peer-key %q and --peer-cacert %q)",
			g.Cert, g.Key, g.CACert, node.PeerCert, node.PeerKey, node.PeerCacert)
	}
	s.Peer, err = OpenCertificates(files)
	if err != nil {
		return s, err
	}
	if several {
		if err := s.Peer.CheckPeerUsage(); err != nil {
			return s, UsageErrorf("%v", err)
		}
	}
	if several && node.PeerCert == "" {
		s.Client = s.Peer
	} else if g.Cert != "" {
		files := g.certificateFiles()
		files.RootCAs, files.ClientCAs = certificates.File{}, clients
		s.Client, err = OpenCertificates(files)
	}
	return s, err
}

// serverTLSFromSecret gives each port a certificate from the secret, and its own certificate file if it has one. --cert and --cacert
// count only for the client port, because their CA may also sign for machines that are not nodes. peer has the files of the peer port.
func (g *GlobalFlags) serverTLSFromSecret(node config.Serve, secret *certificates.Secret, peer certificates.Files) (s host.TLS, err error) {
	if node.PeerCert != "" && node.PeerCacert == "" {
		return s, UsageErrorf("beside a cluster secret, --peer-cert requires --peer-cacert, because --cacert applies only to the client port: set --peer-cacert to the CA of %q on all nodes",
			node.PeerCert)
	}
	issued, err := secret.IssueNode(node.Cluster, node.Name, node.CertificateHosts())
	if err != nil {
		return s, UsageErrorf("%v", err)
	}
	client := g.certificateFiles()
	client.ClientCAs, client.Issued, peer.Issued = peer.ClientCAs, issued, issued
	peer.RootCAs = certificates.File{Flag: "--" + config.KeyPeerCacert, Path: node.PeerCacert}
	if node.PeerCert == "" {
		peer.Cert, peer.Key = certificates.File{Flag: "--" + config.KeySecretFile}, certificates.File{}
	}
	s.Peer, err = OpenCertificates(peer)
	if err != nil {
		return s, err
	}
	s.ClusterKey, s.ProofKey = secret.ClusterKey(), secret.ProofKey()
	s.Client, err = OpenCertificates(client)
	return s, err
}

// nodeCertificateCheck returns a function that verifies that a certificate belongs to this node. It returns nil if the node's
// peer host is unknown.
func nodeCertificateCheck(node config.Serve) func(*x509.Certificate) error {
	peer := node.AdvertisePeer
	for _, n := range node.InitialCluster {
		if peer == "" && n.Name == node.Name {
			peer = n.Peer
		}
	}
	hostname, _, err := net.SplitHostPort(peer)
	if err != nil {
		return nil
	}
	return func(c *x509.Certificate) error {
		return coordinator.CheckCertificate(node.Cluster, node.Name, hostname, c)
	}
}
