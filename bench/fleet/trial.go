//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/process"
)

// The values of -faults.
const (
	faultKill    = "kill"    // SIGKILL of the leader
	faultHang    = "hang"    // SIGSTOP of the leader
	faultRestart = "restart" // a rolling restart that begins with the leader
)

const (
	settleTime = ttl // lets Conch's clients open their standby connections
	// observationTime follows the fault, and includes the clients' moves to the new leader, which begin after up to 35 s.
	observationTime = 45 * time.Second
	timedHandshakes = 200
)

// trial measures one fault on a fresh cluster.
type trial struct {
	conchBinary  string
	newService   func(*deployment) service
	fault        string
	millicores   int
	withStandbys bool
}

// result is the outcome of a trial.
type result struct {
	lost            int     // locks, and places in a queue
	lostBeforeFault bool    // the nodes cannot serve the fleet at all, so no fault was injected
	meanConnections float64 // new connections per client, from the fault on
	maxConnections  int     // 0 if only the nodes count connections
	faultTime       time.Duration

	// These costs are measured before the fault.
	leaderMillicores float64
	leaderBytes      float64 // the growth of resident memory per client
	followerBytes    float64 // the same for both followers together
	handshakeCPU     time.Duration
}

// run measures a fleet of the given size. It keeps the nodes' logs if a lock was lost or the trial failed.
func (t trial) run(ctx context.Context, clients int) (r result, err error) {
	dir, err := os.MkdirTemp("", "conch-fleet-")
	if err != nil {
		return r, err
	}
	defer func() {
		if err == nil && r.lost == 0 {
			err = os.RemoveAll(dir)
		} else {
			fmt.Fprintln(os.Stderr, "the nodes' logs are in", dir)
		}
	}()
	d, err := newDeployment(ctx, dir, t.conchBinary)
	if err != nil {
		return r, err
	}
	s, holders := t.newService(d), make(fleet, clients)
	defer func() {
		err = errors.Join(err, d.limitCPU(0))
		holders.close()
		err = errors.Join(err, d.close())
	}()
	if err := d.start(s, t.millicores > 0); err != nil {
		return r, err
	}
	leader, err := s.setUp(ctx)
	if err != nil {
		return r, err
	}
	r, err = t.measureSteadyState(ctx, d, s, holders, leader)
	r.lost = holders.countLost()
	r.lostBeforeFault = r.lost > 0
	if err != nil || r.lostBeforeFault {
		return r, err
	}
	sessions, err := listSessions(ctx, s)
	if err != nil {
		return r, err
	}
	if len(sessions) != clients {
		return r, fmt.Errorf("the cluster has %d sessions before the fault, want one for each client", len(sessions))
	}
	opened, _, err := takeConnections(ctx, s, holders)
	if err != nil {
		return r, err
	}
	if opened < 1 {
		return r, fmt.Errorf("a client has opened %.2f connections on average, want connections of its own", opened)
	}
	r.faultTime, err = t.observeFault(ctx, d, s, holders, leader)
	r.lost = holders.countLost()
	if t.fault == faultHang {
		d.nodes[leader].Kill() // The hung node cannot report its connections.
	}
	if err := errors.Join(err, d.limitCPU(0)); err != nil {
		return r, err
	}
	r.meanConnections, r.maxConnections, err = takeConnections(ctx, s, holders)
	if err != nil || r.lost > 0 {
		return r, err
	}
	// A standby whose session has expired queues again without an error, but has lost its place.
	remaining, err := listSessions(ctx, s)
	r.lost = len(slices.DeleteFunc(sessions, func(id uint64) bool { return slices.Contains(remaining, id) }))
	return r, err
}

func listSessions(ctx context.Context, s service) (ids []uint64, err error) {
	err = retry(ctx, func(ctx context.Context) (err error) {
		ids, err = s.listSessions(ctx)
		return err
	})
	return ids, err
}

// takeConnections returns the mean and the maximum of the connections that a client has opened since the previous call.
func takeConnections(ctx context.Context, s service, holders fleet) (mean float64, most int, err error) {
	if programs, ok := s.(*programService); ok {
		accepted, err := programs.takeAccepted(ctx)
		return accepted / float64(len(holders)), 0, err
	}
	mean, most = holders.takeConnections()
	return mean, most, nil
}

