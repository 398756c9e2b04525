package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/coordinator"
)

const (
	// gracefulStopTimeout limits a graceful stop. After that time, the node closes without waiting for requests.
	gracefulStopTimeout = 10 * time.Second
	// forcedStopTimeout is how long a node may take to close. After that time, the process exits without waiting for the node.
	forcedStopTimeout = 5 * time.Second
	// clusterReadyTimeout limits the wait until all nodes of a dev cluster are ready.
	clusterReadyTimeout = time.Minute
)

// Host runs nodes in this process.
type Host struct {
	// Ready is called once clients can connect to all nodes.
	Ready func(endpoints []string)
	// ReloadConfig is called on SIGHUP. It returns the effective log level, and the names of other settings that have changed
	// since the start. It is nil without a configuration file.
	ReloadConfig func() (level zerolog.Level, others []string, err error)

	startNode   func(Spec) (Node, error)
	manager     serviceManager
	statefulSet statefulSet
	ctx         context.Context // ends with the first SIGINT or SIGTERM
	stopSignals func()          // removes the signal handlers, so that a second signal kills the process
	hangup      chan os.Signal
}

// New returns a Host that handles SIGINT and SIGTERM until Close. The Host calls start to start each node.
func New(ctx context.Context, start func(Spec) (Node, error)) *Host {
	h := &Host{startNode: start, hangup: make(chan os.Signal, 1)}
	h.ctx, h.stopSignals = signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	// SIGHUP requests a reload, and a terminal also sends it when it closes. It never stops a node, even without nohup.
	signal.Notify(h.hangup, syscall.SIGHUP)
	return h
}

// Close removes the handlers for SIGINT and SIGTERM. SIGHUP stays harmless, because the process is about to exit.
func (h *Host) Close() { h.stopSignals() }

// Serve runs one node until the node fails or a signal stops it. After a signal, the node first transfers its leadership.
func (h *Host) Serve(s Spec) error {
	memory := newMemoryLimiter(os.DirFS("/"))
	memory.apply()
	for {
		err := h.serveOnce(s, memory)
		if left, failed := wipeIfLeft(s, err); left || failed != nil {
			if failed != nil || h.ctx.Err() != nil {
				return failed
			}
			continue // the StatefulSet was scaled up again, so the node may rejoin
		}
		if !coordinator.NeedsRestart(err) {
			return err
		}
	}
}

func (h *Host) serveOnce(s Spec, memory *memoryLimiter) error {
	restored := make(chan struct{})
	defer startGCPacer(restored)()
	var n Node
	var err error
	h.manager.runStartup(func() { n, err = h.startNode(s) })
	if err != nil {
		return err
	}
	background, end := context.WithCancel(h.ctx)
	defer end()
	go h.runReloader(background, s.TLS, []Node{n})
	go memory.run(background, n.Log())
	go h.manager.sendHeartbeats(background, n)
	go h.manager.reportStatus(background, n)
	select {
	case <-n.Ready():
		close(restored)
		h.Ready([]string{n.ClientAddress()})
		h.manager.notify("READY=1", "STATUS="+servingStatus(n))
		_ = os.Remove(filepath.Join(s.DataDir, leavingMarkerFile)) // the node is still a member, so an earlier request to leave has failed
	case <-n.Done():
	case <-h.ctx.Done():
	}
	select {
	case <-n.Done():
		return fmt.Errorf("the node stopped: %w", n.Err())
	case <-h.ctx.Done():
	}
	h.stopSignals()
	h.manager.notify("STOPPING=1")
	if h.leaveIfScaledDown(s, n) {
		return fmt.Errorf("the node stopped: %w", n.Err())
	}
	ctx, cancel := context.WithTimeout(context.Background(), gracefulStopTimeout)
	defer cancel()
	return stopWithTimeout(gracefulStopTimeout+forcedStopTimeout, func() error { return n.Stop(ctx) })
}

// ServeCluster runs all nodes of a cluster until one node fails or a signal stops them.
func (h *Host) ServeCluster(specs []Spec) (err error) {
	newMemoryLimiter(os.DirFS("/")).apply()
	restored := make(chan struct{})
	defer startGCPacer(restored)()
	var nodes []Node
	defer func() {
		for _, n := range nodes {
			n.SetLogLevel(zerolog.Disabled) // the stopping nodes would log each other as unreachable
		}
		err = errors.Join(err, closeAll(nodes))
	}()
	var endpoints []string
	for _, s := range specs {
		n, err := h.startNode(s)
		if err != nil {
			return fmt.Errorf("cannot start node %s: %w", s.Name, err)
		}
		nodes, endpoints = append(nodes, n), append(endpoints, n.ClientAddress())
	}
	go h.runReloader(h.ctx, specs[0].TLS, nodes)
	ended, late := notifyStopped(nodes), time.After(clusterReadyTimeout)
	for _, n := range nodes {
		select {
		case <-n.Ready():
		case n := <-ended:
			return fmt.Errorf("node %s stopped: %w", n.ClientAddress(), n.Err())
		case <-late:
			return fmt.Errorf("node %s is not ready after %v", n.ClientAddress(), clusterReadyTimeout)
		case <-h.ctx.Done():
			return nil
		}
	}
	close(restored)
	h.Ready(endpoints)
	select {
	case n := <-ended:
		return fmt.Errorf("node %s stopped: %w", n.ClientAddress(), n.Err())
	case <-h.ctx.Done():
		h.stopSignals()
		return nil
	}
}

// notifyStopped returns a channel that receives each node when it stops.
func notifyStopped(nodes []Node) <-chan Node {
	c := make(chan Node, len(nodes))
	for _, n := range nodes {
		go func() { // the goroutine ends when the node stops
			<-n.Done()
			c <- n
		}()
	}
	return c
}

// closeAll closes all nodes concurrently. It transfers no leadership, because no node remains to take it.
func closeAll(nodes []Node) error {
	return stopWithTimeout(forcedStopTimeout, func() error {
		errs := make(chan error, len(nodes))
		for _, n := range nodes {
			go func() { errs <- n.Close() }()
		}
		var all error
		for range nodes {
			all = errors.Join(all, <-errs)
		}
		return all
	})
}

// stopWithTimeout calls stop, and returns an error if stop fails or does not return within timeout.
func stopWithTimeout(timeout time.Duration, stop func() error) error {
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	select {
	case err := <-stopped:
		if err != nil {
			return fmt.Errorf("shutdown failed: %w", err)
		}
		return nil
	case <-time.After(timeout):
		return fmt.Errorf("shutdown timed out: a node is still running after %v", timeout)
	}
}
