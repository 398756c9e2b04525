//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
)

type server string

const (
	conchServer server = "conch"
	etcdServer  server = "etcd"
)

const (
	nodeCount    = 3
	startTimeout = time.Minute
)

// leaderMetric matches the metrics of the Raft leader of either system.
var leaderMetric = regexp.MustCompile(`(?m)^(etcd_server_is_leader|conch_raft_role\{.*role="leader".*\}) 1$`)

// deployment is three nodes on loopback, with default settings. With TLS, the connections between the nodes have it too, and Conch
// checks access tokens.
type deployment struct {
	nodes     []*process.Process
	endpoints []string // the Raft leader first
	scheme    string   // http:// or https://

	// These fields are empty without TLS.
	caFile                          string
	tls                             *tls.Config
	adminTokenFile, clientTokenFile string
}

func (b *benchmark) startCluster(ctx context.Context, s server, withTLS bool) (*deployment, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	d := &deployment{scheme: "http://"}
	if withTLS {
		d.scheme, d.caFile = "https://", filepath.Join(b.dir, "nodes-ca.pem")
		config, err := trust(d.caFile)
		if err != nil {
			return nil, err
		}
		d.tls = config
	}
	placements, err := system.PlaceOnLoopback(nodeCount, nil)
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
	err = system.Until(ctx, d.putLeaderFirst)
	if err == nil && withTLS && s == conchServer {
		err = d.enableAuthentication(ctx, b.conchBinary, dir)
	}
	if err != nil {
		d.close()
		return nil, fmt.Errorf("%s does not serve: %w", s, err)
	}
	return d, nil
}

// trust returns the TLS settings of a client that trusts the CA in a file.
func trust(caFile string) (*tls.Config, error) {
	ca, err := os.ReadFile(caFile)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config, err
}

func (d *deployment) enableAuthentication(ctx context.Context, conch, dir string) error {
	admin, client := filepath.Join(dir, "admin.token"), filepath.Join(dir, "client.token")
	err := errors.Join(
		runCommand(ctx, d.clientEnv(), conch, "auth", "enable", "--now", "--data-dir", filepath.Join(dir, nodeName(0)), "--out", admin),
		runCommand(ctx, d.clientEnv(), conch, "--credential-file", admin, "auth", "credential", "create", "bench", "--out", client),
		runCommand(ctx, d.clientEnv(), conch, "--credential-file", admin, "auth", "grant", "add", "client", "bench"))
	d.adminTokenFile, d.clientTokenFile = admin, client
	return err
}

// clientEnv returns the variables that configure a client.
func (d *deployment) clientEnv() []string {
	return []string{
		"CONCH_ENDPOINTS=" + strings.Join(d.endpoints, ","), "CONCH_CACERT=" + d.caFile, "CONCH_CREDENTIAL_FILE=" + d.clientTokenFile,
	}
}

// startRedis starts one server without TLS, which writes nothing to a disk.
func (b *benchmark) startRedis(ctx context.Context) (*deployment, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	addresses, err := process.Addresses(1)
	if err != nil {
		return nil, err
	}
	host, port, _ := strings.Cut(addresses[0], ":")
	node, err := process.Start(process.Spec{
		Name: "redis", Path: "redis-server", Log: filepath.Join(b.dir, "redis.log"), Dir: b.dir,
		Args: []string{"--bind", host, "--port", port, "--save", ""},
	})
	if err != nil {
		return nil, err
	}
	err = system.Until(ctx, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addresses[0])
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		node.Kill()
		return nil, node.Complaint("it does not serve")
	}
	return &deployment{nodes: []*process.Process{node}, endpoints: addresses}, nil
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
		metrics, err := process.ReadMetrics(ctx, d.endpoints[i], d.tls, "")
		if err != nil {
			return err
		}
		if leaderMetric.MatchString(string(metrics)) {
			d.endpoints = slices.Concat(d.endpoints[i:], d.endpoints[:i])
			return nil
		}
	}
	return fmt.Errorf("none of the nodes %v leads", d.endpoints)
}

func (d *deployment) close() { process.KillAll(d.nodes) }
