package coordinator

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/testnet"
)

// corruptState changes the state of a node outside the log, as a defect would.
func corruptState(t *testing.T, s *Server) {
	t.Helper()
	if !s.defaultCell.loop.Do(t.Context(), func() {
		tx := s.defaultCell.cell.Machine().Store().Begin()
		tx.Set('m', []byte("\x00\x00\x00\x00\x00\x00\x00\x01"), []byte("spoilt"))
		tx.Commit()
	}) {
		t.Fatal("the node stopped before the test could corrupt its state")
	}
}

// TestNodeWithDivergedStateStops checks that a node whose state differs from the majority stops with an error, and refuses to
// restart with its data. The other nodes name it in their status.
func TestNodeWithDivergedStateStops(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		wrong := c.waitForLeader()
		node := c.nodes[wrong]
		a := connectClient(t, c.addressOf(c.anyFollower()))
		corruptState(t, node)
		if h := a.mustCall(&api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{}}}).GetHash(); h.GetEqual() {
			t.Errorf("after one node's state was corrupted, Hash got {%v}, want equal = false", h)
		}
		select {
		case <-node.Done():
		case <-time.After(waitTimeout):
			t.Fatalf("the node with the diverged state is still running after %v, want it stopped", waitTimeout)
		}
		advice := "conch members replace " + node.Name()
		if err := node.Err(); !errors.Is(err, raftnode.ErrStateDiverged) {
			t.Errorf("the node stopped with %v, want ErrStateDiverged", err)
		} else {
			if !MustNotRun(err) {
				t.Errorf("MustNotRun(%v) = false, want true", err)
			}
			if !strings.Contains(err.Error(), advice) {
				t.Errorf("the node stopped with %q, want the advice %q", err, advice)
			}
		}
		c.nodes[wrong] = nil
		c.waitForLeader()
		for _, n := range a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().GetNodes() {
			if (n.GetDiffersIndex() != 0) != (n.GetName() == node.Name()) {
				t.Errorf("the status has the node {%v}, want a nonzero differs_index for %s and for no other node", n, node.Name())
			}
		}
		cfg := node.cfg
		cfg.ClientListener, cfg.PeerListener = nil, nil
		if _, err := Start(onTestNetwork(t, cfg)); !errors.Is(err, raftnode.ErrStateDiverged) || !strings.Contains(err.Error(), advice) {
			t.Errorf("restarting the diverged node returned the error %v, want ErrStateDiverged with the advice %q", err, advice)
		}
	})
}

// TestRequestsAreServedWhileStateIsHashed checks that a node continues its other work while its state is being hashed.
func TestRequestsAreServedWhileStateIsHashed(t *testing.T) {
	node := newMemNode(t, nil)
	node.runOnLoop(func() {
		tx := node.defaultCell.cell.Machine().Store().Begin()
		for i := range 400 {
			tx.Set('x', []byte{byte(i >> 8), byte(i)}, make([]byte, 64<<10))
		}
		tx.Commit()
	})
	a, b := node.connectClient(), node.connectClient()
	hashed := make(chan *api.Response, 1)
	go func() { hashed <- a.callAndWait(&api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{}}}) }()
	meanwhile := 0
	for {
		select {
		case r := <-hashed:
			if !r.GetHash().GetEqual() || meanwhile == 0 {
				t.Errorf("%d requests were served during the hashing, and Hash got %v, want at least 1 request and equal states",
					meanwhile, r)
			}
			return
		default:
			b.openSession(time.Minute)
			meanwhile++
		}
	}
}
