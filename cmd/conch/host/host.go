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
	// stopPatience bounds a graceful stop; after it a node ends without waiting.
	stopPatience = 10 * time.Second
	// stopSlack is how much longer a node may take until it is left to the end
	// of the process.
	stopSlack = 5 * time.Second
	// readyPatience bounds the wait until all nodes of a cluster are ready.
	readyPatience = time.Minute
)

// Host runs nodes in this process.
type Host struct {
	// Ready is called once clients can connect to all nodes.
	Ready func(endpoints []string)
	// Reread returns the log level that counts after SIGHUP, and the other settings that have
	// changed since the start. Nil: there is no configuration file.
	Reread func() (level zerolog.Level, others []string, err error)

	start   func(Spec) (Node, error)
	manager manager
	set     statefulSet
	ctx     context.Context // ends with the first SIGINT or SIGTERM
	stop    func()          // has a second one end the process at once
	hangup  chan os.Signal
}

// New receives the signals until Close, and starts nodes by start.
func New(ctx context.Context, start func(Spec) (Node, error)) *Host {
	h := &Host{start: start, hangup: make(chan os.Signal, 1)}
	h.ctx, h.stop = signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	// SIGHUP is what people send to have files read again, and what a terminal sends when it is
	// closed: it ends no node, also without nohup.
	signal.Notify(h.hangup, syscall.SIGHUP)
	return h
}

// Close ends what New began. SIGHUP stays without effect: the process is about to end.
func (h *Host) Close() { h.stop() }

// Serve runs one node, until it ends or a signal stops it. The node then hands leadership over.
func (h *Host) Serve(s Spec) error {
	limitMemory(os.DirFS("/"))
	for {
		err := h.serveOnce(s)
		if left, failed := hasLeft(s, err); left || failed != nil {
			if failed != nil || h.ctx.Err() != nil {
				return failed
			}
			continue // the cluster was scaled up again, and may add this node
		}
		if !coordinator.StartAgain(err) {
			return err
		}
	}
}

func (h *Host) serveOnce(s Spec) error {
	calm := DeferGC()
	var n Node
	var err error
	h.manager.starting(func() { n, err = h.start(s) })
	if err != nil {
		return err
	}
	beside, end := context.WithCancel(h.ctx)
	defer end()
	go h.reload(beside, s.TLS, []Node{n})
	go h.manager.follow(beside, n)
	go h.manager.explain(beside, n)
	select {
	case <-n.Ready():
		calm()
		h.Ready([]string{n.ClientAddress()})
		h.manager.tell("READY=1", "STATUS="+serving(n))
		_ = os.Remove(filepath.Join(s.DataDir, leavingFile)) // it is a member: it was not removed when it asked for that
	case <-n.Done():
	case <-h.ctx.Done():
	}
	select {
	case <-n.Done():
		return fmt.Errorf("the node stopped: %w", n.Err())
	case <-h.ctx.Done():
	}
	h.stop()
	h.manager.tell("STOPPING=1")
	if h.leave(s, n) {
		return fmt.Errorf("the node stopped: %w", n.Err())
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopPatience)
	defer cancel()
	return within(stopPatience+stopSlack, func() error { return n.Stop(ctx) })
}

// Cluster runs all nodes of a cluster, until one of them ends or a signal stops them.
func (h *Host) Cluster(specs []Spec) (err error) {
	var nodes []Node
	defer func() {
		for _, n := range nodes {
			n.SetLogLevel(zerolog.Disabled) // they would report each other as missing
		}
		err = errors.Join(err, closeAll(nodes))
	}()
	var endpoints []string
	for _, s := range specs {
		n, err := h.start(s)
		if err != nil {
			return fmt.Errorf("cannot start node %s: %w", s.Name, err)
		}
		nodes, endpoints = append(nodes, n), append(endpoints, n.ClientAddress())
	}
	go h.reload(h.ctx, specs[0].TLS, nodes)
	ended, late := firstEnded(nodes), time.After(readyPatience)
	for _, n := range nodes {
		select {
		case <-n.Ready():
		case n := <-ended:
			return fmt.Errorf("node %s stopped: %w", n.ClientAddress(), n.Err())
		case <-late:
			return fmt.Errorf("node %s is not ready after %v", n.ClientAddress(), readyPatience)
		case <-h.ctx.Done():
			return nil
		}
	}
	h.Ready(endpoints)
	select {
	case n := <-ended:
		return fmt.Errorf("node %s stopped: %w", n.ClientAddress(), n.Err())
	case <-h.ctx.Done():
		h.stop()
		return nil
	}
}

// firstEnded sends the nodes that end.
func firstEnded(nodes []Node) <-chan Node {
	c := make(chan Node, len(nodes))
	for _, n := range nodes {
		go func() { // ends when the node is stopped
			<-n.Done()
			c <- n
		}()
	}
	return c
}

// closeAll ends all nodes at once: none is left to hand leadership over to.
func closeAll(nodes []Node) error {
	return within(stopSlack, func() error {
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

// within waits for stop to return, but not for ever.
func within(most time.Duration, stop func() error) error {
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	select {
	case err := <-stopped:
		if err != nil {
			return fmt.Errorf("shutdown failed: %w", err)
		}
		return nil
	case <-time.After(most):
		return fmt.Errorf("shutdown timed out: a node is still running after %v", most)
	}
}
