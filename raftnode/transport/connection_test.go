package transport

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestTransportReconnectsAfterPeerRestarts(t *testing.T) {
	checkLeaks(t)
	a, b := startConnectedPair(t, nil)
	for restart := range uint64(3) {
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		if id := receiveOrFail(t, a.lost, "the PeerLost call"); id != 2 {
			t.Fatalf("PeerLost reported node %v, want node 2", id)
		}
		a.waitFor(t, 2, "disconnected", func(s PeerStats) bool { return !s.Connected })
		b = startNodeOn(t, listenTCP(t, b.addr), 2, nil)
		b.SetPeers(map[raftnode.NodeID][]string{1: {a.addr}})
		a.waitFor(t, 2, "connected again", func(s PeerStats) bool { return s.Connected && s.Receiving })
		a.Send(1, heartbeatMessage(1, 2, restart))
		if got := receiveOrFail(t, b.got, "a message after the restart"); got.msg.GetCommit() != restart {
			t.Errorf("the restarted node received %v, want the heartbeat with commit index %d", got.msg, restart)
		}
	}
	s, _ := a.statsOf(2)
	if s.Broken != 3 || s.Silent != 0 {
		t.Errorf("the statistics count %d broken and %d silent connections, want 3 and 0", s.Broken, s.Silent)
	}
	if s.LastError != "" {
		t.Errorf("LastError is %q after the reconnect, want none", s.LastError)
	}
}

// TestMain lets the test binary be the process that a test kills.
func TestMain(m *testing.M) {
	if address := os.Getenv("TRANSPORT_TEST_VICTIM_OF"); address != "" {
		runNodeUntilKilled(address)
		return
	}
	os.Exit(m.Run())
}

// runNodeUntilKilled runs node 2 of a cluster whose node 1 listens on address, until the process is killed.
func runNodeUntilKilled(address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	r := newRecorder()
	tr, err := New(Config{Listener: l, Logger: zerolog.Nop()}, raftnode.Identity{Cluster: testCluster, Node: 2}, r)
	if err != nil {
		panic(err)
	}
	tr.SetPeers(map[raftnode.NodeID][]string{1: {address}})
	fmt.Println(l.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin) // returns when the test process exits without killing this process
}

func TestKilledPeerProcessIsReportedAsLost(t *testing.T) { killPeerProcess(t) }

func TestKilledPeerProcessIsReportedAsLostPromptly(t *testing.T) {
	tier.Require(t, tier.Failover, "measures a time")
	testenv.RequireIdle(t, "measures the report of a kill")
	if took := killPeerProcess(t); took > 100*time.Millisecond {
		t.Errorf("the report of a kill took %v, want at most 100ms", took)
	}
}

// killPeerProcess checks that a killed peer counts as a broken connection, and returns the time from the kill to its report.
func killPeerProcess(t *testing.T) time.Duration {
	a := startNode(t, 1, nil)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "TRANSPORT_TEST_VICTIM_OF="+a.addr)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	a.SetPeers(map[raftnode.NodeID][]string{2: {strings.TrimSpace(address)}})
	a.waitFor(t, 2, "connected both ways", func(s PeerStats) bool { return s.Connected && s.Receiving })

	// Nothing is being sent.
	began := time.Now()
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	receiveOrFail(t, a.lost, "the PeerLost call")
	took := time.Since(began)
	_ = cmd.Wait()
	// The connection is marked as closed before the disconnect is counted.
	counted := func(s PeerStats) bool { return !s.Connected && s.Broken+s.Silent > 0 }
	if s := a.waitFor(t, 2, "disconnected", counted); s.Broken != 1 || s.Silent != 0 {
		t.Errorf("the statistics count %d broken and %d silent connections, want 1 and 0", s.Broken, s.Silent)
	}
	return took
}

func TestBrokenConnectionInEitherDirectionReportsPeerLost(t *testing.T) {
	for _, which := range []string{"to the peer", "from the peer"} {
		t.Run(which, func(t *testing.T) {
			a, b := startNode(t, 1, nil), startNode(t, 2, nil)
			toA, toB := faultproxy.To(t, a.addr), faultproxy.To(t, b.addr)
			a.SetPeers(map[raftnode.NodeID][]string{2: {toB.Address()}})
			b.SetPeers(map[raftnode.NodeID][]string{1: {toA.Address()}})
			for _, n := range []*node{a, b} {
				n.waitFor(t, 3-n.id, "connected both ways", func(s PeerStats) bool { return s.Connected && s.Receiving })
			}
			if which == "to the peer" {
				toB.CloseConns()
			} else {
				toA.CloseConns()
			}
			receiveOrFail(t, a.lost, "the PeerLost call on node 1")
			receiveOrFail(t, b.lost, "the PeerLost call on node 2")
			for _, n := range []*node{a, b} {
				n.waitFor(t, 3-n.id, "connected again", func(s PeerStats) bool { return s.Connected && s.Receiving })
			}
		})
	}
}

