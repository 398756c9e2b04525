package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memnet"
)

// proxiedLink imitates a proxy for the connections that one node dials.
type proxiedLink struct {
	timePerKiB time.Duration // slows down the writes of each connection
	idleLimit  time.Duration // if set, a connection that was idle for longer stalls

	mu    sync.Mutex
	conns []*proxiedConn // in the order of dialing: main, bulk, stripes
}

type proxiedConn struct {
	net.Conn
	link                    *proxiedLink
	usedAt                  atomic.Int64
	dropsWrites, dropsReads atomic.Bool
}

func (l *proxiedLink) dialed() []*proxiedConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conns
}

func (c *proxiedConn) stall() {
	c.dropsWrites.Store(true)
	c.dropsReads.Store(true)
}

func (c *proxiedConn) recordUse() {
	now := time.Now().UnixNano()
	if last := c.usedAt.Swap(now); last != 0 && c.link.idleLimit > 0 && time.Duration(now-last) > c.link.idleLimit {
		c.stall()
	}
}

func (c *proxiedConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		c.recordUse()
		if err != nil || !c.dropsReads.Load() {
			return n, err
		}
	}
}

func (c *proxiedConn) Write(p []byte) (int, error) {
	c.recordUse()
	if c.dropsWrites.Load() {
		return len(p), nil
	}
	time.Sleep(time.Duration(len(p)>>10) * c.link.timePerKiB)
	return c.Conn.Write(p)
}

// Close does not reach the peer through a stalled proxy.
func (c *proxiedConn) Close() error {
	if c.dropsWrites.Load() {
		return c.SetDeadline(time.Now())
	}
	return c.Conn.Close()
}

func listenInMemory(t *testing.T, network *memnet.Network, ip string) (*memnet.Host, net.Listener) {
	host := network.BootHost(ip)
	l, err := host.Listen(ip + ":7754")
	if err != nil {
		t.Fatal(err)
	}
	return host, l
}

const distantConns = 2 + stripesPerPeer

// connect starts two distant nodes in virtual time. Node a dials node b through the link.
func (l *proxiedLink) connect(t *testing.T) (a, b *node) {
	network := memnet.New(memnet.Config{Latency: 75 * time.Millisecond})
	hostA, listenerA := listenInMemory(t, network, "10.0.0.1")
	_, listenerB := listenInMemory(t, network, "10.0.0.2")
	b = startNodeOn(t, listenerB, 2, nil)
	a = startNodeOn(t, listenerA, 1, func(c *Config) {
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			raw, err := hostA.Dial(ctx, address)
			if err != nil {
				return nil, err
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.conns = append(l.conns, &proxiedConn{Conn: raw, link: l})
			return l.conns[len(l.conns)-1], nil
		}
	})
	a.SetPeers(map[raftnode.NodeID][]string{2: {b.addr}})
	time.Sleep(2 * time.Second)
	return a, b
}

func TestStalledConnectionIsReplacedWhileIdle(t *testing.T) {
	for name, index := range map[string]int{"main": 0, "bulk": 1, "stripe": 2} {
		for _, direction := range []string{"both", "to the peer", "from the peer"} {
			t.Run(fmt.Sprint(name, "/", direction), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					var link proxiedLink
					a, b := link.connect(t)
					stalled := link.dialed()[index]
					stalled.dropsWrites.Store(direction != "from the peer")
					stalled.dropsReads.Store(direction != "to the peer")
					if name == "stripe" && direction == "to the peer" {
						a.SendPayload(1, 2, largeEntry[:200<<10]) // An idle stripe carries nothing in this direction.
					}
					time.Sleep(9 * time.Second)
					if len(link.dialed()) == distantConns {
						t.Fatal("the node did not dial again within 9s")
					}
					a.SendPayload(1, 2, largeEntry)
					receiveOrFail(t, b.got, "a large payload")
					time.Sleep(time.Minute)
					if got := b.connectionsFrom(1); got != distantConns {
						t.Errorf("the peer keeps %d connections, want %d", got, distantConns)
					}
				})
			})
		}
	}
}

func TestMessagesArriveFourSecondsAfterAllConnectionsStall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var link proxiedLink
		a, b := link.connect(t)
		for _, c := range link.dialed() {
			c.stall()
		}
		time.Sleep(4 * time.Second)
		a.Send(1, heartbeatMessage(1, 2, 1))
		receiveOrFail(t, b.got, "the heartbeat")
		if len(a.lost) != 0 {
			t.Error("a silent peer was reported as lost, want no PeerLost call")
		}
	})
}

func TestWorkingConnectionsAreKept(t *testing.T) {
	for name, tt := range map[string]struct{ timePerKiB, idleLimit, receiveTime time.Duration }{
		"slow link":                           {timePerKiB: 30 * time.Millisecond},
		"proxy that forgets idle connections": {idleLimit: 2 * time.Second},
		"busy peer":                           {receiveTime: 40 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				link := proxiedLink{timePerKiB: tt.timePerKiB, idleLimit: tt.idleLimit}
				a, b := link.connect(t)
				b.onMessage(func(*raftpb.Message) { time.Sleep(tt.receiveTime) })
				time.Sleep(time.Minute)
				a.Send(1, appendMessage(1, 2, 1, largeEntry))
				a.Send(1, heartbeatMessage(1, 2, 1))
				time.Sleep(2 * time.Minute)
				if got := len(b.got); got != 2 {
					t.Errorf("%d messages arrived, want 2", got)
				}
				if got := len(link.dialed()); got != distantConns {
					t.Errorf("the node dialed %d connections, want %d", got, distantConns)
				}
			})
		})
	}
}

func TestSnapshotSenderTellsSlowReceiverFromStalledConnection(t *testing.T) {
	for stalls, want := range map[bool]error{false: nil, true: errSilent} {
		bubble.Test(t, func(t *testing.T) {
			link := proxiedLink{idleLimit: 2 * time.Second}
			a, b := link.connect(t)
			b.onSnapshot(func(_ raftnode.GroupID, _ raftnode.NodeID, _ *raftpb.Message, content io.Reader) error {
				_, err := io.Copy(io.Discard, content)
				if stalls {
					link.dialed()[distantConns].stall()
				}
				time.Sleep(time.Minute)
				return err
			})
			open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(largeEntry)), nil }
			a.SendSnapshot(1, snapshotMessage(1, 2, 5), open)
			if end := <-a.ended; !errors.Is(end.err, want) {
				t.Errorf("the transfer ended with the error %v, want %v", end.err, want)
			}
		})
	}
}
