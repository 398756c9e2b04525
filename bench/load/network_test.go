package load_test

import (
	"context"
	"testing"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/relay"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/testkit/bubble"
)

// distantSystem has one lock. Its operations take a known number of round trips, plus one millisecond.
type distantSystem struct {
	system.Networked
	system.Cluster
	delays relay.Delays
	held   chan struct{}
	stall  time.Duration // added to the next ConnectAndLock on slow peer links
}

func (s *distantSystem) roundTrips(client, peer time.Duration) {
	time.Sleep(2*(client*s.delays.Client+peer*s.delays.Peer) + time.Millisecond)
}

func (s *distantSystem) Endpoints() []string                 { return []string{"follower", "leader"} }
func (s *distantSystem) Leader(context.Context) (int, error) { return 1, nil }
func (s *distantSystem) Programs() []system.Program          { return nil }

func (s *distantSystem) Dial(context.Context, []string, int, int, time.Duration) (*system.Fleet, error) {
	return &system.Fleet{Clients: []system.Client{s, s}, Close: func() {}}, nil
}

func (s *distantSystem) ConnectAndLock(_ context.Context, endpoint, _ string) (func(), error) {
	s.roundTrips(4, 2)
	if s.delays.Peer > s.delays.Client {
		time.Sleep(s.stall)
		s.stall = 0
	}
	if endpoint == "follower" {
		s.roundTrips(0, 2)
	}
	return func() { s.roundTrips(1, 1) }, nil
}

func (s *distantSystem) Lock(context.Context, string) (func(context.Context) error, error) {
	s.roundTrips(2, 1)
	s.held <- struct{}{}
	return func(context.Context) error {
		s.roundTrips(1, 1)
		<-s.held
		s.roundTrips(1, 0)
		return nil
	}, nil
}

func TestNetworkWorkloadMarksRoundTripCountAsUncertainAfterStall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &distantSystem{held: make(chan struct{}, 1), stall: time.Second}
		network := load.Network{System: s, Cluster: s, SetDelays: func(d relay.Delays) { s.delays = d }, Runs: 2}
		if samples, err := network.Run(t.Context()); err != nil || samples[1].Text != "4.0+2.0?" {
			t.Errorf("Run returned the samples %+v and the error %v, want the text 4.0+2.0? in the second sample and no error",
				samples, err)
		}
	})
}

func TestNetworkWorkloadCountsRoundTrips(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &distantSystem{held: make(chan struct{}, 1)}
		network := load.Network{System: s, Cluster: s, SetDelays: func(d relay.Delays) { s.delays = d }, Runs: 2}
		samples, err := network.Run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		want := []struct {
			step       string
			millis     float64
			roundTrips string
		}{{"connect and first lock", 121, "4+2"}, {"acquire", 61, "2+1"}, {"release", 62, "2+1"}, {"handover", 41, "1+1"}}
		if len(samples) != 2*len(want)+1 {
			t.Fatalf("the network workload returned %d samples, want %d: %+v", len(samples), 2*len(want)+1, samples)
		}
		for i, w := range want {
			took, count := samples[2*i], samples[2*i+1]
			if took.Row.Measure != w.step {
				t.Errorf("step %d of the network workload is %q, want %q", i, took.Row.Measure, w.step)
			}
			if took.Value != w.millis {
				t.Errorf("the step %q took %v ms, want %v ms", w.step, took.Value, w.millis)
			}
			if count.Text != w.roundTrips {
				t.Errorf("the step %q took %s round trips (client+peer), want %s", w.step, count.Text, w.roundTrips)
			}
		}
		if follower := samples[len(samples)-1]; follower.Value != 162 {
			t.Errorf("connecting to a follower and acquiring the first lock took %v ms, want 162 ms", follower.Value)
		}
	})
}
