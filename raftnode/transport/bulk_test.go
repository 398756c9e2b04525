package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/tier"
)

// bulkFaults injects faults into the bulk connections that a node dials. The node's first connection is its main connection.
type bulkFaults struct {
	distant bool // dials take so long that the bulk connection gets stripes
	dials   atomic.Int64
	refuse  atomic.Bool
	stall   sync.RWMutex // writes block while the test holds the lock
	mute    atomic.Bool  // writes are discarded until the next dial
	latest  atomic.Pointer[faultyConn]
}

type faultyConn struct {
	net.Conn
	faults *bulkFaults
}

func (f *bulkFaults) dial(ctx context.Context, address string) (net.Conn, error) {
	isBulk := f.dials.Add(1) > 1
	if isBulk && f.refuse.Load() {
		return nil, errors.New("refused by the test")
	}
	if f.distant {
		time.Sleep(nearDialTime + time.Millisecond)
	}
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil || !isBulk {
		return c, err
	}
	f.mute.Store(false)
	wrapped := &faultyConn{c, f}
	f.latest.Store(wrapped)
	return wrapped, nil
}

func (c *faultyConn) Write(p []byte) (int, error) {
	c.faults.stall.RLock()
	defer c.faults.stall.RUnlock()
	if c.faults.mute.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// forEachLink runs a test with two connected nodes, without and with TLS and stripes.
// The faults apply to the connections from a to b.
func forEachLink(t *testing.T, change func(*Config, *bulkFaults), test func(t *testing.T, a, b *node, faults *bulkFaults)) {
	for _, link := range []struct{ tls, distant bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", link), func(t *testing.T) {
			checkLeaks(t)
			secureA, secureB := func(*Config) {}, func(*Config) {}
			if link.tls {
				ca := newTestCA(t)
				secureA, secureB = ca.configureTLS(t, ca, 1), ca.configureTLS(t, ca, 2)
			}
			faults := &bulkFaults{distant: link.distant}
			b := startNode(t, 2, secureB)
			a := startNode(t, 1, func(c *Config) {
				secureA(c)
				c.Dial, c.HandshakeTimeout, c.WriteTimeout = faults.dial, waitTimeout, waitTimeout
				if change != nil {
					change(c, faults)
				}
			})
			connectNodes(t, b, a) // The order lets b know its peer before a dials, so that the first dial of a succeeds.
			a.Send(1, appendMessage(1, 2, 0, largeEntry))
			if got := receiveOrFail(t, b.got, "the first large append"); !bytes.Equal(got.msg.GetEntries()[0].GetData(), largeEntry) {
				t.Fatal("the large entry arrived with other content, want it unchanged")
			}
			if link.distant && !faults.refuse.Load() {
				if got, want := b.connectionsFrom(1), 2+stripesPerPeer; got != want {
					t.Fatalf("the distant peer has %d connections, want %d", got, want)
				}
			}
			test(t, a, b, faults)
		})
	}
}

