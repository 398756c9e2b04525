package load

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/relay"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const (
	// linkDelay is the one-way latency of every link.
	linkDelay = 10 * time.Millisecond
	// extraDelay is added to one kind of link at a time, to count the round trips on that kind.
	extraDelay = 20 * time.Millisecond
	// enqueueRoundTrips is more than any system needs to join a lock's queue and to watch its predecessor.
	enqueueRoundTrips = 4
)

// The settings of the delays.
var (
	evenDelays  = relay.Delays{Client: linkDelay, Peer: linkDelay}
	slowClients = relay.Delays{Client: linkDelay + extraDelay, Peer: linkDelay}
	slowPeers   = relay.Delays{Client: linkDelay, Peer: linkDelay + extraDelay}
)

// Network measures single operations on a network with latency.
type Network struct {
	System  system.Networked
	Cluster system.Cluster
	// SetDelays changes the latency of the cluster's links.
	SetDelays func(relay.Delays)
	// Runs is how often each operation is timed with each setting of the delays.
	Runs int

	delays relay.Delays // the current setting
}

// Run times every operation at the Raft leader, and counts its round trips. Operations that open a connection are also timed at
// a follower. Run returns the samples that were measured before an error.
func (n *Network) Run(ctx context.Context) ([]table.Sample, error) {
	endpoints, err := system.LeaderFirst(ctx, n.Cluster)
	if err != nil {
		return nil, err
	}
	fleet, err := n.System.Dial(ctx, endpoints[:1], 0, 2, 0)
	if err != nil {
		return nil, err
	}
	defer fleet.Close()
	defer n.setDelays(relay.Delays{})
	connecting := append([]system.Program{n.firstLockProgram()}, n.System.Programs()...)
	var samples []table.Sample
	for _, p := range slices.Insert(slices.Clone(connecting), 1, n.handoverProgram(fleet.Clients[0], fleet.Clients[1])) {
		measured, err := n.measureAtLeader(ctx, p, endpoints[0])
		if err != nil {
			return samples, err
		}
		samples = append(samples, measured...)
	}
	if len(endpoints) > 1 {
		for _, p := range connecting {
			times, err := n.timeProgram(ctx, p, endpoints[1], evenDelays)
			if err != nil {
				return samples, err
			}
			for i, step := range p.Steps {
				samples = append(samples, table.Sample{
					Row:   networkRow(p.Name+" at a follower", step, "ms"),
					Value: table.Quantile(times[evenDelays][i], 0.5),
				})
			}
		}
	}
	if now, err := system.LeaderFirst(ctx, n.Cluster); err != nil || now[0] != endpoints[0] {
		return nil, errors.Join(errors.New("the Raft leader changed during the measurement"), err)
	}
	return samples, nil
}

// measureAtLeader returns the median time and the round trips of each step of a program.
func (n *Network) measureAtLeader(ctx context.Context, p system.Program, endpoint string) ([]table.Sample, error) {
	n.setDelays(relay.Delays{})
	if _, err := p.Run(ctx, endpoint, "network"); err != nil { // The warm-up also creates the lock's parent node in ZooKeeper.
		return nil, fmt.Errorf("%s: %w", p.Name, err)
	}
	times, err := n.timeProgram(ctx, p, endpoint, evenDelays, slowClients, slowPeers)
	if err != nil {
		return nil, err
	}
	var samples []table.Sample
	for i, step := range p.Steps {
		base := times[evenDelays][i]
		count, text := countRoundTrips(base, times[slowClients][i], times[slowPeers][i])
		samples = append(samples,
			table.Sample{Row: networkRow(p.Name, step, "ms"), Value: table.Quantile(base, 0.5)},
			table.Sample{Row: networkRow(p.Name, step, "round trips (client+peer)"), Value: count, Text: text})
	}
	return samples, nil
}

