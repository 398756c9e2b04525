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
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/wan"
)

// nodeSet manages the processes of the cluster, with their network and disks. It checks every process exit, and records a violation if
// no fault explains the exit.
type nodeSet struct {
	cluster      *cluster.Cluster
	down         []atomic.Bool // By node, whether a fault has stopped the process or may stop it.
	net          *network      // Nil if the run has no network faults.
	sites        *wan.Network  // Nil unless each node has its own site.
	disks        []*loopDisk   // Empty if the run has no disk faults.
	probeDisk    *loopDisk     // An extra disk that no fault touches, or nil.
	syncTriggers []string      // By node, the file whose creation makes a log sync fail. Empty if the binary lacks that hook.
	history      *recorder.Journal
}

// createCluster creates the network, the nodes and their disks in the run directory.
func (n *nodeSet) createCluster(cfg config, binary string) (err error) {
	c := cluster.Config{Binary: binary, Dir: cfg.dir, Nodes: cfg.nodes, Piped: true}
	if cfg.sites.enabled {
		n.sites, err = wan.New(wan.Config{Sites: cfg.nodes, Link: cfg.sites.link(), CongestionControl: cfg.sites.congestionControl})
		if err != nil {
			return err
		}
		for i := range cfg.nodes {
			c.Hosts = append(c.Hosts, cluster.Host{Address: n.sites.Address(i), Enter: n.sites.Enter(i)})
		}
	} else if os.Geteuid() == 0 && !cfg.loopback {
		if err := checkNetworkTools(); err != nil {
			return fmt.Errorf("%w: install iproute2 and nftables, or leave the network alone with -loopback", err)
		}
		n.net, err = newNetwork(cfg.nodes)
		if err != nil {
			return fmt.Errorf("%w: -loopback leaves the network alone", err)
		}
		c.Hosts = n.net.hosts
	}
	n.cluster, err = cluster.New(c)
	if err != nil {
		return err
	}
	for i, x := range n.cluster.Nodes() {
		if len(n.syncTriggers) > 0 {
			x.Env = append(x.Env, overlay.SyncVariable+"="+n.syncTriggers[i])
		}
		if cfg.diskFaults {
			d, err := newLoopDisk(cfg.dir, x.Name)
			if err != nil {
				return err
			}
			n.disks = append(n.disks, d)
			x.Data = filepath.Join(d.mount, "data")
		}
	}
	if cfg.diskFaults {
		n.probeDisk, err = newLoopDisk(cfg.dir, probeDiskName)
	}
	return err
}

// destroyCluster stops the nodes and removes their disks and network.
func (n *nodeSet) destroyCluster() {
	if n.cluster != nil {
		n.cluster.Close()
	}
	for _, d := range append(n.disks, n.probeDisk) {
		if d != nil {
			d.close()
		}
	}
	if n.net != nil {
		n.net.destroyNetwork()
	}
	if n.sites != nil {
		n.sites.Close()
	}
}

func (n *nodeSet) node(i int) *cluster.Node { return n.cluster.Nodes()[i] }

// allIndexes returns the indexes of all nodes.
func (n *nodeSet) allIndexes() []int {
	out := make([]int, len(n.down))
	for i := range out {
		out[i] = i
	}
	return out
}

// restartNodes starts nodes again, and waits until the nodes are ready or ctx ends. A node only becomes ready when a quorum is up. A
// node that exits during the wait is a violation.
func (n *nodeSet) restartNodes(ctx context.Context, list ...int) error {
	for _, i := range list {
		if err := n.node(i).Start(); err != nil {
			return err
		}
	}
	for _, i := range list {
		err := n.node(i).Ready(ctx)
		if err != nil && !n.node(i).Running() { // The node exited, so the error is not a timeout.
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

// restartIfExited heals a fault under which a node may have exited by itself. The exit must match an allowed exit.
func (n *nodeSet) restartIfExited(ctx context.Context, i int, after string, allowed ...expectedExit) error {
	if n.node(i).Running() {
		n.down[i].Store(false)
		return nil
	}
	n.checkExit(i, after, allowed...)
	n.history.Count("a node ended by itself, as it may under such a fault: " + after)
	return n.restartNodes(ctx, i)
}

// checkExit records a violation unless the node has exited in an allowed way.
func (n *nodeSet) checkExit(i int, after string, allowed ...expectedExit) {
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
	if wrong := describeUnexpectedExit(code, last, allowed...); wrong != "" {
		n.history.Violation("node %s after %s: %s: see %s", n.node(i).Name, after, wrong, n.node(i).LogFile)
	}
}

// killNode kills a node. If the node has already exited, the exit must match an allowed exit.
func (n *nodeSet) killNode(i int, after string, allowed ...expectedExit) error {
	if err := n.node(i).Kill(); err != nil {
		return err
	}
	n.checkExit(i, after, append(allowed, exitKilled)...)
	return nil
}

// shutdownTimeout is how long a node may take to exit after SIGTERM.
const shutdownTimeout = 30 * time.Second

// terminateNode sends SIGTERM to a node, which must then exit cleanly.
func (n *nodeSet) terminateNode(i int) error {
	if err := n.node(i).Signal(syscall.SIGTERM); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	if _, err := n.node(i).Ended(ctx); err != nil {
		n.history.Violation("node %s has not ended %v after SIGTERM", n.node(i).Name, shutdownTimeout)
		return n.node(i).Kill()
	}
	n.checkExit(i, "SIGTERM", exitClean)
	return nil
}

// terminateAll sends SIGTERM to all running nodes at the same time.
func (n *nodeSet) terminateAll() error {
	errs := make(chan error, len(n.down))
	for i := range n.down {
		n.down[i].Store(true)
		go func() { // The goroutine ends when the node exits.
			if !n.node(i).Running() {
				errs <- nil
				return
			}
			errs <- n.terminateNode(i)
		}()
	}
	var all error
	for range n.down {
		all = errors.Join(all, <-errs)
	}
	return all
}

// checkLogsForCrashes records a violation for each panic and data race in the nodes' logs.
func (n *nodeSet) checkLogsForCrashes() {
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

// monitorNodes runs until ctx ends. It records a violation for each node that exits without a fault, and for panics and data races.
func (n *nodeSet) monitorNodes(ctx context.Context) {
	gone := make([]int, len(n.down))
	for turn := 0; ctx.Err() == nil; turn++ {
		recorder.Sleep(ctx, 100*time.Millisecond)
		for i := range n.down {
			if n.down[i].Load() || n.node(i).Running() {
				gone[i] = 0
				continue
			}
			gone[i]++
			if gone[i] == 3 { // Three checks in a row rule out a node that is just being started.
				n.history.Violation("node %s has ended by itself: see %s", n.node(i).Name, n.node(i).LogFile)
			}
		}
		if turn%10 == 0 {
			n.checkLogsForCrashes()
		}
	}
}
