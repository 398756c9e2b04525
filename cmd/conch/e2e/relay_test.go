//go:build unix

package e2e

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/latency"
)

// relay forwards TCP connections to one port of a node, and injects network faults.
type relay struct {
	address string // the listen address

	accepted atomic.Int64 // number of connections so far
	stalled  atomic.Int64 // connections up to this number stay open and carry nothing
	delay    atomic.Int64 // the delay of data from the node, in nanoseconds
}

// startRelay starts a relay to target that runs until the end of the test.
func startRelay(t *testing.T, target string) *relay {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	r := &relay{address: listener.Addr().String()}
	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			number := r.accepted.Add(1)
			node, err := net.Dial("tcp", target)
			if err != nil {
				client.Close()
				continue
			}
			running.Go(func() { r.forwardData(t, client, node, number, new(atomic.Int64)) })
			running.Go(func() { r.forwardData(t, node, client, number, &r.delay) })
		}
	})
	return r
}

// forwardData copies one direction of a connection, and closes the destination afterwards.
func (r *relay) forwardData(t *testing.T, from, to net.Conn, number int64, delay *atomic.Int64) {
	defer context.AfterFunc(t.Context(), func() { from.Close() })()
	latency.Forward(from, func() time.Duration { return time.Duration(delay.Load()) }, func(data []byte) {
		if number > r.stalled.Load() {
			_, _ = to.Write(data) // The other direction notices a closed connection.
		}
	})
	if number <= r.stalled.Load() {
		<-t.Context().Done() // A stalled connection does not carry its end either.
	}
	to.Close()
}
