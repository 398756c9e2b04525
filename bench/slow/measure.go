//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/relay"
	"github.com/conch-lock/conch/bench/system"
)

const (
	delay         = 20 * time.Millisecond // what the slow part adds
	cycleInterval = 10 * time.Millisecond // the time between the starts of two cycles
	clients       = 32                    // they take turns, so that a slow cycle does not delay the next
	warmUp        = time.Second
	setupTimeout  = time.Minute
)

// part says what is slow. The slow part always belongs to the first node.
type part struct {
	name            string
	leader          int // the index of the node that leads
	disk, link, cpu bool
}

var parts = []part{
	{name: "none"},
	{name: "the leader's disk", disk: true},
	{name: "a follower's disk", leader: 1, disk: true},
	{name: "a follower's link", leader: 1, link: true},
	{name: "the leader's CPU", cpu: true},
}

// subject is a system to measure.
type subject struct {
	system.Placeable
	syncCalls string // the system calls that wait for the disk, separated by commas
}

// measure starts a cluster with its data under parent, and returns the sorted times of its lock cycles.
func (s subject) measure(ctx context.Context, parent string, p part, length time.Duration) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, setupTimeout+length)
	defer cancel()
	dir, err := os.MkdirTemp(parent, "slow-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	network := relay.New()
	defer network.Close()
	placements, err := s.place(p, network)
	if err != nil {
		return nil, err
	}
	cluster, err := s.StartAt(ctx, dir, placements)
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	err = system.Until(ctx, func(ctx context.Context) error { return cluster.(system.LeaderMover).MoveLeader(ctx, p.leader) })
	if err != nil {
		return nil, err
	}
	fleet, err := s.Dial(ctx, cluster.Endpoints()[p.leader:p.leader+1], 0, clients, 0)
	if err != nil {
		return nil, err
	}
	defer fleet.Close()
	if p.cpu {
		defer starve(cluster.Servers()[0])()
	}
	times, err := timeCycles(ctx, fleet.Clients, length)
	if err != nil {
		return nil, err
	}
	if leader, err := cluster.Leader(ctx); err != nil || leader != p.leader {
		return nil, errors.Join(errors.New("the Raft leader changed during the measurement"), err)
	}
	return times, nil
}

// place returns the placements of the nodes, with a slow disk or link for the first node if p has one.
func (s subject) place(p part, network *relay.Network) ([]system.Placement, error) {
	placements, err := system.PlaceOnLoopback(system.DefaultNodes, nil)
	if err != nil {
		return nil, err
	}
	first := &placements[0]
	if p.disk {
		// With -D, the node keeps the process ID. With --seccomp-bpf, its other system calls run at full speed.
		first.Enter = []string{
			"strace", "-D", "-f", "--seccomp-bpf", "-o", os.DevNull, "-e", "trace=" + s.syncCalls,
			"-e", fmt.Sprintf("inject=%s:delay_exit=%d", s.syncCalls, delay.Microseconds()),
		}
	}
	if p.link {
		// In both systems, a connection between nodes carries Raft's messages in one direction. The relay delays only the
		// connections to this node, so a round trip has one delay.
		network.SetDelays(relay.Delays{Peer: delay})
		_, peers, err := network.Advertise(nil, []string{first.ListenPeer})
		if err != nil {
			return nil, err
		}
		first.Peer = peers[0]
	}
	return placements, nil
}

// starve alternately stops and continues a process, each time for the delay, until the returned function is called.
func starve(p *process.Process) (end func()) {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	running.Go(func() {
		for ctx.Err() == nil {
			for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
				_ = p.Signal(signal) // If the process has exited, the cycles fail.
				time.Sleep(delay)
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// timeCycles starts a cycle in every cycleInterval, and returns the sorted times of the cycles after the warm-up. If a client's
// previous cycle has not ended by then, the wait counts as part of the new cycle.
func timeCycles(ctx context.Context, all []system.Client, length time.Duration) ([]time.Duration, error) {
	times, origin := make([]time.Duration, (warmUp+length)/cycleInterval), time.Now()
	err := system.Parallel(ctx, len(all), len(all), func(ctx context.Context, client int) error {
		for i := client; i < len(times); i += len(all) {
			began := origin.Add(time.Duration(i) * cycleInterval)
			if wait := time.Until(began); wait > 0 {
				time.Sleep(wait)
				began = time.Now()
			}
			unlock, err := all[client].Lock(ctx, fmt.Sprint("own-", client))
			if err != nil {
				return err
			}
			if err := unlock(ctx); err != nil {
				return err
			}
			times[i] = time.Since(began)
		}
		return nil
	})
	times = times[warmUp/cycleInterval:]
	slices.Sort(times)
	return times, err
}
