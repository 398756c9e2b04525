// Package relay simulates network latency on loopback, with TCP relays that delay all data in both directions.
//
// A connection on loopback is established at once, so a relay holds back the first data for the round trip that TCP's handshake
// would have taken. The relays simulate neither packet loss nor limited bandwidth.
package relay

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/testkit/latency"
)

// Delays are the one-way latencies of the two kinds of link.
type Delays struct {
	Client time.Duration // between a client and a node
	Peer   time.Duration // between two nodes
}

// Network is a set of relays that share their delays. A nil Network is plain loopback.
type Network struct {
	ctx     context.Context // done when the network is closed
	cancel  context.CancelFunc
	running sync.WaitGroup

	client, peer atomic.Int64 // the delays, in nanoseconds
}

// New returns a network without delays. The caller must close the network.
func New() *Network {
	ctx, cancel := context.WithCancel(context.Background())
	return &Network{ctx: ctx, cancel: cancel}
}

// SetDelays changes the delays, also of open connections.
func (n *Network) SetDelays(d Delays) {
	n.client.Store(int64(d.Client))
	n.peer.Store(int64(d.Peer))
}

// Close closes all relays and their connections.
func (n *Network) Close() {
	n.cancel()
	n.running.Wait()
}

// Advertise takes the addresses on which the nodes listen for clients and for peers. Advertise returns the addresses at
// which the nodes are reached through the network, in the same order.
func (n *Network) Advertise(listenClient, listenPeer []string) (client, peer []string, err error) {
	if n == nil {
		return listenClient, listenPeer, nil
	}
	client, err = n.startRelays(listenClient, &n.client)
	if err != nil {
		return nil, nil, err
	}
	peer, err = n.startRelays(listenPeer, &n.peer)
	return client, peer, err
}

// startRelays starts one relay for each target, and returns the relays' addresses.
func (n *Network) startRelays(targets []string, delay *atomic.Int64) ([]string, error) {
	var addresses []string
	for _, target := range targets {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("start a relay to %s: %w", target, err)
		}
		context.AfterFunc(n.ctx, func() { _ = listener.Close() })
		n.running.Go(func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				n.running.Go(func() { n.relayConnection(conn, target, delay) })
			}
		})
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses, nil
}

// relayConnection connects a caller to the target, and returns when both directions have ended.
func (n *Network) relayConnection(caller net.Conn, target string, delay *atomic.Int64) {
	defer caller.Close()
	accepted := time.Now()
	var dialer net.Dialer
	node, err := dialer.DialContext(n.ctx, "tcp", target)
	if err != nil {
		return // The caller sees a closed connection, and retries.
	}
	defer node.Close()
	defer context.AfterFunc(n.ctx, func() {
		_ = caller.Close()
		_ = node.Close()
	})()
	forwardBothWays(caller.(*net.TCPConn), node.(*net.TCPConn), accepted, func() time.Duration { return time.Duration(delay.Load()) })
}

// halfCloser is a connection whose directions end separately.
type halfCloser interface {
	io.ReadWriter
	CloseWrite() error
}

// forwardBothWays forwards both directions of a connection whose SYN was sent at the time opened.
// The caller can send after two delays (SYN, SYN-ACK), and the node after three (ACK).
func forwardBothWays(caller, node halfCloser, opened time.Time, delay func() time.Duration) {
	var directions sync.WaitGroup
	directions.Go(func() { forwardDelayed(caller, node, opened.Add(2*delay()), delay) })
	directions.Go(func() { forwardDelayed(node, caller, opened.Add(3*delay()), delay) })
	directions.Wait()
}

// forwardDelayed delivers the data of one direction, and then the end of the stream, each after the link's delay. Nothing
// counts as sent before the time established.
func forwardDelayed(from io.Reader, to halfCloser, established time.Time, delay func() time.Duration) {
	latency.Forward(from, func() time.Duration { return max(0, time.Until(established)) + delay() }, func(data []byte) {
		_, _ = to.Write(data) // If the receiver is gone, the other direction tells the sender.
	})
	_ = to.CloseWrite()
}
