package coordinator

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/certs"
	"github.com/conch-lock/conch/testkit/testnet"
)

// caCluster is a cluster whose CA also signs for other machines. Each node has a loopback host of its own, which the nodes' dialer maps
// to the test's only host.
type caCluster struct {
	t       *testing.T
	ca      *testCA
	members []Member
	nodes   []*caNode
}

// caNode is a node that restarts after an invitation, as conch serve does.
type caNode struct {
	*Server
	t   *testing.T
	cfg Config

	mu  sync.Mutex
	log strings.Builder
}

func (n *caNode) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.log.Write(p)
	return testLog{n.t}.Write(p)
}

func (n *caNode) hasLogged(text string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Contains(n.log.String(), text)
}

func (n *caNode) start() {
	n.t.Helper()
	s, err := Start(onTestNetwork(n.t, n.cfg))
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = s.Close() })
	n.Server = s
}

// awaitJoin waits for the node's invitation, restarts the node, and waits until it is ready.
func (n *caNode) awaitJoin() {
	n.t.Helper()
	eventually(n.t, "an invitation for "+n.cfg.Name, func() bool { return NeedsRestart(n.Err()) })
	<-n.Done()
	n.start()
	waitReady(n.t, n.Server)
}

// certificateFor returns the template of a certificate for IP addresses and node URIs.
func certificateFor(names ...string) (template x509.Certificate) {
	for _, name := range names {
		if uri, err := url.Parse(name); err == nil && uri.Scheme != "" {
			template.URIs = append(template.URIs, uri)
		} else {
			template.IPAddresses = append(template.IPAddresses, net.ParseIP(name))
		}
	}
	return template
}

// newCACluster starts n1 to n3 on the hosts 127.0.0.11 to 127.0.0.13, each with a certificate for its own host.
func newCACluster(t *testing.T) *caCluster {
	return newCAClusterWith(t, func(_, host string) []string { return []string{host} })
}

// newCAClusterWith is like newCACluster, but takes the names in each node's certificate from a function.
func newCAClusterWith(t *testing.T, certificateNames func(node, host string) []string) *caCluster {
	c := &caCluster{t: t, ca: newTestCA(t)}
	for i := 1; i <= 3; i++ {
		c.members = append(c.members, c.newMember(fmt.Sprint("n", i), fmt.Sprint("127.0.0.1", i)))
	}
	for i, m := range c.members {
		c.nodes = append(c.nodes, c.newNode(m, c.members, certificateNames(m.Name, fmt.Sprint("127.0.0.1", i+1))...))
		c.nodes[i].start()
	}
	for _, n := range c.nodes {
		waitReady(t, n.Server)
	}
	return c
}

func (c *caCluster) newMember(name, host string) Member {
	return Member{Name: name, Peer: strings.Replace(reserveAddress(c.t), "127.0.0.1", host, 1)}
}

// newNode configures a node with an empty data directory, and a certificate for the given names.
func (c *caCluster) newNode(m Member, list []Member, certificateNames ...string) *caNode {
	local := func(address string) string { return "127.0.0.1" + address[strings.LastIndexByte(address, ':'):] }
	dial := testnet.Dialer(c.t)
	n := &caNode{t: c.t}
	n.cfg = Config{
		Name: m.Name, DataDir: filepath.Join(c.t.TempDir(), m.Name), InitialCluster: list, Version: "test", Log: n,
		ListenClient: "127.0.0.1:0", ListenPeer: local(m.Peer), AdvertisePeer: m.Peer,
		DialPeer: func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, local(address)) },
	}
	n.cfg.Tuning.SegmentBytes = 1 << 20
	c.ca.configureTLS(c.t, &n.cfg, certificateFor(certificateNames...))
	return n
}

// listWith returns the initial members, with m in the place of any member of the same name.
func (c *caCluster) listWith(m Member) []Member {
	return append(slices.DeleteFunc(slices.Clone(c.members), func(old Member) bool { return old.Name == m.Name }), m)
}

// changeMember sends an administrator's request to n1 in the background, and returns a function that waits for the result.
func (c *caCluster) changeMember(change api.MemberChange, m Member) (wait func() *api.Error) {
	result := make(chan *api.Error, 1)
	go func() {
		q := &api.ChangeMemberRequest{Change: change, Node: m.Name, Peer: m.Peer}
		_, e := (&Local{server: c.nodes[0].Server}).Do(c.t.Context(), Caller{}, q)
		result <- e
	}()
	return func() *api.Error { return <-result }
}

