package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestEmptyNodeWaitsLimitedTimeForSlowPeerBeforeJoining checks that a node that has lost its data does not join under its old ID just
// because a recently added member responds first.
func TestEmptyNodeWaitsLimitedTimeForSlowPeerBeforeJoining(t *testing.T) {
	for delay, joins := range map[time.Duration]bool{firstResponsesTimeout / 2: false, time.Hour: true} {
		bubble.Test(t, func(t *testing.T) {
			var wg sync.WaitGroup
			defer wg.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			f := &bootstrapper{
				spawn: wg.Go, done: make(chan struct{}), changed: make(chan struct{}, 1), probes: map[NodeID]*peerProbe{1: {}, 2: {}},
				state: bootstrapState{
					self:       3,
					configured: []Member{{ID: 1, Name: "old"}, {ID: 2, Name: "new"}, {ID: 3, Name: "emptied"}},
					responses:  map[NodeID]probeResponse{},
				},
			}
			f.sendProbe = func(ctx context.Context, to Member, _ []byte) ([]byte, error) {
				if to.Name == "new" {
					return json.Marshal(probeResponse{Stage: stageMember, Name: to.Name, SenderStatus: senderIsMember})
				}
				select {
				case <-time.After(delay):
					return json.Marshal(probeResponse{Stage: stageMember, Name: to.Name, SenderStatus: senderHasOtherDirectory})
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			if _, _, err := f.run(ctx); errors.Is(err, ErrStopped) == joins {
				t.Errorf("with the older member responding after %v, the bootstrap ended with the error %v, want %s", delay, err,
					map[bool]string{true: "the node to join without ErrStopped", false: "it to wait until ErrStopped"}[joins])
			}
		})
	}
}

// TestSlowBootstrapProbeIsNotCanceledByIncomingProbes lets a peer's own probes arrive more often than a probe of that peer can finish. Only
// the probe that began before the peer was up may be canceled.
func TestSlowBootstrapProbeIsNotCanceledByIncomingProbes(t *testing.T) {
	const probeTime = 600 * time.Millisecond
	bubble.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		peer := Member{ID: 2, Name: "far"}
		f := &bootstrapper{
			done: make(chan struct{}), changed: make(chan struct{}, 1),
			probes: map[NodeID]*peerProbe{2: {probeNow: make(chan struct{}, 1)}},
			state:  bootstrapState{self: 1, configured: []Member{{ID: 1, Name: "near"}, peer}, responses: map[NodeID]probeResponse{}},
		}
		defer close(f.done)
		upAt := time.Now().Add(200 * time.Millisecond)
		f.sendProbe = func(ctx context.Context, _ Member, _ []byte) ([]byte, error) {
			takes := probeTime
			if time.Now().Before(upAt) {
				takes = time.Hour
			}
			select {
			case <-time.After(takes):
				return json.Marshal(probeResponse{Stage: stageEmpty, Name: peer.Name})
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		wg.Go(func() { f.probeLoop(ctx, peer) })
		time.Sleep(time.Until(upAt))
		for range 7 {
			f.handleProbe(peer.ID, probeRequest{Stage: stageEmpty})
			time.Sleep(100 * time.Millisecond)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if got := f.state.responseOf(peer.ID); got.Stage != stageEmpty {
			t.Errorf("700ms after the peer came up, its latest response is %+v, want the stage %q", got, stageEmpty)
		}
	})
}
