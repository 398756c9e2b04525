package coordinator

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestElectedWorkerKeepsLeadingWhenRaftLeaderIsKilled starts three workers, one of which is elected and runs. That worker keeps
// running while the Raft leader is killed. When the worker's own process exits, another worker takes over and is told what its
// predecessor did last.
func TestElectedWorkerKeepsLeadingWhenRaftLeaderIsKilled(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		endpoints, change := fixedPorts(t, "n1", "n2", "n3")
		c := newTestCluster(t, 3, change)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		type reign struct {
			worker int
			l      *sdk.Leadership
		}
		var (
			guard   fence.Guard
			clients [3]*sdk.Client
			begun   = make(chan reign, 10)
			over    [3]chan error
		)
		for i := range clients {
			clients[i] = dialSDK(t, endpoints)
			over[i] = make(chan error, 1)
			go func() {
				over[i] <- clients[i].Lead(ctx, "worker", func(ctx context.Context, token sdk.Token) error {
					l, _ := sdk.LeadershipOf(ctx)
					if err := guard.Check("the resource", token); err != nil {
						t.Errorf("Check of the fencing token of worker %d returned the error %v, want the token to be accepted", i, err)
					}
					if err := l.Proclaim(ctx, []byte{byte('a' + i)}); err != nil {
						t.Errorf("Proclaim of worker %d failed: %v", i, err)
					}
					begun <- reign{i, l}
					<-ctx.Done()
					return context.Cause(ctx)
				})
			}()
		}
		first := <-begun
		eventually(t, "two candidates", func() bool {
			info, err := clients[0].ShowElection(ctx, "worker")
			return err == nil && info.CandidateCount == 2
		})
		killed := c.waitForLeader()
		c.killNode(killed)
		waitReady(t, c.startNode(killed, nil))
		c.waitForLeader()
		if err := first.l.Err(); err != nil {
			t.Fatalf("the leadership ended with %v after the Raft leader was killed, want it to continue", err)
		}
		if err := first.l.Proclaim(ctx, []byte("half done")); err != nil {
			t.Fatal(err)
		}
		// The worker's client closes. Its function returns, so the leadership ends as released.
		if err := clients[first.worker].Close(); err != nil {
			t.Fatal(err)
		}
		second := <-begun
		if second.worker == first.worker {
			t.Errorf("worker %d leads again after its client was closed, want another worker", second.worker)
		}
		if got, want := second.l.Term(), first.l.Term()+1; got != want {
			t.Errorf("the next leader has term %d, want %d", got, want)
		}
		p := second.l.Predecessor()
		if p.Ended != sdk.ReasonReleased {
			t.Errorf("the previous leadership has the end reason %v, want %v", p.Ended, sdk.ReasonReleased)
		}
		if p.Value.String() != "half done" {
			t.Errorf("the previous leader's value is %q, want \"half done\"", p.Value.String())
		}
		if p.Token != first.l.Token() {
			t.Errorf("the previous leader's fencing token is %v, want %v", p.Token, first.l.Token())
		}
		if err := <-over[first.worker]; !errors.Is(err, sdk.ErrClosed) {
			t.Errorf("Lead of the worker whose client was closed = %v, want ErrClosed", err)
		}
		cancel()
		for i := range over {
			if i == first.worker {
				continue
			}
			if err := <-over[i]; !errors.Is(err, context.Canceled) {
				t.Errorf("Lead of worker %d = %v, want context.Canceled", i, err)
			}
		}
	})
}
