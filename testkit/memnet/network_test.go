package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

var lan = Config{Latency: 300 * time.Microsecond, MeanJitter: 400 * time.Microsecond, ShortReads: true}

// connectHosts returns two hosts and a connection between the hosts.
func connectHosts(t *testing.T, cfg Config) (n *Network, a, b *Host, here, there net.Conn) {
	t.Helper()
	n = New(cfg)
	a, b = n.BootHost("a"), n.BootHost("b")
	l, err := b.Listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	here, err = a.Dial(context.Background(), "b:1")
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

// TestSimulatedConnectionResetsOnPeerExitOrRebootButNotOnPowerCut checks that a peer learns at once of an exited process, but learns of a
// power cut only after the host has restarted.
func TestSimulatedConnectionResetsOnPeerExitOrRebootButNotOnPowerCut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, a, b, here, _ := connectHosts(t, lan)
		n.StopHost(b, false)
		begin := time.Now()
		if _, err := here.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) || time.Since(begin) > 100*time.Millisecond {
			t.Errorf("Read after the peer exited returned %v after %v, want ECONNRESET within 100ms", err, time.Since(begin))
		}
		if _, err := a.Dial(context.Background(), "b:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dialing a closed port returned %v, want ECONNREFUSED", err)
		}
		n, _, b, here, _ = connectHosts(t, lan)
		n.StopHost(b, true)
		begin = time.Now()
		time.AfterFunc(2*time.Second, func() { n.BootHost("b") })
		send(t, here, "hello")
		if _, err := here.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) || time.Since(begin) < 2*time.Second {
			t.Errorf("Read after the peer lost power returned the error %v after %v, want ECONNRESET no earlier than the reboot at 2s",
				err, time.Since(begin))
		}
	})
}

// TestSimulatedConnectionBlocksWriterWhilePeerDoesNotRead checks that a peer that does not read blocks the writer until the write deadline.
func TestSimulatedConnectionBlocksWriterWhilePeerDoesNotRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, _, _, here, there := connectHosts(t, lan)
		_ = here.SetWriteDeadline(time.Now().Add(time.Second))
		sent, err := here.Write(make([]byte, 2*defaultWindowBytes))
		if !errors.Is(err, os.ErrDeadlineExceeded) || sent != defaultWindowBytes {
			t.Errorf("Write to a peer that does not read sent %d bytes and returned the error %v, want %d bytes and %v",
				sent, err, defaultWindowBytes, os.ErrDeadlineExceeded)
		}
		_ = here.SetWriteDeadline(time.Time{})
		go func() { _, _ = io.CopyN(io.Discard, there, 2*defaultWindowBytes) }()
		if _, err := here.Write(make([]byte, defaultWindowBytes)); err != nil {
			t.Error(err)
		}
		// Closing a connection with unread data resets the connection.
		send(t, there, "late")
		time.Sleep(time.Second)
		_ = here.Close()
		if _, err := there.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Read after the peer closed with unread data returned %v, want ECONNRESET", err)
		}
	})
}

func TestDataSentBeforeResetIsReadAtOnceWithoutLatency(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		begin := time.Now()
		_, _, _, here, there := connectHosts(t, Config{})
		send(t, here, "unread")
		send(t, there, "goodbye")
		_ = there.Close()
		if got, err := io.ReadAll(here); string(got) != "goodbye" || !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("ReadAll returned %q and the error %v, want goodbye and ECONNRESET", got, err)
		}
		if took := time.Since(begin); took != 0 {
			t.Errorf("the exchange took %v, want no time", took)
		}
	})
}

// TestFrozenHostAcceptsConnectionsButPartitionedHostDoesNot also checks that neither host receives data.
func TestFrozenHostAcceptsConnectionsButPartitionedHostDoesNot(t *testing.T) {
	for _, isFrozen := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			n, a, b, here, there := connectHosts(t, lan)
			if _, err := b.Listen("b:2"); err != nil {
				t.Fatal(err)
			}
			if isFrozen {
				n.FreezeHost(b)
			} else {
				n.Partition(a, b)
			}
			for sender, receiver := range map[net.Conn]net.Conn{here: there, there: here} {
				send(t, sender, "data")
				_ = receiver.SetReadDeadline(time.Now().Add(time.Minute))
				if _, err := receiver.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("with frozen = %v, Read returned error %v, want a timeout", isFrozen, err)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if _, err := a.Dial(ctx, "b:2"); (err == nil) != isFrozen {
				t.Errorf("with frozen = %v, Dial returned error %v, want a connection only to a frozen host", isFrozen, err)
			}
		})
	}
}
