//go:build linux

package procs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/internal/testing/cluster"
)

// nodes are the processes of the cluster, with their network and disks. They judge every end of a process: one that no
// fault explains is a violation.
type nodes struct {
	cluster *cluster.Cluster
	down    []atomic.Bool // nodes that a fault has ended, or may end
	net     *network      // nil: all nodes are on the loopback address
	disks   []*supply     // empty: power is not cut
	spare   *supply       // a disk like those that no fault touches; nil: none
	orders  []string      // by node, the file that makes a sync of its log fail; empty: none does
	history *recorder.Journal
}

// create makes the network, the nodes and their disks in a folder.
func (n *nodes) create(cfg config, binary string) (err error) {
	c := cluster.Config{Binary: binary, Dir: cfg.dir, Nodes: cfg.nodes, Piped: true}
	if os.Geteuid() == 0 && !cfg.loopback {
		if err := networkTools(); err != nil {
			return fmt.Errorf("%w: install iproute2 and nftables, or leave the network alone with -loopback", err)
		}
		if n.net, err = newNetwork(cfg.nodes); err != nil {
			return fmt.Errorf("%w: -loopback leaves the network alone", err)
		}
		c.Hosts = n.net.hosts
	}
	if n.cluster, err = cluster.New(c); err != nil {
		return err
	}
	for i, x := range n.cluster.Nodes() {
		if len(n.orders) > 0 {
			x.Env = append(x.Env, overlay.SyncVariable+"="+n.orders[i])
		}
		if cfg.power {
			d, err := newSupply(cfg.dir, x.Name)
			if err != nil {
				return err
			}
			n.disks = append(n.disks, d)
			x.Data = filepath.Join(d.mount, "data")
		}
	}
	if cfg.power {
		n.spare, err = newSupply(cfg.dir, spareName)
	}
	return err
}

// remove ends the nodes and removes their disks and network.
func (n *nodes) remove() {
	if n.cluster != nil {
		n.cluster.Close()
	}
	for _, d := range append(n.disks, n.spare) {
		if d != nil {
			d.close()
		}
	}
	if n.net != nil {
		n.net.close()
	}
}

func (n *nodes) node(i int) *cluster.Node { return n.cluster.Nodes()[i] }

// all are the numbers of all nodes.
func (n *nodes) all() []int {
	out := make([]int, len(n.down))
	for i := range out {
		out[i] = i
	}
	return out
}

// revive starts nodes again and waits until they are ready, or the context ends: a single node waits for the others. One
// that ends instead is a violation.
func (n *nodes) revive(ctx context.Context, list ...int) error {
	for _, i := range list {
		if err := n.node(i).Start(); err != nil {
			return err
		}
	}
	for _, i := range list {
		err := n.node(i).Ready(ctx)
		if err != nil && !n.node(i).Running() { // not for lack of time
			n.history.Violation("%v", err)
			continue
		}
		if err != nil {
			return err
		}
		n.down[i].Store(false)
	}
	return nil
}

// revived ends a fault under which a node may have ended by itself, in one of these ways.
func (n *nodes) revived(ctx context.Context, i int, after string, may ...ending) error {
	if n.node(i).Running() {
		n.down[i].Store(false)
		return nil
	}
	n.endedAs(i, after, may...)
	n.history.Count("a node ended by itself, as it may under such a fault: " + after)
	return n.revive(ctx, i)
}

// endedAs judges how a node has ended.
func (n *nodes) endedAs(i int, after string, may ...ending) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	code, err := n.node(i).Ended(ctx)
	if err != nil {
		n.history.Violation("after %s: %v", after, err)
		return
	}
	last, err := n.node(i).LastPlainMessage()
	if err != nil {
		n.history.Violation("after %s: %v", after, err)
		return
	}
	if wrong := wrongEnd(code, last, may...); wrong != "" {
		n.history.Violation("node %s after %s: %s: see %s", n.node(i).Name, after, wrong, n.node(i).LogFile)
	}
}

// kill kills a node, which runs or has ended in one of these ways.
func (n *nodes) kill(i int, after string, may ...ending) error {
	if err := n.node(i).Kill(); err != nil {
		return err
	}
	n.endedAs(i, after, append(may, byKill)...)
	return nil
}

// patience is how long a node may take to end after SIGTERM.
const patience = 30 * time.Second

// terminate sends SIGTERM to a node, which must end in good order.
func (n *nodes) terminate(i int) error {
	if err := n.node(i).Signal(syscall.SIGTERM); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if _, err := n.node(i).Ended(ctx); err != nil {
		n.history.Violation("node %s has not ended %v after SIGTERM", n.node(i).Name, patience)
		return n.node(i).Kill()
	}
	n.endedAs(i, "SIGTERM", inOrder)
	return nil
}

// terminateAll sends SIGTERM to all nodes that run, at once.
func (n *nodes) terminateAll() error {
	errs := make(chan error, len(n.down))
	for i := range n.down {
		n.down[i].Store(true)
		go func() { // ends with the node
			if !n.node(i).Running() {
				errs <- nil
				return
			}
			errs <- n.terminate(i)
		}()
	}
	var all error
	for range n.down {
		all = errors.Join(all, <-errs)
	}
	return all
}

// crashes finds panics and races in the logs of nodes.
func (n *nodes) crashes() {
	for _, x := range n.cluster.Nodes() {
		found, err := x.Crashes()
		if err != nil {
			n.history.Violation("the log cannot be read: %v", err)
		}
		for _, c := range found {
			n.history.Violation("node %s has crashed, see %s:\n%s", x.Name, x.LogFile, c)
		}
	}
}

// guard finds nodes that ended without a fault, and panics and races in their logs, until the context ends.
func (n *nodes) guard(ctx context.Context) {
	gone := make([]int, len(n.down))
	for turn := 0; ctx.Err() == nil; turn++ {
		recorder.Rest(ctx, 100*time.Millisecond)
		for i := range n.down {
			if n.down[i].Load() || n.node(i).Running() {
				gone[i] = 0
			} else if gone[i]++; gone[i] == 3 { // it is not just being started
				n.history.Violation("node %s has ended by itself: see %s", n.node(i).Name, n.node(i).LogFile)
			}
		}
		if turn%10 == 0 {
			n.crashes()
		}
	}
}
