// Package conch adapts Conch to the benchmark. It runs real servers, and uses the Go client with its default settings.
package conch

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/relay"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

// The indexes of the recipes that Recipes returns.
const (
	recipeOneConnection = iota
	recipeConnectionEach
	recipeIgnoreLeader
)

// Other is the name of the system that runs a second build of Conch.
const Other = "other"

// System runs Conch in the benchmark. The zero value is ready for Prepare.
type System struct {
	// Program is the path of another conch binary to compare with this source's build. Both builds use the same clients.
	// If Program is empty, Prepare builds the binary from source.
	Program string
	Nodes   int    // the cluster size; 0 means system.DefaultNodes
	Flags   string // additional flags for conch serve, separated by spaces

	binary  string
	version string
	source  string // the root of Conch's source, or empty if it was not found
}

// Name returns "conch", or [Other] if Program is set.
func (s *System) Name() string {
	if s.Program != "" {
		return Other
	}
	return "conch"
}

// Prepare builds the conch binary from the source tree that contains this module.
func (s *System) Prepare(ctx context.Context, cache string) error {
	path, err := s.Program, error(nil)
	if path == "" {
		path, err = cluster.Build(ctx, cache)
	}
	if err != nil {
		return fmt.Errorf("%w (the benchmark must be run in its own folder)", err)
	}
	out, err := exec.CommandContext(ctx, path, "version").Output()
	if err != nil {
		return fmt.Errorf("%s version: %w", path, err)
	}
	s.source = sourceDir(ctx)
	s.binary, s.version = path,
		strings.TrimSpace(string(out))+", "+describeBuild(ctx, path, s.source, s.Program != "" || os.Getenv(cluster.BinaryVariable) != "")
	return nil
}

// Settings returns the version and the settings that differ from the defaults.
func (s *System) Settings() []string {
	flags := strings.TrimSpace("--log-level warn " + s.Flags)
	return []string{
		s.version,
		fmt.Sprintf("%d-node cluster, defaults; only names, addresses and folders are given, and %s", s.nodeCount(), flags),
	}
}

// Recipes returns the ways to connect. The client library is designed for many sessions over one connection, but clients
// on separate machines have a connection each. A second build is not measured with IgnoreLeader.
func (s *System) Recipes() []system.Recipe {
	if s.Program != "" {
		return []system.Recipe{
			recipeOneConnection: {Name: "other build", How: "the same clients against the program of -other", Queue: true, Many: true},
			recipeConnectionEach: {
				Name:       "other build, a connection each",
				How:        "the same with a connection for each client",
				Queue:      true,
				Reconnects: true,
				Like:       system.ConnectionEach,
			},
		}
	}
	return []system.Recipe{
		recipeOneConnection: {
			Name:  "Conch",
			How:   "a session for each client, all over one connection; Session.Lock, Lock.Unlock",
			Queue: true,
			Many:  true,
		},
		recipeConnectionEach: {
			Name:       system.ConnectionEach,
			How:        "the same with a connection for each client",
			Queue:      true,
			Reconnects: true,
		},
		recipeIgnoreLeader: {
			Name: "Conch, IgnoreLeader", How: "a connection for each client, spread evenly over the nodes with Config.IgnoreLeader",
			Queue: true, Like: system.ConnectionEach, OnlyWorkload: "cycles",
		},
	}
}

// ShortestTTL returns the minimum TTL of the client library.
func (s *System) ShortestTTL() time.Duration { return sdk.MinTTL }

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
		members = append(members, fmt.Sprintf("n%d=%s", i+1, at.Peer))
	}
	c := &servers{binary: s.binary, endpoints: endpoints, started: time.Now()}
	for i, at := range placements {
		name := fmt.Sprintf("n%d", i+1)
		c.dirs = append(c.dirs, filepath.Join(dir, name))
		p, err := process.Start(process.Spec{
			Name: "conch " + name, Path: s.binary, Log: filepath.Join(dir, name+".log"), Enter: at.Enter,
			Args: append([]string{
				"serve", "--name", name, "--data-dir", c.dirs[i], "--log-level", "warn", "--insecure",
				"--listen-client", at.ListenClient, "--advertise-client", at.Client,
				"--listen-peer", at.ListenPeer, "--initial-cluster", strings.Join(members, ","),
			}, strings.Fields(s.Flags)...),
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

// Dial connects clients, each with its own session.
func (s *System) Dial(ctx context.Context, endpoints []string, recipe, clients int, ttl time.Duration) (*system.Fleet, error) {
	h, err := openSessions(ctx, endpoints, recipe, clients, ttl)
	if err != nil {
		return nil, err
	}
	opener := newSessionOpener(endpoints[0])
	f := &system.Fleet{Connections: func() int { return int(h.dialed.Load()) }}
	f.Close = func() {
		h.Close()
		opener.http.CloseIdleConnections()
	}
	for i, session := range h.sessions {
		f.Clients = append(f.Clients, &client{h.connections[i%len(h.connections)], session, opener})
	}
	return f, nil
}

// Idle opens sessions that only send keep-alives.
func (s *System) Idle(ctx context.Context, endpoints []string, recipe, sessions int, ttl time.Duration) (system.Sessions, error) {
	return openSessions(ctx, endpoints, recipe, sessions, ttl)
}
