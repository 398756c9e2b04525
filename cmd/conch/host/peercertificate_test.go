package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/config"
)

// newSpec returns the first of three nodes of the cluster conch, with a matching certificate from the given CA file.
func newSpec(t *testing.T, caFile string) Spec {
	dir := t.TempDir()
	for _, name := range []string{"clients", "nodes"} {
		ca, err := certificates.OpenCA(dir, name, time.Now())
		if err == nil && name == "nodes" {
			err = ca.IssueNode("conch", "n1", []string{"10.0.0.1"}, time.Hour)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	set, err := certificates.Open(certificates.Files{
		Cert:     certificates.File{Flag: "--cert", Path: filepath.Join(dir, "n1.pem")},
		Key:      certificates.File{Flag: "--key", Path: filepath.Join(dir, "n1.key")},
		RootCAs:  certificates.File{Flag: "--cacert", Path: filepath.Join(dir, caFile)},
		ForPeers: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	return Spec{
		TLS:  TLS{Client: set, Peer: set},
		Name: "n1", Cluster: "conch", DataDir: t.TempDir(),
		InitialCluster: []config.Node{{Name: "n1", Peer: "10.0.0.1:1"}, {Name: "n2", Peer: "10.0.0.2:1"}, {Name: "n3", Peer: "10.0.0.3:1"}},
	}
}

func expectError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if want == "" {
		if err != nil {
			t.Errorf("%s: got the error %v, want none", what, err)
		}
	} else if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got the error %v, want %q in it", what, err, want)
	}
}

func TestMismatchedPeerCertificateFailsOnlyMultiNodeBootstrap(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Spec)
		want   string
	}{
		"matching":                 {func(*Spec) {}, ""},
		"other cluster":            {func(s *Spec) { s.Cluster = "production" }, "--cluster production"},
		"other node":               {func(s *Spec) { s.Name = "n2" }, "needs a certificate for conch://conch/node/n2"},
		"other host":               {func(s *Spec) { s.InitialCluster[0].Peer = "10.0.0.9:1" }, "not 10.0.0.9"},
		"other advertised address": {func(s *Spec) { s.AdvertisePeer = "10.0.0.9:1" }, ""},
		"single node":              {func(s *Spec) { s.Cluster, s.InitialCluster = "production", s.InitialCluster[:1] }, ""},
		"joining":                  {func(s *Spec) { s.Cluster, s.Join = "production", true }, ""},
		"rejoining":                {func(s *Spec) { s.Cluster, s.Rejoin = "production", true }, ""},
		"plain peers":              {func(s *Spec) { s.Cluster, s.DialPlainPeers = "production", true }, ""},
		"restart": {func(s *Spec) {
			s.Cluster = "production"
			if err := os.WriteFile(filepath.Join(s.DataDir, identityFile), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}, ""},
	} {
		s := newSpec(t, "nodes-ca.pem")
		c.change(&s)
		expectError(t, name, s.CheckBootstrap(), c.want)
	}
}

// The peers may trust a CA that this node does not.
func TestOwnCertificateFromUntrustedCAAllowsBootstrapButGetsHint(t *testing.T) {
	s := newSpec(t, "clients-ca.pem")
	expectError(t, "bootstrap", s.CheckBootstrap(), "")
	expectError(t, "likely rejection", s.likelyRejection(), "add its CA to --cacert")
}

func TestCertificateHostCheckIsSkippedForJoiningNode(t *testing.T) {
	s := newSpec(t, "nodes-ca.pem")
	s.Join, s.InitialCluster = true, []config.Node{{Name: "n1", Peer: "127.0.0.1:1"}}
	expectError(t, "likely rejection", s.likelyRejection(), "")
}

// conch certs create fails while the old files exist, and creates a new CA in any other directory.
func TestCertificateErrorSuggestsReissuingWithSameCA(t *testing.T) {
	s := newSpec(t, "nodes-ca.pem")
	s.Cluster = "production"
	expectError(t, "bootstrap", s.CheckBootstrap(), "move n1.pem and n1.key out of the CA's directory DIR, and run conch certs create")
}

// readinessStub is a node that has only a readiness and a leader.
type readinessStub struct {
	Node
	ready  chan struct{}
	leader string
}

func (n readinessStub) Leader() string { return n.leader }

func (n readinessStub) Ready() <-chan struct{} { return n.ready }

func TestCertificateMismatchIsReportedIfNodeIsNotReadyAfterTimeout(t *testing.T) {
	check, node := &certificateCheck{spec: newSpec(t, "nodes-ca.pem")}, readinessStub{ready: make(chan struct{})}
	check.spec.Cluster = "production"
	check.started.Store(&startedNode{node, time.Now().Add(time.Hour)})
	expectError(t, "before the timeout", check.problem(), "")
	check.started.Store(&startedNode{node, time.Now().Add(-peerContactTimeout)})
	expectError(t, "after the timeout", check.problem(), "conch://production/node/n1")
	close(node.ready)
	expectError(t, "once the node is ready", check.problem(), "")
}

// A single node can lead long before it is ready, as when it replays a large log.
func TestUnreadyNodeReportsCertificateProblemUnlessItIsLeader(t *testing.T) {
	check := &certificateCheck{spec: newSpec(t, "clients-ca.pem")}
	for leader, want := range map[string]string{"n1": "", "n2": "add its CA"} {
		check.started.Store(&startedNode{readinessStub{leader: leader}, time.Now().Add(-peerContactTimeout)})
		expectError(t, "with the leader "+leader, check.problem(), want)
	}
}
