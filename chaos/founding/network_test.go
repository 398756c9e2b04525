package founding

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

// connectHosts returns two hosts and a connection between the hosts.
func connectHosts(t *testing.T) (n *network, a, b *host, here, there net.Conn) {
	t.Helper()
	n = newNetwork(1)
	a, b = n.bootHost("a"), n.bootHost("b")
	l, err := b.listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	here, err = a.dial(context.Background(), "b:1")
	if err != nil {
		t.Fatal(err)
	}
	there, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return n, a, b, here, there
}

func send(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

// TestEnds checks that a peer learns at once of an exited process, but learns of a power cut only after the host has restarted.
func TestEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, a, b, here, _ := connectHosts(t)
		n.stopHost(b, false)
		begin := time.Now()
		if _, err := here.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) || time.Since(begin) > 100*time.Millisecond {
			t.Errorf("the other process ended: %v after %v", err, time.Since(begin))
		}
		if _, err := a.dial(context.Background(), "b:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dialing a closed port: %v", err)
		}
		n, _, b, here, _ = connectHosts(t)
		n.stopHost(b, true)
		begin = time.Now()
		time.AfterFunc(2*time.Second, func() { n.bootHost("b") })
		send(t, here, "hello")
		if _, err := here.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) || time.Since(begin) < 2*time.Second {
			t.Errorf("the other machine came back: %v after %v", err, time.Since(begin))
		}
	})
}

// TestWindow checks that a peer that does not read blocks the writer until the write deadline.
func TestWindow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, _, _, here, there := connectHosts(t)
		_ = here.SetWriteDeadline(time.Now().Add(time.Second))
		sent, err := here.Write(make([]byte, 2*windowSize))
		if !errors.Is(err, os.ErrDeadlineExceeded) || sent != windowSize {
			t.Errorf("%d bytes were taken by one that does not read, then %v", sent, err)
		}
		_ = here.SetWriteDeadline(time.Time{})
		go func() { _, _ = io.CopyN(io.Discard, there, 2*windowSize) }()
		if _, err := here.Write(make([]byte, windowSize)); err != nil {
			t.Error(err)
		}
		// Closing a connection with unread data resets the connection.
		send(t, there, "late")
		time.Sleep(time.Second)
		_ = here.Close()
		if _, err := there.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("after a close with bytes unread: %v", err)
		}
	})
}
