package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// TestNodeRespondsToQueryFromNodeThatIsNotItsPeer checks that a node responds to a request from a node that is not its peer, and learns the
// sender's node ID and directory ID.
func TestNodeRespondsToQueryFromNodeThatIsNotItsPeer(t *testing.T) {
	checkLeaks(t)
	b := startNode(t, 2, nil)
	b.SetPeers(map[raftnode.NodeID][]string{3: {"127.0.0.1:1"}})
	b.asked = func(group raftnode.GroupID, from raftnode.NodeID, directory uint64, question []byte) ([]byte, error) {
		if string(question) == "fail" {
			return nil, errors.New("there is no answer")
		}
		return fmt.Appendf(nil, "%v %v %d %s", group, from, directory, question), nil
	}
	a, err := New(Config{Listener: listenTCP(t, "127.0.0.1:0")}, raftnode.Identity{Cluster: testCluster, Node: 1, Directory: 77},
		newRecorder())
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	to := raftnode.Member{ID: 2, Address: b.addr}
	for range 50 { // This exceeds the limit of concurrent handshakes.
		got, err := a.Request(t.Context(), 9, to, []byte("how?"))
		if err != nil || string(got) != "9 0000000000000001 77 how?" {
			t.Fatalf("Request returned %q and the error %v, want \"9 0000000000000001 77 how?\" and no error", got, err)
		}
	}
	var refused *RejectedError
	_, err = a.Request(t.Context(), 9, to, []byte("fail"))
	if !errors.As(err, &refused) || !strings.Contains(refused.Text, "there is no answer") {
		t.Errorf("Request with a failing handler = %v, want a RefusedError with the handler's message", err)
	}
	if _, err := a.Request(t.Context(), 9, raftnode.Member{ID: 5, Address: b.addr}, nil); !errors.As(err, &refused) ||
		refused.Rejection != RejectedNode {
		t.Errorf("Request for node 5 at the address of node 2 = %v, want a RefusedError with RefusedNode", err)
	}
	pollUntil(t, func() bool { return b.Stats().Connections == 0 }, func() string {
		return fmt.Sprintf("the statistics are %+v, want no open connection", b.Stats())
	})
	if known := len(b.Stats().Peers); known != 1 {
		t.Errorf("the node has %d peers after the requests, want still 1", known)
	}
}

// TestQueryToUnresponsiveNodeEndsOnTimeoutOrCancellation checks that Request does not hang on a node that is unresponsive or down.
func TestQueryToUnresponsiveNodeEndsOnTimeoutOrCancellation(t *testing.T) {
	checkLeaks(t)
	a := startNode(t, 1, func(c *Config) { c.HandshakeTimeout = 50 * time.Millisecond })
	silent := listenTCP(t, "127.0.0.1:0")
	defer silent.Close()
	var timeout net.Error
	_, err := a.Request(t.Context(), 1, raftnode.Member{ID: 2, Address: silent.Addr().String()}, nil)
	if !errors.As(err, &timeout) || !timeout.Timeout() {
		t.Errorf("Request to an unresponsive node = %v, want a timeout", err)
	}
	slow := startNode(t, 2, nil)
	asked, answer := make(chan bool), make(chan bool)
	slow.asked = func(raftnode.GroupID, raftnode.NodeID, uint64, []byte) ([]byte, error) {
		close(asked)
		<-answer
		return nil, nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-asked
		cancel()
	}()
	if _, err := startNode(t, 3, nil).Request(ctx, 1, raftnode.Member{ID: 2, Address: slow.addr}, nil); err == nil {
		t.Error("a canceled Request succeeded, want an error")
	}
	close(answer)
}

// TestConnectionClosedBeforeItsRequestIsNotCountedAsRejected checks that a connection that is closed before it sends its request is not
// counted as rejected.
func TestConnectionClosedBeforeItsRequestIsNotCountedAsRejected(t *testing.T) {
	checkLeaks(t)
	a, b := startNode(t, 1, nil), startNode(t, 2, nil)
	p := newPeer(a.Transport, 2, b.addr)
	defer p.cancel()
	l, err := p.dial(t.Context(), endpoint{address: b.addr}, rpcAsk)
	if err != nil {
		t.Fatal(err)
	}
	l.close()
	pollUntil(t, func() bool { return b.Stats().Connections == 0 }, func() string {
		return fmt.Sprintf("the statistics are %+v, want no open connection", b.Stats())
	})
	if s := b.Stats(); s.Rejected != 0 {
		t.Errorf("%d connections were counted as rejected, want 0", s.Rejected)
	}
}
