package relay

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

const testDelay = 10 * time.Millisecond

// pipeEnd is one end of an in-memory connection.
type pipeEnd struct {
	*io.PipeReader
	*io.PipeWriter
}

func (p pipeEnd) CloseWrite() error { return p.PipeWriter.Close() }

func pipe() (a, b pipeEnd) {
	a.PipeReader, b.PipeWriter = io.Pipe()
	b.PipeReader, a.PipeWriter = io.Pipe()
	return a, b
}

// connect returns the two ends of a new delayed connection.
func connect() (caller, node pipeEnd) {
	caller, callerSide := pipe()
	node, nodeSide := pipe()
	go forwardBothWays(callerSide, nodeSide, time.Now(), func() time.Duration { return testDelay })
	return caller, node
}

func TestFirstRequestTakesAnExtraRoundTripForTheHandshake(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		caller, node := connect()
		defer caller.CloseWrite()
		go func() {
			_, _ = io.Copy(node, node)
			_ = node.CloseWrite()
		}()
		for i, roundTrips := range []time.Duration{2, 1, 1} {
			begin := time.Now()
			_, _ = caller.Write([]byte("a"))
			_, _ = caller.Write([]byte("b")) // Pipelined data shares the round trip.
			if _, err := io.ReadFull(caller, make([]byte, 2)); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(begin); took != roundTrips*2*testDelay {
				t.Errorf("request %d took %v, want %v (%d round trips)", i, took, roundTrips*2*testDelay, roundTrips)
			}
		}
		_ = caller.CloseWrite()
		_, _ = io.Copy(io.Discard, caller)
	})
}

func TestDataWrittenBeforeConnectionClosesIsDelivered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		caller, node := connect()
		_, _ = caller.Write([]byte("last"))
		_ = caller.CloseWrite()
		if got, err := io.ReadAll(node); err != nil || string(got) != "last" {
			t.Errorf("the node read %q with the error %v, want %q and no error", got, err, "last")
		}
		_ = node.CloseWrite()
		_, _ = io.Copy(io.Discard, caller)
	})
}

func TestClientLinkGetsClientDelayNotPeerDelay(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	n := New()
	defer n.Close()
	n.SetDelays(Delays{Client: testDelay, Peer: time.Hour})
	client, _, err := n.Advertise([]string{listener.Addr().String()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	caller, err := net.Dial("tcp", client[0])
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(caller, "hello")
	_ = caller.Close()
	node, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	got, err := io.ReadAll(node)
	if err != nil || string(got) != "hello" {
		t.Errorf("the node read %q with the error %v, want %q and no error", got, err, "hello")
	}
	if took := time.Since(begin); took < 3*testDelay {
		t.Errorf("the data arrived after %v, want at least %v", took, 3*testDelay)
	}
}
