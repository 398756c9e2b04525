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
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
)

const (
	nodeCount     = 3
	healthTimeout = 2 * time.Minute
)

// dialFunc opens a TCP connection.
type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

// service is the part of a trial that differs between Conch and etcd.
type service interface {
	// command returns the binary and the arguments of a node.
	command(node int) (string, []string)
	// setUp prepares a started cluster for clients, and returns the index of its leader.
	setUp(ctx context.Context) (leader int, err error)
	// checkStop returns nil if the system's health check allows stopping the node.
	checkStop(ctx context.Context, node int) error
	// listSessions returns the IDs of the sessions or leases.
	listSessions(ctx context.Context) ([]uint64, error)
	// hold connects a new client, and acquires a lock. The channel is closed when the client considers the lock lost.
	hold(ctx context.Context, endpoints []string, lock string, dial dialFunc) (lost <-chan struct{}, disconnect func(), err error)
}

// deployment is three nodes on loopback, with ECDSA certificates.
type deployment struct {
	dir         string // has the certificates, the data and the logs
	conchBinary string
	placements  []system.Placement
	tls         *tls.Config // for clients
	cgroups     []cpuCgroup // one for each node, or none
	nodes       []*process.Process
}

func nodeName(node int) string { return fmt.Sprint("n", node+1) }

// newDeployment chooses the addresses, and creates the certificates.
func newDeployment(ctx context.Context, dir, conchBinary string) (d *deployment, err error) {
	d = &deployment{dir: dir, conchBinary: conchBinary, tls: &tls.Config{RootCAs: x509.NewCertPool()}}
	d.placements, err = system.PlaceOnLoopback(nodeCount, nil)
	if err != nil {
		return nil, err
	}
	create := []string{"certs", "create", "--dir", dir}
	for node := range nodeCount {
		create = append(create, "--node", nodeName(node)+"=127.0.0.1")
	}
	if err := d.runConch(ctx, nil, create...); err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(d.caFile())
	if err != nil {
		return nil, err
	}
	if !d.tls.RootCAs.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%s has no certificate", d.caFile())
	}
	return d, nil
}

func (d *deployment) caFile() string { return filepath.Join(d.dir, "nodes-ca.pem") }

// nodeFile returns the path of a node's file, or of its data directory if the extension is empty.
func (d *deployment) nodeFile(node int, extension string) string {
	return filepath.Join(d.dir, nodeName(node)+extension)
}

// endpoints returns all client addresses, beginning with the given node.
func (d *deployment) endpoints(first int) (addresses []string) {
	for _, at := range slices.Concat(d.placements[first:], d.placements[:first]) {
		addresses = append(addresses, at.Client)
	}
	return addresses
}

// runConch runs a conch command with only the given environment.
func (d *deployment) runConch(ctx context.Context, env []string, args ...string) error {
	cmd := exec.CommandContext(ctx, d.conchBinary, args...)
	cmd.Env = append([]string{"HOME=" + d.dir}, env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("conch %v: %w: %s", args, err, out)
	}
	return nil
}

// start starts the nodes, each in its own cgroup if withCgroups is set. The cgroups have no limit yet.
func (d *deployment) start(s service, withCgroups bool) error {
	for node := range nodeCount {
		spec := process.Spec{Name: nodeName(node), Log: d.nodeFile(node, ".log")}
		spec.Path, spec.Args = s.command(node)
		if withCgroups {
			group, err := newCPUCgroup()
			if err != nil {
				return err
			}
			d.cgroups, spec.Enter = append(d.cgroups, group), group.enterCommand()
		}
		p, err := process.Start(spec)
		if err != nil {
			return err
		}
		d.nodes = append(d.nodes, p)
	}
	return nil
}

// limitCPU sets the CPU limit of each node. 0 removes the limit.
func (d *deployment) limitCPU(millicores int) (err error) {
	for _, group := range d.cgroups {
		err = errors.Join(err, group.limit(millicores))
	}
	return err
}

// close kills the nodes, and removes their cgroups.
func (d *deployment) close() (err error) {
	process.KillAll(d.nodes)
	for _, group := range d.cgroups {
		err = errors.Join(err, group.remove())
	}
	return err
}

// retry repeats a check every second until it passes, as the manual's shell loops do.
func retry(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil || sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
