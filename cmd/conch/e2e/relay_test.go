//go:build unix

package e2e

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// relay forwards TCP connections to one port of a node, and injects network faults.
type relay struct {
	address string // where it listens

	accepted atomic.Int64 // number of connections so far
	stalled  atomic.Int64 // connections up to this number stay open and carry nothing
	delay    atomic.Int64 // nanoseconds by which data from the node is late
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
			running.Go(func() { r.forward(t, client, node, number, new(atomic.Int64)) })
			running.Go(func() { r.forward(t, node, client, number, &r.delay) })
		}
	})
	return r
}

// forward copies one direction of a connection, and closes the destination afterwards.
func (r *relay) forward(t *testing.T, from, to net.Conn, number int64, delay *atomic.Int64) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1024)
	go func() {
		defer close(chunks)
		for buffer := make([]byte, 32<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{append([]byte(nil), buffer[:n]...), time.Now().Add(time.Duration(delay.Load()))}
		}
	}()
	defer context.AfterFunc(t.Context(), func() { from.Close() })()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		if number > r.stalled.Load() {
			_, _ = to.Write(c.data) // The other direction notices a closed connection.
		}
	}
	if number <= r.stalled.Load() {
		<-t.Context().Done() // A stalled connection does not carry its end either.
	}
	to.Close()
}
