// Package compat measures Conch's compatible APIs: another system's own client library runs against Conch's servers.
package compat

import (
	"context"
	"time"

	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/etcd"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/zookeeper"
)

// System combines Conch's servers with the clients of another system.
type System struct {
	servers conch.System
	clients system.System // only used to connect clients; never prepared or started
}

// Etcd returns the system in which etcd's Go client uses the given Conch servers.
func Etcd(servers conch.System) *System {
	return &System{servers: servers, clients: &etcd.System{}}
}

// ZooKeeper returns the system in which the Go client for ZooKeeper uses the given Conch servers.
func ZooKeeper(servers conch.System) *System {
	servers.Flags = "--zookeeper-cell default"
	return &System{servers: servers, clients: &zookeeper.System{}}
}

// Name joins the names of the servers and the clients, as in "conch-etcd".
func (s *System) Name() string { return s.servers.Name() + "-" + s.clients.Name() }

// Prepare builds Conch. The other system's server does not have to be installed.
func (s *System) Prepare(ctx context.Context, cache string) error {
	return s.servers.Prepare(ctx, cache)
}

// Settings returns the settings of Conch's servers.
func (s *System) Settings() []string { return s.servers.Settings() }

// Recipes returns the other system's standard recipe, under a heading such as "Conch, etcd client".
func (s *System) Recipes() []system.Recipe {
	recipe := s.clients.Recipes()[0]
	recipe.Name = s.servers.Recipes()[0].Name + ", " + recipe.Name + " client"
	return []system.Recipe{recipe}
}

// ShortestTTL returns the other system's minimum TTL, so that both columns use the same TTL.
func (s *System) ShortestTTL() time.Duration { return s.clients.ShortestTTL() }

// Start starts Conch's servers.
func (s *System) Start(ctx context.Context, dir string) (system.Cluster, error) {
	return s.servers.Start(ctx, dir)
}

// Dial connects the other system's clients.
func (s *System) Dial(ctx context.Context, endpoints []string, recipe, clients int, ttl time.Duration) (*system.Fleet, error) {
	return s.clients.Dial(ctx, endpoints, recipe, clients, ttl)
}

// Idle opens idle sessions with the other system's protocol.
func (s *System) Idle(ctx context.Context, endpoints []string, recipe, sessions int, ttl time.Duration) (system.Sessions, error) {
	return s.clients.Idle(ctx, endpoints, recipe, sessions, ttl)
}
