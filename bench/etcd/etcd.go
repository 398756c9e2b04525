// Package etcd adapts etcd to the benchmark. It builds the server from etcd's Go module, and uses etcd's Go client.
package etcd

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/relay"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/testkit/testcache"
)

// The indexes of the recipes that Recipes returns.
const (
	recipeMutex = iota
	recipeTransaction
)

// System runs etcd in the benchmark. The zero value is ready for Prepare.
type System struct {
	Nodes int // the cluster size; 0 means system.DefaultNodes

	binary  string
	version string

	etcdctl        string // empty if etcdctl is not installed
	etcdctlVersion string
}

// Name returns "etcd".
func (s *System) Name() string { return "etcd" }

// Prepare builds the etcd server, which go.mod pins as a tool.
func (s *System) Prepare(ctx context.Context, cache string) error {
	testcache.Disable()
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/conch-lock/conch/bench").Output()
	if err != nil {
		return fmt.Errorf("find the source of the benchmark: %w", err)
	}
	path := filepath.Join(cache, "etcd")
	build := exec.CommandContext(ctx, "go", "build", "-o", path, "go.etcd.io/etcd/server/v3")
	build.Dir = strings.TrimSpace(string(out))
	if said, err := build.CombinedOutput(); err != nil {
		return &system.MissingError{
			What: fmt.Sprintf("the etcd server (go build in %s: %v: %s)", build.Dir, err, strings.TrimSpace(string(said))),
			How:  "let go build reach a module proxy, see GOPROXY",
		}
	}
	out, err = exec.CommandContext(ctx, path, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s --version: %w", path, err)
	}
	s.binary = path
	s.version, _, _ = strings.Cut(string(out), "\n")
	s.etcdctlVersion = "etcdctl is not installed, so its figures are missing"
	if out, err := exec.CommandContext(ctx, "etcdctl", "version").Output(); err == nil {
		s.etcdctl = "etcdctl"
		s.etcdctlVersion, _, _ = strings.Cut(string(out), "\n")
	}
	return nil
}

// Binary returns the path of the etcd server. The result is valid after Prepare.
func (s *System) Binary() string { return s.binary }

// Settings returns the version and the settings that differ from the defaults.
func (s *System) Settings() []string {
	return []string{
		s.version + ", built from go.etcd.io/etcd/server/v3",
		s.etcdctlVersion,
		fmt.Sprintf("%d-node cluster, defaults; only names, addresses and folders are given, and --log-level warn", s.nodeCount()),
		"a client each: it is given one endpoint, in turn, as that of the nearest server, and has one connection; given all it would have one to each and take turns",
		"one client for all: it is given all endpoints, has a connection to each and takes turns, as is the default",
	}
}

// Recipes returns etcd's own lock recipe and the cheapest correct recipe.
func (s *System) Recipes() []system.Recipe {
	return []system.Recipe{
		recipeMutex: {
			Name:  "etcd",
			How:   "concurrency.Session and concurrency.Mutex, a connection each; reads and writes over a connection each",
			Queue: true,
			API:   true,
			Like:  system.ConnectionEach,
		},
		recipeTransaction: {
			Name: "etcd, cheapest",
			How: "a lease for each client; one transaction creates the key with it if absent, one deletes it if it is still the own; " +
				"all over one client, reads and writes too; no queue",
		},
	}
}

// ShortestTTL returns 2 s, because etcd raises a shorter TTL to one and a half election timeouts of 1 s.
func (s *System) ShortestTTL() time.Duration { return 2 * time.Second }

func (s *System) nodeCount() int { return cmp.Or(s.Nodes, system.DefaultNodes) }

// Start starts the nodes of a cluster.
func (s *System) Start(ctx context.Context, dir string) (system.Cluster, error) {
	return s.StartOn(ctx, dir, nil)
}

// StartOn implements [system.Networked].
func (s *System) StartOn(ctx context.Context, dir string, network *relay.Network) (system.Cluster, error) {
	placements, err := system.PlaceOnLoopback(s.nodeCount(), network)
	if err != nil {
		return nil, err
	}
	return s.StartAt(ctx, dir, placements)
}

// StartAt implements [system.Placeable].
func (s *System) StartAt(ctx context.Context, dir string, placements []system.Placement) (system.Cluster, error) {
	var members, endpoints []string
	for i, at := range placements {
		endpoints = append(endpoints, at.Client)
		members = append(members, fmt.Sprintf("n%d=http://%s", i+1, at.Peer))
	}
	c := &servers{endpoints: endpoints}
	for i, at := range placements {
		name := fmt.Sprintf("n%d", i+1)
		p, err := process.Start(process.Spec{
			Name: "etcd " + name, Path: s.binary, Log: filepath.Join(dir, name+".log"), Enter: at.Enter,
			Args: []string{
				"--name", name, "--data-dir", filepath.Join(dir, name), "--log-level", "warn",
				"--listen-client-urls", "http://" + at.ListenClient, "--advertise-client-urls", "http://" + at.Client,
				"--listen-peer-urls", "http://" + at.ListenPeer, "--initial-advertise-peer-urls", "http://" + at.Peer,
				"--initial-cluster", strings.Join(members, ","), "--initial-cluster-state", "new",
			},
		})
		if err != nil {
			c.Close()
			return nil, err
		}
		c.processes = append(c.processes, p)
	}
	if err := c.waitUntilServing(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}
