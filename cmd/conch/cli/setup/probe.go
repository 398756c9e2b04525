package setup

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/internal/clusterurl"
)

// probeTimeout is how long another host may take to respond. A slower host counts as down.
const probeTimeout = 3 * time.Second

// otherHosts is what the probes have found out about the other listed hosts.
type otherHosts struct {
	down       []node // the hosts without a running node
	hasCluster bool   // some host belongs to a cluster that has a leader
}

// probeHosts shakes hands with the peer port of every other host, as the node will. It fails if a host has another secret or name.
func probeHosts(ctx context.Context, list *hostList, m *machine, secret clusterSecret) (found otherHosts, err error) {
	issued, err := secret.IssueNode(m.clusterName(), list.self.name, nil)
	if err != nil {
		return found, app.UsageErrorf("%v", err)
	}
	set, err := certificates.Open(certificates.Files{Issued: issued})
	if err != nil {
		return found, err
	}
	p := prober{tls: set.ClientConfig().Clone(), otherSecretRemedy: otherSecretRemedy(m, secret)}
	p.tls.ServerName = clusterurl.ServerName
	type result struct {
		isDown, isReady bool
		err             error
	}
	results := make([]result, len(list.nodes))
	var probes sync.WaitGroup
	for i, n := range list.nodes {
		if r := &results[i]; n != list.self {
			probes.Go(func() {
				r.isDown, r.err = p.shakeHands(ctx, n, list.peerAddress(n.host))
				r.isReady = !r.isDown && r.err == nil && p.isReady(ctx, list.clientAddress(n.host))
			})
		}
	}
	probes.Wait()
	for i, r := range results {
		if r.isDown {
			found.down = append(found.down, list.nodes[i])
		}
		found.hasCluster, err = found.hasCluster || r.isReady, cmp.Or(err, r.err)
	}
	return found, err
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

// shakeHands checks the node at a peer address, if one is running.
func (p prober) shakeHands(ctx context.Context, n node, address string) (isDown bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	plain, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return true, nil
	}
	conn := tls.Client(plain, p.tls)
	defer conn.Close()
	err = conn.HandshakeContext(ctx)
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return false, app.UsageErrorf("the node at %s has another cluster secret, or its own certificates, and nothing was changed: %s",
			n.host, p.otherSecretRemedy)
	case err != nil && ctx.Err() != nil:
		return true, nil
	case err != nil:
		return false, app.UsageErrorf("%s does not accept TLS (%v), and nothing was changed: it is a node without a cluster secret, "+
			"or another program; stop it, or correct the list of hosts or --ports", address, err)
	}
	if name := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; name != n.name {
		return false, app.UsageErrorf("the node at %s is %s, but the list of hosts makes it %s, and nothing was changed: "+
			"list the hosts in the same order on all machines, or write %[2]s=%[1]s", n.host, name, n.name)
	}
	return false, nil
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