// largeEntry has 1.4 MB, in which no two fragments are equal.
var largeEntry = func() []byte {
	b := make([]byte, 1400<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

func TestLargeMessagesDelayOnlyMessagesOfSameGroupAndType(t *testing.T) {
	forEachLink(t, nil, func(t *testing.T, a, b *node, faults *bulkFaults) {
		faults.stall.Lock()
		resume := sync.OnceFunc(faults.stall.Unlock)
		defer resume()
		a.Send(1, appendMessage(1, 2, 1, largeEntry))
		a.Send(1, appendMessage(1, 2, 2, []byte("behind the large entry")))
		a.SendPayload(1, 2, append([]byte("C"), largeEntry...))
		a.SendPayload(1, 2, []byte("C behind the large payload"))

		a.Send(1, heartbeatMessage(1, 2, 5))
		if got := receiveOrFail(t, b.got, "the heartbeat"); got.msg.GetCommit() != 5 {
			t.Fatalf("got a message with the commit index %d, want the heartbeat with the commit index 5", got.msg.GetCommit())
		}
		a.Send(2, appendMessage(1, 2, 9, []byte("another group")))
		if got := receiveOrFail(t, b.got, "the append of another group"); got.group != 2 {
			t.Fatalf("got a message of group %v, want the append of group 2", got.group)
		}
		a.SendPayload(1, 2, []byte("K"))
		if got := receiveOrFail(t, b.got, "the payload of another type"); string(got.payload) != "K" {
			t.Fatalf("got a payload of %d bytes, want the 1-byte payload \"K\"", len(got.payload))
		}
		if s, _ := a.statsOf(2); s.QueuedMessages < 2 {
			t.Errorf("the statistics show %d queued messages, want at least the 2 that wait behind the large ones", s.QueuedMessages)
		}

		resume()
		var appends, payloads []int
		for range 4 {
			if got := receiveOrFail(t, b.got, "the delayed messages"); got.msg != nil {
				appends = append(appends, int(got.msg.GetIndex()))
			} else {
				payloads = append(payloads, len(got.payload))
			}
		}
		if got, want := fmt.Sprint(appends, payloads), fmt.Sprint([]int{1, 2}, []int{len(largeEntry) + 1, 26}); got != want {
			t.Errorf("the delayed appends arrived with the indexes %v and the payloads with the sizes %v, want [1 2] and [%d 26]",
				appends, payloads, len(largeEntry)+1)
		}
	})
}

func TestLostBulkConnectionIsReplaced(t *testing.T) {
	quickTimeout := func(c *Config, _ *bulkFaults) {
		c.SilenceTimeout, c.PingInterval = 2*time.Second, 20*time.Millisecond
	}
	for name, tt := range map[string]struct {
		change func(*Config, *bulkFaults)
		closes bool
	}{"closed": {closes: true}, "hung": {change: quickTimeout}} {
		t.Run(name, func(t *testing.T) {
			if !tt.closes {
				tier.Require(t, tier.CI, "waits for a timeout")
			}
			forEachLink(t, tt.change, func(t *testing.T, a, b *node, faults *bulkFaults) {
				faults.mute.Store(true)
				a.Send(7, appendMessage(1, 2, 1, largeEntry))
				if tt.closes {
					_ = faults.latest.Load().Close()
				}
				pollUntil(t, func() bool {
					return receiveOrFail(t, a.unreachable, "the report of the lost append") == destination{7, 2}
				}, func() string {
					return "want an Unreachable call for group 7 and node 2, got only calls for other destinations"
				})

				a.Send(7, appendMessage(1, 2, 1, largeEntry))
				if got := receiveOrFail(t, b.got, "the repeated append"); got.group != 7 {
					t.Errorf("got a message of group %v, want the append of group 7", got.group)
				}
				if dials := faults.dials.Load(); dials < 3 {
					t.Errorf("the node dialed %d times, want at least 3: the main connection and two bulk connections", dials)
				}
				if n := len(a.lost) + len(b.lost); n != 0 {
					t.Errorf("PeerLost was called %d times, want no call", n)
				}
				if s, _ := a.statsOf(2); s.Connects != 1 {
					t.Errorf("the main connection was opened %d times, want once", s.Connects)
				}
			})
		})
	}
}

// TestBulkConnectionLostWhileIdleIsReplaced closes a stripe, if the link has stripes. Nothing repeats a payload, so the node must not
// need a message to notice the loss.
func TestBulkConnectionLostWhileIdleIsReplaced(t *testing.T) {
	forEachLink(t, nil, func(t *testing.T, a, b *node, faults *bulkFaults) {
		a.Send(1, appendMessage(1, 2, 1, nil))
		receiveOrFail(t, b.got, "the append that waits until the bulk connection is idle")
		before := faults.dials.Load()
		_ = faults.latest.Load().Close()
		pollUntil(t, func() bool { return faults.dials.Load() > before }, func() string {
			return "the node did not dial again, want a new bulk connection"
		})
		a.SendPayload(1, 2, largeEntry)
		if got := receiveOrFail(t, b.got, "the large payload"); !bytes.Equal(got.payload, largeEntry) {
			t.Errorf("the %d payload bytes that arrived differ from the %d bytes sent, want them equal", len(got.payload), len(largeEntry))
		}
	})
}

func TestBulkConnectionEndsWithTheMainConnection(t *testing.T) {
	forEachLink(t, nil, func(t *testing.T, _, b *node, _ *bulkFaults) {
		p := b.peer(1)
		p.mu.Lock()
		main, inbound := p.in, maps.Clone(p.inboundConns)
		p.mu.Unlock()
		main.fail(io.EOF) // The socket stays open, so the dialing node closes nothing.
		for c := range inbound {
			if c != main {
				receiveOrFail(t, c.ctx.Done(), "the end of the bulk connection and its stripes")
			}
		}
	})
}

func TestRefusedBulkConnectionFallsBackToMainConnection(t *testing.T) {
	refuse := func(_ *Config, faults *bulkFaults) { faults.refuse.Store(true) }
	forEachLink(t, refuse, func(t *testing.T, a, b *node, faults *bulkFaults) {
		a.Send(1, appendMessage(1, 2, 1, largeEntry))
		receiveOrFail(t, b.got, "a large append on the main connection")
		pollUntil(t, func() bool { return strings.Contains(a.log.String(), "cannot open the bulk connection") }, func() string {
			return "want a warning about the bulk connection, got:\n" + a.log.String()
		})

		faults.refuse.Store(false)
		pollUntil(t, func() bool { return b.connectionsFrom(1) >= 2 }, func() string {
			return fmt.Sprintf("node b has %d connections, want the main and the bulk connection", b.connectionsFrom(1))
		})
		a.Send(1, appendMessage(1, 2, 2, largeEntry))
		receiveOrFail(t, b.got, "a large append after the bulk connection was accepted")
	})
}

func TestBulkConnectionIsClosedIfMainConnectionHasAlreadyEnded(t *testing.T) {
	forEachLink(t, nil, func(t *testing.T, a, b *node, _ *bulkFaults) {
		p := b.peer(1)
		p.mu.Lock()
		p.in = nil // The socket stays open, so the dialing node opens no new main connection.
		p.mu.Unlock()
		stream, err := a.peer(2).dialBulk(t.Context(), endpoint{address: b.addr})
		if err != nil {
			t.Fatal(err)
		}
		defer stream.close()
		_ = stream.send(&frame{kind: kindPing}) // The connection may be closed already.
		if err := stream.receive(new(frame)); err == nil {
			t.Error("the bulk connection answered a ping without a main connection, want it closed")
		}
	})
}

// pausingListener accepts connections whose writes reach the peer, but return only when resume is closed.
type pausingListener struct {
	net.Listener
	resume <-chan struct{}
}

type pausingConn struct {
	net.Conn
	resume <-chan struct{}
}

func (l pausingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return pausingConn{c, l.resume}, nil
}

func (c pausingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	<-c.resume
	return n, err
}

func TestMainConnectionIsRegisteredBeforePeerCanDialBulkConnection(t *testing.T) {
	resume := make(chan struct{})
	defer close(resume)
	a := startNode(t, 1, nil)
	b := startNodeOn(t, pausingListener{listenTCP(t, "127.0.0.1:0"), resume}, 2, nil)
	addresses := map[raftnode.NodeID][]string{1: {a.addr}, 2: {b.addr}}
	b.SetPeers(addresses)
	a.SetPeers(addresses)
	a.waitFor(t, 2, "connected", func(s PeerStats) bool { return s.Connected })
	if stats, _ := b.statsOf(1); !stats.Receiving {
		t.Error("node b has no main connection from node a after a received the welcome, want it registered")
	}
}
