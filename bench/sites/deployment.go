package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/testkit/wan"
)

const (
	siteCount = 3
	// tieBreakerSite is the distant site in a layout with two near sites.
	tieBreakerSite = 2
	// nearRoundTrip is the round-trip time between two near sites.
	nearRoundTrip = 2 * time.Millisecond
	// bitsPerSecond is the bandwidth between any two sites.
	bitsPerSecond = 10e6
)

// layout gives the distances between three sites.
type layout struct {
	roundTrip  time.Duration
	tieBreaker bool // whether only tieBreakerSite is distant
}

func (l layout) String() string {
	if l.roundTrip == 0 {
		return "loopback"
	}
	if l.tieBreaker {
		return fmt.Sprintf("two near sites, tie-breaker at %v", l.roundTrip)
	}
	return fmt.Sprintf("three sites, %v apart", l.roundTrip)
}

// link returns the link between two sites.
func (l layout) link(a, b int) wan.Link {
	switch {
	case a == b:
		return wan.Link{}
	case l.tieBreaker && a != tieBreakerSite && b != tieBreakerSite:
		return wan.Link{Latency: nearRoundTrip / 2, BitsPerSecond: bitsPerSecond}
	}
	return wan.Link{Latency: l.roundTrip / 2, BitsPerSecond: bitsPerSecond}
}

// deployment is a cluster with one server at each site.
type deployment struct {
	system.Cluster
	system  system.System
	layout  layout
	network *wan.Network
}

// deploy starts a cluster with its data in a new directory under parent.
func deploy(ctx context.Context, s system.Placeable, l layout, parent string) (*deployment, error) {
	dir, err := os.MkdirTemp(parent, s.Name()+"-")
	if err != nil {
		return nil, err
	}
	network, err := wan.New(wan.Config{Sites: siteCount, CongestionControl: "cubic"})
	if err != nil {
		return nil, err
	}
	var placements []system.Placement
	for site := range siteCount {
		for other := range site {
			network.SetLink(site, other, l.link(site, other))
		}
		client, peer := network.Address(site)+":7654", network.Address(site)+":7754"
		placements = append(placements,
			system.Placement{ListenClient: client, Client: client, ListenPeer: peer, Peer: peer, Enter: network.Enter(site)})
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	cluster, err := s.StartAt(ctx, dir, placements)
	if err != nil {
		network.Close()
		return nil, err
	}
	return &deployment{Cluster: cluster, system: s, layout: l, network: network}, nil
}

// Close stops the servers, and removes the network.
func (d *deployment) Close() {
	d.Cluster.Close()
	d.network.Close()
}

// withClientAt calls use with a new client at a site. The client lists its own site's server first. During the call, this process has
// the links of that site. Otherwise it reaches every server without delay.
func (d *deployment) withClientAt(ctx context.Context, site int, use func(system.Client) error) error {
	for other := range siteCount {
		d.network.SetLink(wan.Local, other, d.layout.link(site, other))
		defer d.network.SetLink(wan.Local, other, wan.Link{})
	}
	endpoints := d.Endpoints()
	fleet, err := d.system.Dial(ctx, slices.Concat(endpoints[site:], endpoints[:site]), 0, 1, 0)
	if err != nil {
		return err
	}
	defer fleet.Close()
	return use(fleet.Clients[0])
}

// leaderAndTerm waits until the cluster has a leader, and returns the leader's site and the term.
func (d *deployment) leaderAndTerm(ctx context.Context) (leader int, term uint64, err error) {
	err = system.Until(ctx, func(ctx context.Context) (err error) {
		leader, err = d.Leader(ctx)
		if err != nil {
			return err
		}
		term, err = d.Cluster.(system.TermReporter).Term(ctx)
		return err
	})
	return leader, term, err
}
