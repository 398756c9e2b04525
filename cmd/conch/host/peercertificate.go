package host

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/shellcmd"
)

const (
	// peerContactTimeout is how long a node may take to become ready before it blames a certificate that fails its own check.
	peerContactTimeout = 3 * time.Second
	// identityFile is the file that a data directory has from the node's first start on.
	identityFile = "identity"
)

// CheckBootstrap returns an error if the node is about to bootstrap a cluster of several nodes with a certificate that its peers must
// reject. A node with data starts with any certificate, because its addresses and peers may differ from its flags.
func (s Spec) CheckBootstrap() error {
	if s.TLS.Peer == nil || len(s.InitialCluster) < 2 || s.Join || s.Rejoin || s.DialPlainPeers {
		return nil
	}
	if _, err := os.Stat(filepath.Join(s.DataDir, identityFile)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return s.certainRejection()
}

// certainRejection returns why peers reject the node's certificate whichever CAs they trust, with the remedy, or nil.
func (s Spec) certainRejection() error {
	if err := s.TLS.Peer.CheckExpiry(); err != nil {
		return err
	}
	leaf, hosts := s.TLS.Peer.ClientConfig().Certificates[0].Leaf, s.peerHosts()
	host := "HOST"
	if len(hosts) > 0 {
		host = hosts[0]
	}
	err := coordinator.CheckCertificate(s.Cluster, s.Name, host, leaf)
	if err == nil || errors.As(err, new(x509.HostnameError)) {
		err = verifyAnyHost(leaf, hosts)
	}
	if err == nil {
		return nil
	}
	// conch certs create overwrites no files, and in any other directory it would create a CA that the peers do not trust.
	create := shellcmd.Format("conch certs create --dir DIR --cluster=%s --node=%s", s.Cluster, s.Name+"="+host)
	return fmt.Errorf("%v: peers reject the certificate: %w; to replace it, move %s.pem and %s.key out of the CA's directory DIR, and run %s",
		s.TLS.Peer.CertFile(), err, s.Name, s.Name, create)
}

// likelyRejection is like certainRejection, but also assumes that the peers have this node's CAs and clock.
func (s Spec) likelyRejection() error {
	if err := s.certainRejection(); err != nil {
		return err
	}
	if err := s.TLS.Peer.CheckCurrent(); !errors.As(err, new(x509.HostnameError)) { // certainRejection has checked every known host
		return err
	}
	return nil
}

// peerHosts returns the hosts at which peers may dial the node. A list with only this node says nothing about that, because it
// defaults to the listening address.
func (s Spec) peerHosts() (hosts []string) {
	add := func(address string) {
		if host, _, err := net.SplitHostPort(address); err == nil {
			hosts = append(hosts, host)
		}
	}
	add(s.AdvertisePeer)
	for _, n := range s.InitialCluster {
		if n.Name == s.Name && len(s.InitialCluster) > 1 {
			add(n.Peer)
		}
	}
	return hosts
}

// verifyAnyHost returns an error if there are hosts, and the certificate is valid for none of them.
func verifyAnyHost(leaf *x509.Certificate, hosts []string) (err error) {
	for _, host := range hosts {
		err = leaf.VerifyHostname(host)
		if err == nil {
			break
		}
	}
	return err
}

// certificateCheck reports the problems of a running node's certificates.
type certificateCheck struct {
	spec    Spec
	started atomic.Pointer[startedNode] // nil until the node has started
}

type startedNode struct {
	Node
	at time.Time
}

// begin warns at once about a certificate that the peers will probably reject.
func (c *certificateCheck) begin(n Node) {
	c.started.Store(&startedNode{n, time.Now()})
	if c.spec.TLS.Peer == nil || (len(c.spec.InitialCluster) < 2 && !c.spec.Join) {
		return
	}
	if err := c.spec.likelyRejection(); err != nil {
		n.Log().Warn().Err(err).Msg("other nodes will probably reject the certificate of this node")
	}
}

// problem returns why the certificate files are unusable, or nil. The certificate with which the node has started counts only until the
// node is ready or leads, because either proves that the peers accept the node, or that it needs none.
func (c *certificateCheck) problem() error {
	if err := c.spec.TLS.firstProblem((*certificates.Set).Problem); err != nil {
		return err
	}
	n := c.started.Load()
	if c.spec.TLS.Peer == nil || n == nil || isReady(n) || n.Leader() == c.spec.Name || time.Since(n.at) < peerContactTimeout {
		return nil
	}
	return c.spec.likelyRejection()
}