func TestUnresponsivePeerIsNotReportedAsLostUntilItRefusesConnections(t *testing.T) {
	a, b := startNode(t, 1, func(c *Config) {
		c.WriteTimeout = 100 * time.Millisecond
		c.HandshakeTimeout = 100 * time.Millisecond
	}), startNode(t, 2, nil)
	toB := faultproxy.To(t, b.addr)
	a.SetPeers(map[raftnode.NodeID][]string{2: {toB.Address()}})
	b.SetPeers(map[raftnode.NodeID][]string{1: {a.addr}})
	a.waitFor(t, 2, "connected", func(s PeerStats) bool { return s.Connected })

	toB.SetMode(faultproxy.Block)
	data := make([]byte, 256<<10)
	a.waitFor(t, 2, "silent", func(s PeerStats) bool {
		a.Send(1, appendMessage(1, 2, 1, data)) // Send until the buffers between the nodes are full.
		return s.Silent == 1
	})
	a.waitFor(t, 2, "failing to reconnect", func(s PeerStats) bool { return s.DialFailures > 0 })
	if len(a.lost) != 0 {
		t.Error("a silent peer was reported as lost, want no PeerLost call")
	}
	receiveOrFail(t, a.unreachable, "the Unreachable call for the dropped messages")

	// The peer's process has exited in the meantime, which the first refused connection attempt reveals.
	toB.Close()
	receiveOrFail(t, a.lost, "the PeerLost call")
}

func TestRemovedPeerIsDisconnectedAndCannotReconnect(t *testing.T) {
	a, b := startConnectedPair(t, nil)
	a.SetPeers(map[raftnode.NodeID][]string{3: {"127.0.0.1:1"}})
	expect := "node 0000000000000002 is not a member, according to node 0000000000000001"
	b.waitFor(t, 1, "rejected", func(s PeerStats) bool { return !s.Connected && !s.Receiving && strings.Contains(s.LastError, expect) })
	if len(a.lost) != 0 {
		t.Error("a removed peer was reported as lost, want no PeerLost call")
	}
	a.Send(1, heartbeatMessage(1, 2, 1))
	if n := receiveOrFail(t, a.unreachable, "the Unreachable call"); n != (destination{1, 2}) {
		t.Errorf("Unreachable reported %v, want group 1 and node 2", n)
	}
}

func TestTransportReconnectsWhenPeerAddressIsUpdated(t *testing.T) {
	a, b := startConnectedPair(t, nil)
	moved := faultproxy.To(t, b.addr)
	a.SetPeers(map[raftnode.NodeID][]string{2: {moved.Address()}})
	a.waitFor(t, 2, "connected at the new address", func(s PeerStats) bool {
		return s.Connects == 2 && s.Connected && s.Address == moved.Address()
	})
	a.Send(1, heartbeatMessage(1, 2, 1))
	receiveOrFail(t, b.got, "a message")
	if len(a.lost) != 0 {
		t.Error("a peer with a new address was reported as lost, want no PeerLost call")
	}
}

func TestCloseUnderLoadStopsAllGoroutines(t *testing.T) {
	checkLeaks(t)
	a, b := startConnectedPair(t, nil)
	stop := make(chan struct{})
	var senders sync.WaitGroup
	for _, n := range []*node{a, b} {
		senders.Go(func() {
			for i := uint64(0); ; i++ {
				select {
				case <-stop:
					return
				default:
					n.Send(1, heartbeatMessage(n.id, 3-n.id, i))
					n.SendPayload(1, 3-n.id, []byte("x"))
				}
			}
		})
		go func() {
			for range n.got { // Drain the channel until the end of the test.
			}
		}()
	}
	a.waitFor(t, 2, "sending", func(s PeerStats) bool { return s.SentMessages > 1000 })
	if err := a.Close(); err != nil {
		t.Error(err)
	}
	if err := a.Close(); err != nil {
		t.Errorf("the second Close = %v, want no error", err)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	close(stop)
	senders.Wait()
	close(a.got) // Any later call of the receiver would panic.
	close(b.got)
}

func TestNewReportsEveryInvalidSettingAndClosesListener(t *testing.T) {
	l := listenTCP(t, "127.0.0.1:0")
	_, err := New(Config{Listener: l, MaxMessageBytes: 9 << 20, SilenceTimeout: 1, RetryMin: time.Second, MaxSnapshots: -1},
		raftnode.Identity{}, nil)
	for _, want := range []string{
		"MaxMessageBytes is 9437184", "SilenceTimeout is 1ns", "RetryMax", "MaxSnapshots is -1", "node id", "receiver",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New with an invalid configuration returned the error %v, want it to contain %q", err, want)
		}
	}
	if _, err := l.Accept(); !isClosed(err) {
		t.Errorf("after New failed, Accept returned the error %v, want the error of a closed listener", err)
	}
}
