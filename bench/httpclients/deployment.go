//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
)

type server string

const (
	conchServer server = "conch"
	etcdServer  server = "etcd"
)

// leaderMetric matches the metrics of the Raft leader of either system.
var leaderMetric = regexp.MustCompile(`(?m)^(etcd_server_is_leader|conch_raft_role\{.*role="leader".*\}) 1$`)

// deployment is three nodes on loopback, with default settings. With TLS, the connections between the nodes have it too.
type deployment struct {
	nodes     []*process.Process
	endpoints []string // the Raft leader first
	scheme    string   // http:// or https://
	caFile    string   // empty without TLS
}

func (b *benchmark) startCluster(ctx context.Context, s server, withTLS bool) (*deployment, error) {
	d := &deployment{scheme: "http://"}
	if withTLS {
		d.scheme, d.caFile = "https://", filepath.Join(b.dir, "nodes-ca.pem")
	}
	placements, err := system.PlaceOnLoopback(3, nil)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(b.dir, string(s))
	if err != nil {
		return nil, err
	}
	for i, at := range placements {
		spec := process.Spec{Name: fmt.Sprint(s, " ", nodeName(i)), Log: filepath.Join(dir, nodeName(i)+".log")}
		spec.Path, spec.Args = b.command(s, d, placements, i)
		spec.Args = append(spec.Args, "--name", nodeName(i), "--data-dir", filepath.Join(dir, nodeName(i)), "--log-level", "warn")
		node, err := process.Start(spec)
		if err != nil {
			d.close()
			return nil, err
		}
		d.nodes, d.endpoints = append(d.nodes, node), append(d.endpoints, at.Client)
	}
	if err := system.Until(ctx, d.putLeaderFirst); err != nil {
		d.close()
		return nil, fmt.Errorf("%s does not serve: %w", s, err)
	}
	return d, nil
}

func nodeName(node int) string { return fmt.Sprint("n", node+1) }

// command returns the binary of a node, and the arguments that differ between the systems.
func (b *benchmark) command(s server, d *deployment, placements []system.Placement, node int) (binary string, args []string) {
	at, cert, key := placements[node], filepath.Join(b.dir, nodeName(node)+".pem"), filepath.Join(b.dir, nodeName(node)+".key")
	binary, peerScheme := b.conchBinary, ""
	args = []string{"serve", "--listen-client", at.ListenClient, "--listen-peer", at.ListenPeer}
	tlsArgs := []string{"--cert", cert, "--key", key, "--cacert", d.caFile}
	if s == etcdServer {
		binary, peerScheme = b.etcdBinary, d.scheme
		args = []string{
			"--listen-client-urls", d.scheme + at.ListenClient, "--advertise-client-urls", d.scheme + at.Client,
			"--listen-peer-urls", d.scheme + at.ListenPeer, "--initial-advertise-peer-urls", d.scheme + at.Peer,
		}
		tlsArgs = []string{
			"--cert-file", cert, "--key-file", key, "--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", d.caFile,
		}
	}
	if d.caFile != "" {
		args = append(args, tlsArgs...)
	}
	var members []string
	for i, member := range placements {
		members = append(members, nodeName(i)+"="+peerScheme+member.Peer)
	}
	return binary, append(args, "--initial-cluster", strings.Join(members, ","))
}

func (d *deployment) putLeaderFirst(ctx context.Context) error {
	for i, node := range d.nodes {
		if !node.Running() {
			return node.Complaint("it does not serve")
		}
		metrics, err := d.readMetrics(ctx, d.endpoints[i])
		if err != nil {
			return err
		}
		if leaderMetric.Match(metrics) {
			d.endpoints = slices.Concat(d.endpoints[i:], d.endpoints[:i])
			return nil
		}
	}
	return fmt.Errorf("none of the nodes %v leads", d.endpoints)
}

func (d *deployment) readMetrics(ctx context.Context, endpoint string) ([]byte, error) {
	authorities := x509.NewCertPool()
	if d.caFile != "" {
		ca, err := os.ReadFile(d.caFile)
		if err != nil {
			return nil, err
		}
		authorities.AppendCertsFromPEM(ca)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, d.scheme+endpoint+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities}, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}

func (d *deployment) close() { process.KillAll(d.nodes) }
