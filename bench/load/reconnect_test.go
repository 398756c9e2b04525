package load_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/system"
)

// reconnectingClient makes one connection for each lock, and then returns err.
type reconnectingClient struct {
	slowClient
	connections *atomic.Int64
	lost        bool
	err         error
}

func (c reconnectingClient) Lock(ctx context.Context, name string) (func(context.Context) error, error) {
	c.connections.Add(1)
	unlock, _ := c.slowClient.Lock(ctx, name)
	return unlock, c.err
}

func (c reconnectingClient) SessionLost() bool { return c.lost }

func reconnectingFleet(clients ...reconnectingClient) *system.Fleet {
	var connections atomic.Int64
	connections.Store(int64(len(clients)))
	fleet := &system.Fleet{Connections: func() int { return int(connections.Load()) }}
	for _, c := range clients {
		c.connections = &connections
		fleet.Clients = append(fleet.Clients, c)
	}
	return fleet
}

func TestReconnectWorkloadKillsLeaderAndCountsLostSessions(t *testing.T) {
	ctx, _, cluster, _ := startMemorySystem(t, 0, 1)
	fleet := reconnectingFleet(
		reconnectingClient{slowClient: slowClient{20 * time.Millisecond}},
		reconnectingClient{lost: true, err: errBroken},
		reconnectingClient{lost: true}, // This client loses its session after it has acquired its lock.
	)
	samples, err := load.Reconnect(ctx, cluster, fleet, time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	if cluster.Servers()[0].Running() {
		t.Error("the leader is still running after Reconnect, want it killed")
	}
	if v := sampleValue(t, samples, "until the last client has its lock"); v < 20 || v > maxPlausibleMillis {
		t.Errorf("the last client got its lock after %v ms, want between 20 and %v ms", v, maxPlausibleMillis)
	}
	for measure, want := range map[string]float64{"sessions lost": 2, "connections made until the last lock": 3} {
		if got := sampleValue(t, samples, measure); got != want {
			t.Errorf("Reconnect reports %v for the measure %q, want %v", got, measure, want)
		}
	}
}

func TestReconnectWorkloadFailsOnLockErrorWithoutSessionLoss(t *testing.T) {
	ctx, _, cluster, _ := startMemorySystem(t, 0, 1)
	_, err := load.Reconnect(ctx, cluster, reconnectingFleet(reconnectingClient{err: errBroken}), time.Millisecond)
	if !errors.Is(err, errBroken) {
		t.Errorf("Reconnect with a client whose Lock fails returned the error %v, want %q", err, errBroken)
	}
}
