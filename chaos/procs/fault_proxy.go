//go:build linux

package procs

import (
	"context"
	"errors"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
)

const (
	// proxySettleTime is how long the nodes get to connect through a new proxy.
	proxySettleTime = time.Second
	// proxyIdleLimit is the idle time after which the proxy forgets a connection.
	proxyIdleLimit = 2 * time.Second
	// stallRecoveryTimeout is how soon the nodes must have closed all stalled connections, and have a leader. Host stalls do not count.
	stallRecoveryTimeout = 10 * time.Second
)

// stallProxy returns a fault that stalls all connections between the nodes, while new connections work.
func (fs *faultFactory) stallProxy() *fault { return fs.proxyFault(0, (*peerProxy).stallAll) }

// forgetIdleConnections returns a fault that stalls each idle connection between the nodes.
func (fs *faultFactory) forgetIdleConnections() *fault {
	return fs.proxyFault(proxyIdleLimit, func(*peerProxy) { recorder.Sleep(fs.ctx, proxyIdleLimit) })
}

// proxyFault returns a fault that routes the peer connections through a proxy, and calls impair. The nodes must recover while the proxy
// is in place. A permanent proxy would hide the refused connections and the addresses on which other faults rely.
func (fs *faultFactory) proxyFault(idleLimit time.Duration, impair func(*peerProxy)) *fault {
	return &fault{nodes: fs.allIndexes(), exclusive: true, begin: func() error {
		ctx, cancel := context.WithCancel(fs.ctx)
		proxy := newPeerProxy(ctx, idleLimit)
		defer proxy.running.Wait()
		defer cancel()
		routes := map[string]string{}
		for i, host := range fs.net.hosts {
			address, err := proxy.listen(fs.net.gateway, fs.node(i).Peer)
			if err != nil {
				return err
			}
			routes[host.Address] = address
		}
		if err := fs.net.redirectPeers(routes); err != nil {
			return errors.Join(err, fs.net.redirectPeers(nil))
		}
		recorder.Sleep(ctx, proxySettleTime)
		open, _ := proxy.countConns()
		impair(proxy)
		fs.awaitStallRecovery(proxy)
		if err := fs.net.redirectPeers(nil); err != nil || open > 0 {
			return err
		}
		return errNoEffect
	}}
}

// awaitStallRecovery records a violation unless the nodes close all stalled connections, and have a leader, in time.
func (fs *faultFactory) awaitStallRecovery(proxy *peerProxy) {
	for since := now(); fs.ctx.Err() == nil; recorder.Sleep(fs.ctx, 100*time.Millisecond) {
		_, stalled := proxy.countConns()
		hasLeader, took := fs.findLeader() >= 0, now()-since
		if stalled == 0 && hasLeader {
			return
		}
		if took-hostStallTime(fs.outages.listOutages(), since, now()) > stallRecoveryTimeout || took > maxProgressWait {
			fs.history.Violation("liveness: after %v, the nodes still keep %d stalled peer connections (they have a leader: %t)",
				took.Round(time.Millisecond), stalled, hasLeader)
			return
		}
	}
}
