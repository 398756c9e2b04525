package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/nodeuri"
	"github.com/conch-lock/conch/raftnode"
)

// PeerVerifier checks that the certificate on a peer connection belongs to the node at the other end. Without this check, any
// certificate from the CA, even a client certificate, would allow its owner to vote and to write the log.
type PeerVerifier struct {
	Cluster    string
	DialConfig func() *tls.Config // verifies the nodes that this node connects to
	Member     func(raftnode.NodeID) raftnode.Member
}

// Verify accepts a peer's certificate if it would also be valid when this node dials the peer's address; nodes connect in both
// directions. A certificate with node URIs is valid only for the nodes that it names, at any address.
func (c PeerVerifier) Verify(id raftnode.NodeID, address string, state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return errors.New("the peer presented no certificate")
	}
	node := c.Member(id)
	if nodes := nodeURIs(state.PeerCertificates[0]); len(nodes) > 0 {
		return checkNodeURIs(nodes, c.Cluster, node.Name)
	}
	// The address is empty if this node does not connect to the peer yet.
	return c.verifyHost(node.Name, cmp.Or(address, node.Address), state.PeerCertificates)
}

// VerifyRequester accepts the certificate of a node that is not a peer yet if the certificate has that node's URI. A certificate without
// node URIs must be valid for one of the addresses, which the caller already trusts.
func (c PeerVerifier) VerifyRequester(name string, addresses []string, state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return errors.New("the peer presented no certificate")
	}
	if nodes := nodeURIs(state.PeerCertificates[0]); len(nodes) > 0 {
		return checkNodeURIs(nodes, c.Cluster, name)
	}
	if slices.ContainsFunc(addresses, func(address string) bool { return c.verifyHost(name, address, state.PeerCertificates) == nil }) {
		return nil
	}
	return fmt.Errorf("the certificate lacks the URI %s, and is valid for no known node's host", nodeuri.New(c.Cluster, name))
}

// verifyHost returns an error unless a certificate chain would be valid when this node dials an address.
func (c PeerVerifier) verifyHost(name, address string, chain []*x509.Certificate) error {
	dialConfig := c.DialConfig()
	host := dialConfig.ServerName
	if host == "" {
		host, _, _ = net.SplitHostPort(address)
	}
	if host == "" { // x509 would skip the host name check
		return fmt.Errorf("cannot verify the certificate of node %q: its address is unknown", name)
	}
	check := x509.VerifyOptions{Roots: dialConfig.RootCAs, Intermediates: x509.NewCertPool(), DNSName: host}
	for _, issuer := range chain[1:] {
		check.Intermediates.AddCert(issuer)
	}
	if _, err := chain[0].Verify(check); err != nil {
		return fmt.Errorf("%w; node %q needs a server certificate that is valid for %q, the host of its peer address", err, name, host)
	}
	return nil
}

func checkNodeURIs(nodes []string, cluster, node string) error {
	if own := nodeuri.New(cluster, node).String(); !slices.Contains(nodes, own) {
		return fmt.Errorf("the certificate is for %s, but node %q needs a certificate for %s", strings.Join(nodes, ", "), node, own)
	}
	return nil
}

// nodeURIs lists the URIs of nodes in a certificate.
func nodeURIs(certificate *x509.Certificate) []string {
	var out []string
	for _, uri := range certificate.URIs {
		if uri.Scheme == "conch" && strings.HasPrefix(uri.Path, "/node/") {
			out = append(out, uri.String())
		}
	}
	return out
}

// CheckNode returns the reason for which peers would reject the certificate of a node whose peer address has this host, or nil.
// It checks neither the issuer nor the validity period.
func CheckNode(cluster, node, host string, certificate *x509.Certificate) error {
	if nodes := nodeURIs(certificate); len(nodes) > 0 {
		return checkNodeURIs(nodes, cluster, node)
	}
	return certificate.VerifyHostname(host)
}