// measureSteadyState connects the fleet, then limits the nodes' CPU, and measures what the fleet costs without a fault.
func (t trial) measureSteadyState(ctx context.Context, d *deployment, s service, holders fleet, leader int) (r result, err error) {
	r.handshakeCPU, err = measureHandshake(ctx, d, (leader+1)%nodeCount)
	if err != nil {
		return r, err
	}
	if _, _, err := takeConnections(ctx, s, holders); err != nil {
		return r, err
	}
	empty, err := process.Each(d.nodes)
	if err != nil {
		return r, err
	}
	if err := holders.connect(ctx, s, d.endpoints(leader), t.withStandbys); err != nil {
		return r, err
	}
	if err := errors.Join(sleep(ctx, settleTime), d.limitCPU(t.millicores)); err != nil {
		return r, err
	}
	const window = 2 * keepAliveInterval
	before, err := process.Each(d.nodes)
	if err := errors.Join(err, sleep(ctx, window)); err != nil {
		return r, err
	}
	after, err := process.Each(d.nodes)
	if err != nil {
		return r, err
	}
	clients := float64(len(holders))
	r.leaderMillicores = 1000 * float64(after[leader].CPU-before[leader].CPU) / float64(window)
	r.leaderBytes = float64(after[leader].Memory-empty[leader].Memory) / clients
	r.followerBytes = float64(process.Total(after).Memory-process.Total(empty).Memory)/clients - r.leaderBytes
	return r, nil
}

// measureHandshake returns a node's CPU time for accepting a connection, completing its TLS handshake, and closing it.
func measureHandshake(ctx context.Context, d *deployment, node int) (time.Duration, error) {
	before, err := process.Of(d.nodes[node].PID())
	if err != nil {
		return 0, err
	}
	for range timedHandshakes {
		conn, err := (&tls.Dialer{Config: d.tls}).DialContext(ctx, "tcp", d.placements[node].Client)
		if err != nil {
			return 0, err
		}
		_ = conn.Close() // Nothing was sent.
	}
	after, err := process.Of(d.nodes[node].PID())
	return (after.CPU - before.CPU) / timedHandshakes, err
}

// observeFault injects the fault, waits for its effects, and returns how long the fault itself took. The trial ends one TTL after the
// first lost lock, because an overloaded cluster may never pass its health check.
func (t trial) observeFault(parent context.Context, d *deployment, s service, holders fleet, leader int) (time.Duration, error) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	watcher.Go(func() {
		defer cancel()
		for ctx.Err() == nil && holders.countLost() == 0 {
			_ = sleep(ctx, time.Second)
		}
		_ = sleep(ctx, ttl)
	})
	began := time.Now()
	if err := t.injectFault(ctx, d, s, leader); err != nil && ctx.Err() == nil {
		return 0, err
	}
	took := time.Since(began)
	_ = sleep(ctx, observationTime) // Only the end of the parent is an error.
	return took, parent.Err()
}

func (t trial) injectFault(ctx context.Context, d *deployment, s service, leader int) error {
	switch t.fault {
	case faultKill:
		d.nodes[leader].Kill()
		return nil
	case faultHang:
		return d.nodes[leader].Signal(syscall.SIGSTOP)
	default:
		return t.restartNodes(ctx, d, s, leader)
	}
}

// restartNodes restarts each node as soon as the health check allows it, and then waits until the cluster is healthy again.
func (t trial) restartNodes(ctx context.Context, d *deployment, s service, first int) error {
	for i := range nodeCount + 1 {
		node := (first + i) % nodeCount
		err := retry(ctx, func(ctx context.Context) error { return s.checkStop(ctx, node) })
		if err != nil || i == nodeCount {
			return err
		}
		if err := d.nodes[node].Signal(syscall.SIGTERM); err != nil {
			return err
		}
		select {
		case <-d.nodes[node].Done():
		case <-time.After(healthTimeout):
			return d.nodes[node].Complaint("it did not stop after SIGTERM")
		case <-ctx.Done():
			return ctx.Err()
		}
		restarted, err := d.nodes[node].Again()
		if err != nil {
			return err
		}
		d.nodes[node] = restarted
	}
	return nil
}
