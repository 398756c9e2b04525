//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/conch-lock/conch/bench/callers"
	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/sdk"
)

const (
	idleCalls = 100
	idleName  = "idle" // of the lock, semaphore or key
	// idleSettleTime lets the clients open their standby connections.
	idleSettleTime = sdk.DefaultTTL
	// idleWindow is a multiple of the interval of keep-alives.
	idleWindow = sdk.DefaultTTL
	// queueChangeInterval is how long each passing waiter stays in the queue of the semaphore.
	queueChangeInterval = 200 * time.Millisecond
)

// idleWorkload is what idleCalls calls of one client do.
type idleWorkload struct {
	name      string
	operation callers.Operation
	waiters   int // how many of the calls stay in the queue
}

var idleWorkloads = []idleWorkload{
	{"waiters for a lock", callers.Lock, idleCalls},
	{"watches", callers.Watch, 0},
	{"holders and waiters of a semaphore", callers.Permit, idleCalls - callers.Capacity},
}

// idleRow is one client with a cluster of its own, so that the nodes' counters belong to that client.
type idleRow struct {
	idleWorkload
	client string

	cluster  *deployment
	operator *sdk.Client
	session  *sdk.Session // of the operator
	program  *callers.Program
	calls    []*callers.Call
}

// idleCounters are the totals of a row so far.
type idleCounters struct {
	at                 time.Time
	clientCPU, nodeCPU time.Duration
	connections        float64
}

// compareIdleCosts starts all rows, measures them at the same time, and prints their table.
func (b *benchmark) compareIdleCosts(ctx context.Context) error {
	var rows []*idleRow
	for _, client := range b.libraries(callers.Languages...) {
		command, err := callers.Command(ctx, client.language, client.source, b.dir)
		if err != nil {
			return err
		}
		for _, workload := range idleWorkloads {
			r := &idleRow{idleWorkload: workload, client: client.label}
			defer r.close()
			if err := r.start(ctx, b, command); err != nil {
				return fmt.Errorf("%s, %s: %w", r.client, r.name, err)
			}
			rows = append(rows, r)
		}
	}
	lines, errs := make([]string, len(rows)), make([]error, len(rows))
	var measuring sync.WaitGroup
	for i, r := range rows {
		measuring.Go(func() { lines[i], errs[i] = r.measure(ctx) })
	}
	measuring.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	fmt.Printf("| Client | %d idle calls | Client CPU, ms/s | Nodes' CPU, ms/s | Threads | New connections/s |\n", idleCalls)
	fmt.Println("| --- | --- | --- | --- | --- | --- |")
	for _, line := range lines {
		fmt.Println(line)
	}
	return nil
}

// start returns when each call is in the queue, has its permit, or has seen a value.
func (r *idleRow) start(ctx context.Context, b *benchmark, command []string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	r.cluster, err = b.startCluster(ctx, conchServer, true)
	if err != nil {
		return err
	}
	admin := sdk.Config{Endpoints: r.cluster.endpoints, TLS: r.cluster.tls, CredentialFile: r.cluster.adminTokenFile}
	r.operator, err = sdk.Dial(ctx, admin)
	if err != nil {
		return err
	}
	r.session, err = r.operator.NewSession(ctx)
	if err == nil && r.operation == callers.Lock {
		_, err = r.session.Lock(ctx, idleName)
	}
	if err != nil {
		return err
	}
	r.program, err = callers.Start(command, r.cluster.clientEnv(), os.Stderr)
	if err != nil {
		return err
	}
	for range idleCalls {
		r.calls = append(r.calls, r.program.Call(0, r.operation, idleName))
	}
	if r.operation != callers.Watch {
		return system.Until(ctx, r.checkQueue)
	}
	for _, call := range r.calls {
		if err := system.Until(ctx, func(ctx context.Context) error { return r.checkWatch(ctx, call) }); err != nil {
			return err
		}
	}
	return nil
}