func TestNodeJoinsByItselfOnlyWithItsURIOrMemberHost(t *testing.T) {
	const lacksProof = "is valid for no known node's host"
	for _, x := range []struct {
		name, node, host string
		certificate      []string
		rejection        string // empty if the node joins by itself
		adminChange      api.MemberChange
	}{
		{name: "its URI", node: "n4", host: "127.0.0.14", certificate: []string{"127.0.0.14", "conch://conch/node/n4"}},
		{name: "a shared certificate", node: "n4", host: "127.0.0.14", certificate: []string{"127.0.0.14", "127.0.0.12"}},
		{name: "a replacement on the same host", node: "n3", host: "127.0.0.13", certificate: []string{"127.0.0.13"}},
		{"only its own host", "n4", "127.0.0.14", []string{"127.0.0.14"}, lacksProof, api.MemberChange_ADD_MEMBER},
		{"a replacement on another host", "n3", "127.0.0.14", []string{"127.0.0.14"}, lacksProof, api.MemberChange_REPLACE_MEMBER},
		{
			name: "another node's URI", node: "n4", host: "127.0.0.12", certificate: []string{"127.0.0.12", "conch://conch/node/n2"},
			rejection: "needs a certificate for conch://conch/node/n4",
		},
	} {
		t.Run(x.name, func(t *testing.T) {
			testnet.RunVirtual(t, func(t *testing.T) {
				c := newCACluster(t)
				if x.node == "n3" {
					_ = c.nodes[2].Close()
				}
				m := c.newMember(x.node, x.host)
				n := c.newNode(m, c.listWith(m), x.certificate...)
				n.cfg.Rejoin = true
				n.start()
				if x.rejection == "" {
					n.awaitJoin()
					return
				}
				time.Sleep(20 * time.Second) // longer than the leader waits for a silent member
				if err := n.Err(); err != nil {
					t.Fatalf("the node stopped with %q, want it to wait without an invitation", err)
				}
				if !n.hasLogged(x.rejection) {
					t.Errorf("the node's log lacks the reason %q", x.rejection)
				}
				if x.adminChange == api.MemberChange_MEMBER_CHANGE_UNSPECIFIED {
					return
				}
				wait := c.changeMember(x.adminChange, m)
				n.awaitJoin()
				if e := wait(); e != nil {
					t.Errorf("the administrator's change failed: %v", e)
				}
			})
		})
	}
}

// A node's list lacks the leader's address after the leader has replaced another machine.
func TestNodeJoinsAlthoughItListsOnlyFollowers(t *testing.T) {
	withURI := func(node, host string) []string { return []string{host, "conch://conch/node/" + node} }
	for _, change := range []string{"add", "replace"} {
		t.Run(change, func(t *testing.T) {
			testnet.RunVirtual(t, func(t *testing.T) {
				c := newCAClusterWith(t, withURI)
				leader := slices.IndexFunc(c.nodes, func(n *caNode) bool {
					return n.defaultCell.loop.Group.Status().Leader == n.host.Self().Node
				})
				first, second := (leader+1)%3, (leader+2)%3
				m := c.newMember("n4", "127.0.0.14")
				list := []Member{c.members[first], c.members[second], m}
				if change == "replace" {
					_ = c.nodes[second].Close()
					m.Name = c.members[second].Name
					list = []Member{c.members[first], m}
				}
				n := c.newNode(m, list, withURI(m.Name, "127.0.0.14")...)
				n.cfg.Rejoin = true
				n.start()
				n.awaitJoin()
			})
		})
	}
}

// The chart gives all pods one wildcard certificate.
func TestWildcardCertificateAdmitsOnlyPodsOfSameService(t *testing.T) {
	ca := newTestCA(t)
	verifier := certs.PeerVerifier{Cluster: "conch", DialConfig: staticTLS(&tls.Config{RootCAs: ca.pool})}
	for name, want := range map[string]bool{"*.conch-nodes.locks.svc": true, "*.wiki.locks.svc": false, "*.locks.svc": false} {
		certificate, _ := ca.signCertificate(t, &x509.Certificate{DNSNames: []string{name}})
		state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{certificate}}
		if err := verifier.VerifyRequester("conch-3", []string{"conch-0.conch-nodes.locks.svc:7754"}, state); (err == nil) != want {
			t.Errorf("verifying a certificate for %s returned %v, want it accepted: %t", name, err, want)
		}
	}
}

func TestEmptyNodeRejectsInvitationFromUnlistedHost(t *testing.T) {
	testnet.RunVirtual(t, func(t *testing.T) {
		c := newCACluster(t)
		m := c.newMember("n4", "127.0.0.14")
		n := c.newNode(m, []Member{c.newMember("other", "127.0.0.21"), m}, "127.0.0.14")
		n.start()
		const want = "add the leader to its --initial-cluster"
		if e := c.changeMember(api.MemberChange_ADD_MEMBER, m)(); !strings.Contains(e.GetMessage(), want) {
			t.Errorf("adding the node returned %v, want an error with %q", e, want)
		}
	})
}

func TestNodeChangesItsAddressOnlyWithProofOrUpdatedLists(t *testing.T) {
	for _, x := range []struct {
		name            string
		certificate     []string
		updatesAllLists bool
		moves           bool
	}{
		{"its URI", []string{"127.0.0.14", "conch://conch/node/n3"}, false, true},
		{"both hosts", []string{"127.0.0.14", "127.0.0.13"}, false, true},
		{"only the new host", []string{"127.0.0.14"}, false, false},
		{"the new host in every list", []string{"127.0.0.14"}, true, true},
	} {
		t.Run(x.name, func(t *testing.T) {
			testnet.RunVirtual(t, func(t *testing.T) {
				c := newCACluster(t)
				_ = c.nodes[2].Close()
				m := c.newMember("n3", "127.0.0.14")
				if x.updatesAllLists {
					for _, other := range c.nodes[:2] {
						_ = other.Close()
						other.cfg.InitialCluster = c.listWith(m)
						other.start()
					}
				}
				n := c.newNode(m, c.listWith(m), x.certificate...)
				n.cfg.DataDir = c.nodes[2].cfg.DataDir
				n.start()
				time.Sleep(20 * time.Second)
				host := c.nodes[0].host
				if got := host.AddressOf(host.LookUpNode(n.host.Self().Node)); (got == m.Peer) != x.moves {
					t.Errorf("n1 knows n3 at %s, want a move to %s: %t", got, m.Peer, x.moves)
				}
				if leader := n.Leader(); (leader != "") != x.moves {
					t.Errorf("n3 knows the leader %q, want it to know a leader: %t", leader, x.moves)
				}
			})
		})
	}
}
