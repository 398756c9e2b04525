package setup

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/internal/nodeuri"
	"github.com/conch-lock/conch/raftnode"
)

// probeTimeout is how long another host may take to respond. A slower host counts as down.
const probeTimeout = 3 * time.Second

// otherHosts is what the probes have found out about the other hosts.
type otherHosts struct {
	down       []node // the listed hosts without a running node
	hasCluster bool   // some listed host belongs to a cluster that has a leader

	clusterName string            // the name that the running nodes have, or "" if none runs
	members     []raftnode.Member // of the cluster that has formed on the other hosts, or none
}

// hostState is the result of probing one peer address.
type hostState struct {
	isRunning     bool   // a node with this secret has responded
	name, cluster string // from the node's certificate
	raftnode.PeerView
	isReady bool
	err     error
}

// probeHosts asks the peer port of every other host, as the node will. It fails if a host has another secret or name, or if the list
// does not fit the cluster that runs there.
func probeHosts(ctx context.Context, list *hostList, m *machine, secret clusterSecret) (found otherHosts, err error) {
	issued, err := secret.IssueNode(config.DefaultClusterName, list.self.name, nil) // A request needs only the CA's signature.
	if err != nil {
		return found, app.UsageErrorf("%v", err)
	}
	set, err := certificates.Open(certificates.Files{Issued: issued})
	if err != nil {
		return found, err
	}
	p := prober{tls: set.ClientConfig().Clone(), otherSecretRemedy: otherSecretRemedy(m, secret)}
	p.tls.ServerName = clusterurl.ServerName
	others := slices.DeleteFunc(slices.Clone(list.nodes), func(n node) bool { return n == list.self })
	earlier := slices.DeleteFunc(m.earlierNodes(), func(n config.Node) bool { return list.hasPeer(n.Peer) })
	states, unlisted := make([]hostState, len(others)), make([]hostState, len(earlier))
	var probes sync.WaitGroup
	for i, n := range others {
		probes.Go(func() { states[i] = p.probeListed(ctx, list, n) })
	}
	for i, n := range earlier {
		probes.Go(func() { unlisted[i] = p.probePeer(ctx, n.Peer) })
	}
	probes.Wait()
	for i, s := range states {
		if s.err != nil {
			return found, s.err
		}
		if !s.isRunning {
			found.down = append(found.down, others[i])
		}
		if len(s.Members) > len(found.members) {
			found.members = s.Members
		}
		found.hasCluster, found.clusterName = found.hasCluster || s.isReady, cmp.Or(found.clusterName, s.cluster)
	}
	check := memberCheck{list: list, machine: m, members: found.members}
	for i, s := range states {
		check.knowsThisData = check.knowsThisData || slices.Contains(s.Directories, m.data.Directory)
		if err := check.host(others[i], s, cmp.Or(m.clusterName, found.clusterName)); err != nil {
			return found, err
		}
	}
	return found, cmp.Or(check.secondCluster(unlisted), check.ownName(func(address string) hostState { return p.probePeer(ctx, address) }))
}

// otherSecretRemedy says what to do about a host whose certificate is not from the secret.
func otherSecretRemedy(m *machine, secret clusterSecret) string {
	switch {
	case secret.isNew:
		return "to become a node of its cluster, run conch join with that cluster's secret"
	case secret.isSaved:
		return fmt.Sprintf("correct the list of hosts; if the secret in %s is wrong, delete that file and run conch join", m.secretFile)
	}
	return "copy the secret from that machine, or correct the list of hosts"
}

// prober contacts other hosts with a certificate from the secret.
type prober struct {
	tls               *tls.Config
	otherSecretRemedy string
}