// checkCalls returns why a call has ended, if one has.
func (r *idleRow) checkCalls() error {
	for _, call := range r.calls {
		if err := call.Err(); err != nil {
			return err
		}
	}
	return nil
}

func (r *idleRow) checkQueue(ctx context.Context) error {
	if err := r.checkCalls(); err != nil {
		return err
	}
	lock, err := r.operator.ShowLock(ctx, idleName)
	if err == nil && lock.WaiterCount != r.waiters {
		return fmt.Errorf("%d calls are in the queue, want %d", lock.WaiterCount, r.waiters)
	}
	return err
}

// checkWatch changes the key if the watch has seen no value yet.
func (r *idleRow) checkWatch(ctx context.Context, call *callers.Call) error {
	brief, cancel := context.WithTimeout(ctx, queueChangeInterval)
	defer cancel()
	err := call.Wait(brief)
	if err != nil {
		_, putErr := r.operator.Put(ctx, idleName, []byte("value"))
		return errors.Join(err, putErr)
	}
	return nil
}

// measure returns a row of a Markdown table.
func (r *idleRow) measure(ctx context.Context) (string, error) {
	if err := r.idle(ctx, idleSettleTime); err != nil {
		return "", err
	}
	before, err := r.readCounters(ctx)
	if err := errors.Join(err, r.idle(ctx, idleWindow)); err != nil {
		return "", err
	}
	after, err := r.readCounters(ctx)
	if err != nil {
		return "", err
	}
	if err := r.checkCalls(); err != nil {
		return "", fmt.Errorf("%s, %s: %w", r.client, r.name, err)
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", r.program.PID()))
	seconds := after.at.Sub(before.at).Seconds()
	connections := after.connections - before.connections - nodeCount // Reading the metrics takes a connection to each node.
	return fmt.Sprintf("| %s | %s | %.1f | %.1f | %d | %.1f |", r.client, r.name,
		1000*(after.clientCPU-before.clientCPU).Seconds()/seconds, 1000*(after.nodeCPU-before.nodeCPU).Seconds()/seconds,
		len(threads), connections/seconds), err
}

// idle waits. Meanwhile, another client keeps joining and leaving the queue of a semaphore.
func (r *idleRow) idle(ctx context.Context, length time.Duration) error {
	for end := time.Now().Add(length); time.Now().Before(end) && ctx.Err() == nil; {
		if r.operation != callers.Permit {
			time.Sleep(queueChangeInterval)
			continue
		}
		_, err := r.session.Lock(ctx, idleName, sdk.Permits(1, callers.Capacity), sdk.WithWait(queueChangeInterval))
		if !errors.Is(err, sdk.ErrWaitTimedOut) {
			return fmt.Errorf("%s: a waiter for the full semaphore got the error %v, want a timeout", r.client, err)
		}
	}
	return ctx.Err()
}

func (r *idleRow) readCounters(ctx context.Context) (c idleCounters, err error) {
	for _, endpoint := range r.cluster.endpoints {
		metrics, err := process.ReadMetrics(ctx, endpoint, r.cluster.tls, r.cluster.adminTokenFile)
		if err != nil {
			return c, err
		}
		accepted, err := metrics.Sum("conch_connections_accepted_total")
		if err != nil {
			return c, err
		}
		c.connections += accepted
	}
	client, clientErr := process.Of(r.program.PID())
	nodes, nodesErr := process.Each(r.cluster.nodes)
	c.at, c.clientCPU, c.nodeCPU = time.Now(), client.CPU, process.Total(nodes).CPU
	return c, errors.Join(clientErr, nodesErr)
}

func (r *idleRow) close() {
	if r.program != nil {
		r.program.Stop()
	}
	if r.operator != nil {
		_ = r.operator.Close() // The cluster is discarded.
	}
	if r.cluster != nil {
		r.cluster.close()
	}
}
