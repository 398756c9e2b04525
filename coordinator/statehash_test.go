package coordinator

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/raftnode"
)

// corruptState changes the state of a node outside the log, as a defect would.
func corruptState(t *testing.T, s *Server) {
	t.Helper()
	if !s.defaultCell.loop.Do(t.Context(), func() {
		tx := s.defaultCell.cell.Machine().Store().Begin()
		tx.Set('m', []byte("\x00\x00\x00\x00\x00\x00\x00\x01"), []byte("spoilt"))
		tx.Commit()
	}) {
		t.Fatal("the node has ended")
	}
}

// TestDifferingNodeEnds checks that a node whose state differs from the majority stops with an error, and refuses to
// restart with its data. The other nodes name it in their status.
func TestDifferingNodeEnds(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	wrong := c.waitForLeader()
	node := c.nodes[wrong]
	a := connectClient(t, c.addressOf(c.anyFollower()))
	corruptState(t, node)
	if h := a.mustCall(&api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{}}}).GetHash(); h.GetEqual() {
		t.Errorf("one state differs, and all are called equal: %v", h)
	}
	select {
	case <-node.Done():
	case <-time.After(waitTimeout):
		t.Fatal("the node with another state goes on")
	}
	advice := "conch members replace " + node.Name()
	if err := node.Err(); !errors.Is(err, raftnode.ErrStateDiverged) || !MustNotRun(err) || !strings.Contains(err.Error(), advice) {
		t.Errorf("it ended with: %v", err)
	}
	c.nodes[wrong] = nil
	c.waitForLeader()
	for _, n := range a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().GetNodes() {
		if (n.GetDiffersIndex() != 0) != (n.GetName() == node.Name()) {
			t.Errorf("%s differs, and the status has %v", node.Name(), n)
		}
	}
	cfg := node.cfg
	cfg.ClientListener, cfg.PeerListener = nil, nil
	if _, err := Start(cfg); !errors.Is(err, raftnode.ErrStateDiverged) || !strings.Contains(err.Error(), advice) {
		t.Errorf("started again: %v", err)
	}
}

// TestHashingBesideTheTurns checks that a node continues its other work while its state is being hashed.
func TestHashingBesideTheTurns(t *testing.T) {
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
				t.Errorf("%d requests were served meanwhile; answered %v", meanwhile, r)
			}
			return
		default:
			b.openSession(time.Minute)
			meanwhile++
		}
	}
}