// probeListed probes both ports of a listed host.
func (p prober) probeListed(ctx context.Context, list *hostList, n node) hostState {
	peer, client := list.peerAddress(n.host), list.clientAddress(n.host)
	s := p.probePeer(ctx, peer)
	if !s.isRunning && s.err == nil && p.servesTLS(ctx, client) {
		s = p.probePeer(ctx, peer) // The node may have started meanwhile.
		if !s.isRunning && s.err == nil && p.servesTLS(ctx, client) {
			s.err = app.UsageErrorf("a node runs at %s, but its peer port does not respond, and nothing was changed: "+
				"open TCP port %d between the nodes in the firewall, or correct --ports", n.host, list.peerPort)
		}
	}
	s.isReady = len(s.Members) > 0 && p.isReady(ctx, client)
	return s
}

// A failed probe is repeated for about a second, because a node restarts when it joins, and tools run the command on all hosts at once.
const (
	probeRetries    = 4
	probeRetryDelay = 250 * time.Millisecond
)

// probePeer describes the node at a peer address, if one is running.
func (p prober) probePeer(ctx context.Context, address string) (s hostState) {
	_ = backoff.Retry(func() error { // s has the last error
		s = p.probePeerOnce(ctx, address)
		return s.err
	}, backoff.WithContext(backoff.WithMaxRetries(backoff.NewConstantBackOff(probeRetryDelay), probeRetries), ctx))
	return s
}

func (p prober) probePeerOnce(ctx context.Context, address string) (s hostState) {
	host, _, _ := net.SplitHostPort(address)
	state, err := p.shakeHands(ctx, address)
	switch {
	case errors.Is(err, errNoResponse):
		return s
	case errors.As(err, new(*tls.CertificateVerificationError)):
		s.err = app.UsageErrorf("the node at %s has another cluster secret, or its own certificates, and nothing was changed: %s",
			host, p.otherSecretRemedy)
		return s
	case err != nil:
		s.err = app.UsageErrorf("%s does not accept TLS (%v), and nothing was changed: it is a node without a cluster secret, "+
			"or another program; stop it, or correct the list of hosts or --ports", address, err)
		return s
	}
	leaf := state.PeerCertificates[0]
	s = hostState{isRunning: true, name: leaf.Subject.CommonName}
	if len(leaf.URIs) > 0 {
		s.cluster = nodeuri.Cluster(leaf.URIs[0])
	}
	s.PeerView, err = coordinator.QueryMembers(ctx, p.tls, s.cluster, address)
	switch {
	case err != nil && len(state.PeerCertificates) > 1: // During a rotation, a node also proves itself under its other secret.
		s.err = app.UsageErrorf("the node at %s is changing its cluster secret, and does not accept this one, so nothing was changed: "+
			"pass the whole content of the secret's file on that machine", host)
	case err != nil:
		s.err = fmt.Errorf("cannot read the members from %s, and nothing was changed: check --ports, and repeat the command: %w", address, err)
	}
	return s
}

var errNoResponse = errors.New("the address does not respond")

// shakeHands makes a TLS handshake. It returns errNoResponse if nothing responds within probeTimeout.
func (p prober) shakeHands(ctx context.Context, address string) (tls.ConnectionState, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	plain, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return tls.ConnectionState{}, errNoResponse
	}
	conn := tls.Client(plain, p.tls)
	defer conn.Close()
	err = conn.HandshakeContext(ctx)
	if err != nil && ctx.Err() != nil {
		err = errNoResponse
	}
	return conn.ConnectionState(), err
}

// servesTLS reports whether an address shows any certificate.
func (p prober) servesTLS(ctx context.Context, address string) bool {
	_, err := p.shakeHands(ctx, address)
	return err == nil || errors.As(err, new(*tls.CertificateVerificationError))
}

// isReady reports whether the node at a client address passes its readiness probe.
func (p prober) isReady(ctx context.Context, address string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+"/readyz", nil)
	if err != nil {
		return false
	}
	anonymous := p.tls.Clone()
	anonymous.Certificates = nil
	client := http.Client{Transport: &http.Transport{TLSClientConfig: anonymous, DisableKeepAlives: true}, Timeout: probeTimeout}
	response, err := client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}
