//go:build unix

package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// announceLeader tells the clients of a relay that another relay leads to the Raft leader.
func (r *streamRelay) announceLeader(leader *streamRelay) {
	hint := &api.LeaderHint{Node: leader.address, Endpoint: leader.address}
	r.locked(func() {
		for _, s := range r.streams {
			s.respond(&api.Response{Result: &api.Response_Leader{Leader: hint}})
		}
	})
}

func countStreams(relays ...*streamRelay) (count int) {
	for _, r := range relays {
		r.locked(func() { count += len(r.streams) })
	}
	return count
}

// TestClientsMoveToLeaderWithTheirLocksAndPlaces lets two relays to one node pass for a follower and the leader.
func TestClientsMoveToLeaderWithTheirLocksAndPlaces(t *testing.T) {
	tier.Require(t, tier.Failover, "a client waits for up to 5 s before it moves")
	testenv.RequireSpareCPU(t, "the clients have the default TTL")
	c, clients := startCluster(t), filepath.Join(repository, "clients")
	operator := dialCluster(t, c)
	runBehindStreamRelays(t, c.Endpoints()[0], drivers, func(t *testing.T, follower *streamRelay, d clientDriver) {
		leader := startStreamRelay(t, c.Endpoints()[0])
		rival := startConnectedDrivers(t, []clientDriver{d}, clients, c.Endpoints(), nil)[0]
		p := startConnectedDrivers(t, []clientDriver{d}, clients, []string{follower.address, leader.address}, nil)[0]
		held, busy := d.client+"/held", d.client+"/busy"
		write := func() { p.mustCall(t, "held", driverCall{"do": "put", "key": held, "value": "v"}, "done") }
		p.mustCall(t, "held", driverCall{"do": "lock", "name": held}, "granted")
		rival.mustCall(t, "busy", driverCall{"do": "lock", "name": busy}, "granted")
		must(t, p.sendRequest("busy", driverCall{"do": "lock", "name": busy}))
		waitFor(t, "the client to queue", func() bool {
			info, err := operator.ShowLock(t.Context(), busy)
			return err == nil && info.WaiterCount == 1
		})

		follower.announceLeader(leader)
		var requests string
		waitFor(t, "a write to reach the leader", func() bool {
			write()
			requests += " " + leader.takeRequests()
			return strings.Contains(requests, "txn")
		})

		const changes, maxConnections = 100, 3 // The client may open a standby, move once more, and replace its standby.
		before := countStreams(follower, leader)
		for i := range changes {
			next := []*streamRelay{follower, leader}[i%2]
			follower.announceLeader(next)
			leader.announceLeader(next)
			write()
		}
		if opened := countStreams(follower, leader) - before; opened > maxConnections {
			t.Errorf("%d changes of the leader caused %d connections, want at most %d", changes, opened, maxConnections)
		}

		rival.mustCall(t, "busy", driverCall{"do": "release"}, "released")
		if response, err := p.readResponse("busy"); response != "granted" {
			t.Errorf("the waiter got the response %q with error %v, want \"granted\"", response, err)
		}
		requests += " " + leader.takeRequests()
		if strings.Contains(requests, "open_session") {
			t.Errorf("the leader got the requests %q, want no new session, which would have a new place in the queue", requests)
		}
	})
}
