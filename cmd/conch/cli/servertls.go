package cli

import (
	"crypto/x509"
	"net"
	"slices"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/coordinator"
)

// serverTLS loads the certificates for a node's client and peer ports. If several is true, the cluster has several nodes, which
// authenticate each other with mTLS. Client certificates are optional.
func (g *globalFlags) serverTLS(node config.Serve, several bool) (s host.TLS, err error) {
	if g.cell != coordinator.DefaultCell {
		return s, usageErrorf("--cell %q cannot be used with a server, which always starts with the cell %q; add cells with conch cells create", g.cell, coordinator.DefaultCell)
	}
	if (node.PeerCert == "") != (node.PeerKey == "") {
		return s, usageErrorf("--peer-cert and --peer-key must be used together, got --peer-cert %q and --peer-key %q", node.PeerCert, node.PeerKey)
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
	if node.ClientCacert != "" && g.cert == "" {
		return s, usageErrorf("--client-cacert %q requires TLS: set --cert, --key and --cacert", node.ClientCacert)
	}
	if files.Cert.Path == "" && files.RootCAs.Path == "" {
		if i := slices.IndexFunc(g.httpsFlags, func(flag string) bool { return flag != "endpoints" }); i >= 0 {
			return s, usageErrorf("--%s with https:// requires TLS: set --cert, --key and --cacert", g.httpsFlags[i])
		}
		return s, nil
	}
	if files.Cert.Path == "" || files.RootCAs.Path == "" || g.cert == "" && g.cacert != "" {
		return s, usageErrorf("TLS requires a certificate, a key and a CA certificate, but one is missing: got --cert %q, --key %q and --cacert %q (for the peer port: --peer-cert %q, --peer-key %q and --peer-cacert %q)",
			g.cert, g.key, g.cacert, node.PeerCert, node.PeerKey, node.PeerCacert)
	}
	if s.Peer, err = openCertificates(files); err != nil {
		return s, err
	}
	if several {
		if err := s.Peer.CheckPeerUsage(); err != nil {
			return s, usageErrorf("%v", err)
		}
	}
	if several && node.PeerCert == "" {
		s.Client = s.Peer
	} else if g.cert != "" {
		files := g.certificateFiles()
		files.RootCAs, files.ClientCAs = certificates.File{}, clients
		s.Client, err = openCertificates(files)
	}
	return s, err
}

// checkPlainFlags rejects a flag that allows plain connections beside TLS if its port has no TLS, or if no peer could connect.
func checkPlainFlags(node config.Serve, secure host.TLS) error {
	const needsTLS = "--%s requires TLS on the %s port: set --cert, --key and --cacert, or remove the flag"
	switch {
	case node.AcceptPlainClients && secure.Client == nil:
		return usageErrorf(needsTLS, config.KeyAcceptPlainClients, "client")
	case node.AcceptPlainPeers && secure.Peer == nil:
		return usageErrorf(needsTLS, config.KeyAcceptPlainPeers, "peer")
	case node.DialPlainPeers && !node.AcceptPlainPeers:
		return usageErrorf("--%s requires --%s: remove --%[1]s from all nodes first", config.KeyDialPlainPeers, config.KeyAcceptPlainPeers)
	}
	return nil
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

// openCertificates loads certificate files, and reports a failure as a usage error.
func openCertificates(files certificates.Files) (*certificates.Set, error) {
	set, err := certificates.Open(files)
	if err != nil {
		return nil, usageErrorf("%v", err)
	}
	return set, nil
}
