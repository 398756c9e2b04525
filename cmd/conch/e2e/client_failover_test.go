//go:build unix

package e2e

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClientsKeepLocksWhenLeaderIsKilled kills the Raft leader under all four clients, with TLS, authentication and default settings.
// Holders keep their locks, waiters are served, and the next grant comes as soon as the README says.
func TestClientsKeepLocksWhenLeaderIsKilled(t *testing.T) {
	tier.Require(t, tier.Failover, "runs the clients in other languages")
	testenv.RequireIdle(t, "it measures failovers, and the sessions have the default TTL")
	// A split vote or a client's random backoff can delay a single failover, so each must only meet the default timeout.
	const kills, maxMedian = 5, time.Second
	c, clients := prepareCluster(t), filepath.Join(repository, "clients")
	env := startSecureCluster(t, c)
	operator, available := dialCluster(t, c), availableDrivers(t, drivers, clients)
	failovers := map[string][]time.Duration{}
	var holders []*failoverClient
	var firstKill time.Time
	for round := range kills {
		// Python and Node avoid a node that has failed, so only new processes are sure to use the node that is killed next.
		leadFromFirstNode(t, c, operator)
		var attached []*failoverClient
		for _, p := range startConnectedDrivers(t, available, clients, c.Endpoints(), env) {
			client := &failoverClient{driverProcess: p, prefix: fmt.Sprintf("%s/%d/", p.client, round)}
			client.holdAndQueue(t, operator)
			attached = append(attached, client)
		}
		killed := time.Now()
		if round == 0 {
			firstKill = killed
		}
		must(t, c.Nodes()[0].Kill())
		var running sync.WaitGroup
		for _, client := range attached {
			running.Go(func() {
				if err := client.continueAfter(killed); err != nil {
					t.Errorf("after kill %d: %v", round+1, err)
				}
			})
		}
		running.Wait()
		if t.Failed() {
			return
		}
		for _, client := range attached {
			failovers[client.client] = append(failovers[client.client], client.failover)
		}
		holders = append(holders, attached...)
		startAll(t, c)
	}

	<-time.After(time.Until(firstKill.Add(sdk.DefaultTTL))) // A first holder that has not renewed its session has lost it by now.
	for _, holder := range holders {
		write := map[string]any{"do": "put", "key": holder.prefix + "held", "value": "v"} // The cluster checks the token.
		must(t, holder.callWithinTimeout("held", write, "done"))
		must(t, holder.callWithinTimeout("held", map[string]any{"do": "release"}, "released"))
	}
	for client, took := range failovers {
		t.Logf("%s: from the kill to the next grant: %v", client, roundDurations(took))
		if median := medianDuration(took); median > maxMedian {
			t.Errorf("the median failover time of the %s client is %v, want at most %v", client, median, maxMedian)
		}
	}
}

// failoverClient is a driver that is connected to the leader when the leader is killed.
type failoverClient struct {
	*driverProcess
	prefix   string        // of the names of its locks
	failover time.Duration // from the kill to the grant of a new lock
}

func (f *failoverClient) lockRequest(name string) map[string]any {
	return map[string]any{"do": "lock", "name": f.prefix + name}
}

// holdAndQueue acquires two locks, and queues a waiter for the second lock.
func (f *failoverClient) holdAndQueue(t *testing.T, operator *sdk.Client) {
	must(t, f.callWithinTimeout("held", f.lockRequest("held"), "granted"))
	must(t, f.callWithinTimeout("ahead", f.lockRequest("queue"), "granted"))
	must(t, f.sendRequest("waiter", f.lockRequest("queue")))
	waitFor(t, "the waiter of the "+f.client+" client", func() bool {
		l, err := operator.ShowLock(t.Context(), f.prefix+"queue")
		return err == nil && l.WaiterCount == 1
	})
}

// continueAfter acquires a new lock, and then hands the second lock over to its waiter.
func (f *failoverClient) continueAfter(killed time.Time) error {
	if err := f.callWithinTimeout("next", f.lockRequest("next"), "granted"); err != nil {
		return err
	}
	f.failover = time.Since(killed)
	released := time.Now()
	if err := f.callWithinTimeout("ahead", map[string]any{"do": "release"}, "released"); err != nil {
		return err
	}
	if got, err := f.readResponse("waiter"); got != "granted" {
		return fmt.Errorf("the waiter of the %s client got %q with error %v, want \"granted\"", f.client, got, err)
	}
	if took := time.Since(released); took > defaultCallTimeout {
		return fmt.Errorf("the waiter of the %s client was served after %v, want at most %v", f.client, took, defaultCallTimeout)
	}
	return nil
}