// timeProgram runs a program repeatedly, and returns the sorted times of each step for each setting of the delays. The
// settings take turns, so that a change in the machine's speed affects all settings.
func (n *Network) timeProgram(
	ctx context.Context, p system.Program, endpoint string, settings ...relay.Delays,
) (map[relay.Delays][][]time.Duration, error) {
	times := make(map[relay.Delays][][]time.Duration)
	for _, delays := range settings {
		times[delays] = make([][]time.Duration, len(p.Steps))
	}
	for _, delays := range slices.Repeat(settings, n.Runs) {
		if err := n.waitRoundTrips(ctx, 1); err != nil { // The background requests of the previous run finish.
			return nil, err
		}
		n.setDelays(delays)
		steps, err := p.Run(ctx, endpoint, "network")
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.Name, err)
		}
		for i, took := range steps {
			times[delays][i] = append(times[delays][i], took)
			slices.Sort(times[delays][i])
		}
	}
	return times, nil
}

func (n *Network) setDelays(d relay.Delays) {
	n.delays = d
	n.SetDelays(d)
}

// waitRoundTrips waits as long as the given number of commits take on the network.
func (n *Network) waitRoundTrips(ctx context.Context, count int) error {
	return sleepOrFail(ctx, time.Duration(count)*2*(n.delays.Client+n.delays.Peer), nil)
}

// firstLockProgram returns a program that times a new Go client until the client has its first lock.
func (n *Network) firstLockProgram() system.Program {
	run := func(ctx context.Context, endpoint, lock string) ([]time.Duration, error) {
		begin := time.Now()
		disconnect, err := n.System.ConnectAndLock(ctx, endpoint, lock)
		if err != nil {
			return nil, err
		}
		defer disconnect()
		return []time.Duration{time.Since(begin)}, nil
	}
	return system.Program{Name: "Go client", Steps: []string{"connect and first lock"}, Run: run}
}

// handoverProgram returns a program that times two connected Go clients. holder acquires a lock and hands the lock over to
// waiter, which releases the lock.
func (n *Network) handoverProgram(holder, waiter system.Client) system.Program {
	run := func(ctx context.Context, _, lock string) ([]time.Duration, error) {
		begin := time.Now()
		unlock, err := holder.Lock(ctx, lock)
		if err != nil {
			return nil, err
		}
		acquire := time.Since(begin)
		var released, granted time.Time
		var unlockWaiter func(context.Context) error
		err = system.Parallel(ctx, 2, 2, func(ctx context.Context, i int) (err error) {
			if i == 0 {
				unlockWaiter, err = waiter.Lock(ctx, lock)
				granted = time.Now()
				return err
			}
			if err := n.waitRoundTrips(ctx, enqueueRoundTrips); err != nil {
				return err
			}
			released = time.Now()
			return unlock(ctx)
		})
		if err != nil {
			return nil, err
		}
		if granted.Before(released) {
			return nil, ErrHolders
		}
		begin = time.Now()
		err = unlockWaiter(ctx)
		return []time.Duration{acquire, time.Since(begin), granted.Sub(released)}, err
	}
	return system.Program{Name: "Go client", Steps: []string{"acquire", "release", "handover"}, Run: run}
}

func networkRow(client, step, unit string) table.Row {
	return table.Row{
		Kind:    "network",
		Work:    fmt.Sprintf("%v on every link, %s", linkDelay, client),
		Measure: step,
		Unit:    unit,
		Better:  table.Less,
	}
}

// countRoundTrips takes a step's sorted times with each setting of the delays. It returns the total round trips, and their text as
// "client+peer". Each round trip on a slower link adds twice the extra delay. The fastest runs are compared, because noise only adds
// time. A count is marked with "?" if it is not close to a whole number, or if no second run confirms a fastest run.
func countRoundTrips(base, withSlowClients, withSlowPeers []time.Duration) (total float64, text string) {
	const tolerance = 0.25 // in round trips
	between := func(faster, slower time.Duration) float64 { return float64(slower-faster) / float64(2*extraDelay) }
	client, peer := between(base[0], withSlowClients[0]), between(base[0], withSlowPeers[0])
	noise := max(math.Abs(client-math.Round(client)), math.Abs(peer-math.Round(peer)))
	for _, times := range [][]time.Duration{base, withSlowClients, withSlowPeers} {
		if len(times) > 1 {
			noise = max(noise, between(times[0], times[1]))
		}
	}
	if noise > tolerance {
		return client + peer, fmt.Sprintf("%.1f+%.1f?", client, peer)
	}
	return client + peer, fmt.Sprintf("%d+%d", int(math.Round(client)), int(math.Round(peer)))
}
