//go:build linux

package procs

import (
	"errors"
	"net"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/testkit/faultproxy"
)

const (
	// proxyConnectDelay makes a peer behind the proxy count as distant, so that a node opens every kind of connection to the peer.
	proxyConnectDelay = 30 * time.Millisecond
	// proxySettleTime is how long the nodes get to connect through a new proxy.
	proxySettleTime = time.Second
	// proxyIdleLimit is the idle time after which the proxy forgets a connection.
	proxyIdleLimit = 2 * time.Second
	// stallRecoveryTimeout is how soon the nodes must have closed all stalled connections, and have a leader. Host stalls do not count.
	stallRecoveryTimeout = 10 * time.Second
)

// peerProxies has a proxy for the peer port of each node.
type peerProxies []*faultproxy.Proxy

func (proxies peerProxies) stallAll() {
	for _, p := range proxies {
		p.StallConns()
	}
}

func (proxies peerProxies) countConns() (open, stalled int) {
	for _, p := range proxies {
		o, s := p.CountConns()
		open, stalled = open+o, stalled+s
	}
	return open, stalled
}

// stallProxy returns a fault that stalls all connections between the nodes, while new connections work.
func (fs *faultFactory) stallProxy() *fault { return fs.proxyFault(0, peerProxies.stallAll) }

// forgetIdleConnections returns a fault that stalls each idle connection between the nodes.
func (fs *faultFactory) forgetIdleConnections() *fault {
	return fs.proxyFault(proxyIdleLimit, func(peerProxies) { recorder.Sleep(fs.ctx, proxyIdleLimit) })
}

// proxyFault returns a fault that routes the peer connections through a proxy, and calls impair. The nodes must recover while the proxy
// is in place. A permanent proxy would hide the refused connections and the addresses on which other faults rely.
func (fs *faultFactory) proxyFault(idleLimit time.Duration, impair func(peerProxies)) *fault {
	return &fault{nodes: fs.allIndexes(), exclusive: true, begin: func() error {
		var proxies peerProxies
		routes := map[string]string{}
		for i, host := range fs.net.hosts {
			proxy, err := faultproxy.Listen(faultproxy.Config{
				Address: net.JoinHostPort(fs.net.gateway, "0"), Backend: faultproxy.RoundRobin(fs.node(i).Peer),
				ConnectDelay: proxyConnectDelay, IdleLimit: idleLimit,
				NeverStall: "Peer/Snapshot", // Snapshot transfers have a longer timeout than the fault lasts.
			})
			if err != nil {
				return err
			}
			defer proxy.Close()
			proxies = append(proxies, proxy)
			routes[host.Address] = proxy.Address()
		}
		if err := fs.net.redirectPeers(routes); err != nil {
			return errors.Join(err, fs.net.redirectPeers(nil))
		}
		recorder.Sleep(fs.ctx, proxySettleTime)
		open, _ := proxies.countConns()
		impair(proxies)
		fs.awaitStallRecovery(proxies)
		if err := fs.net.redirectPeers(nil); err != nil || open > 0 {
			return err
		}
		return errNoEffect
	}}
}

// awaitStallRecovery records a violation unless the nodes close all stalled connections, and have a leader, in time.
func (fs *faultFactory) awaitStallRecovery(proxies peerProxies) {
	for since := now(); fs.ctx.Err() == nil; recorder.Sleep(fs.ctx, 100*time.Millisecond) {
		_, stalled := proxies.countConns()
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
