//go:build linux

package procs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// nemesis injects and heals faults, up to a configured number at a time. Every second fault is drawn by weight. The other faults come
// from a shuffled queue that has each kind once, and wait until their nodes and clients are free. Without the queue, a run of a few
// minutes would miss rare faults and faults that affect all nodes.
type nemesis struct {
	r      *runner
	faults *faultFactory
	kinds  []faultKind

	mu       sync.Mutex
	queue    []faultKind     // The kinds to inject next. A kind that had no effect is queued again.
	inUse    map[string]bool // The resources that active faults use.
	freed    chan struct{}   // Closed and replaced whenever a fault ends.
	active   int
	counts   map[string]int // Faults that took effect, by kind.
	noEffect map[string]int // Faults that had no effect, by kind.
	err      error          // The first error from injecting or healing a fault.

	wg sync.WaitGroup
}

func newNemesis(r *runner, fs *faultFactory, kinds []faultKind) *nemesis {
	n := &nemesis{
		r:        r,
		faults:   fs,
		kinds:    kinds,
		inUse:    map[string]bool{},
		freed:    make(chan struct{}),
		counts:   map[string]int{},
		noEffect: map[string]int{},
	}
	for _, c := range kinds {
		n.counts[c.kind] = 0
	}
	return n
}

// injectUntilDone injects faults until ctx ends or a violation is found. It returns when all faults have healed.
func (n *nemesis) injectUntilDone(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for draws := 0; ; draws++ {
		wait := time.Duration(n.faults.rng.ExpFloat64() * float64(n.r.cfg.faultInterval))
		select {
		case <-n.r.violationFound:
			cancel()
		case <-ctx.Done():
		case <-time.After(min(wait, 4*n.r.cfg.faultInterval)):
		}
		if ctx.Err() != nil {
			n.wg.Wait()
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.err
		}
		if draws%2 == 0 {
			if c := n.dequeueKind(); !n.injectWhenFree(ctx, c.newFault()) {
				n.requeueKind(c)
			}
		} else {
			n.tryInject(ctx, n.pickWeightedKind().newFault())
		}
	}
}

// newFault creates a fault of this kind.
func (c faultKind) newFault() *fault {
	f := c.create()
	f.faultKind = c
	return f
}

// dequeueKind takes the next kind from the queue. An empty queue is first refilled with all kinds in random order.
func (n *nemesis) dequeueKind() faultKind {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.queue) == 0 {
		n.queue = slices.Clone(n.kinds)
		n.faults.rng.Shuffle(len(n.queue), func(i, j int) { n.queue[i], n.queue[j] = n.queue[j], n.queue[i] })
	}
	c := n.queue[0]
	n.queue = n.queue[1:]
	return c
}

// requeueKind appends a kind to the queue, unless the kind is already queued.
func (n *nemesis) requeueKind(c faultKind) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.ContainsFunc(n.queue, func(d faultKind) bool { return d.kind == c.kind }) {
		n.queue = append(n.queue, c)
	}
}

// injectWhenFree injects a fault as soon as the fault's resources are free. It returns false if ctx ends or a violation is found
// first.
func (n *nemesis) injectWhenFree(ctx context.Context, f *fault) bool {
	for {
		n.mu.Lock()
		freed := n.freed
		n.mu.Unlock()
		if n.tryInject(ctx, f) {
			return true
		}
		select {
		case <-freed:
		case <-n.r.violationFound:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

func (n *nemesis) pickWeightedKind() faultKind {
	sum := 0
	for _, c := range n.kinds {
		sum += c.weight
	}
	at := n.faults.rng.IntN(sum)
	for _, c := range n.kinds {
		at -= c.weight
		if at < 0 {
			return c
		}
	}
	return n.kinds[0]
}

// requiredResources lists the resources that no other fault may use while this fault is active.
func (f *fault) requiredResources() []string {
	var out []string
	for _, i := range f.nodes {
		out = append(out, fmt.Sprintf("%d of node %d", f.target, i))
		if f.mustTolerate || f.exclusive { // No network fault may excuse a failure of the node.
			out = append(out, fmt.Sprintf("%d of node %d", targetNetwork, i))
		}
	}
	if f.client != nil {
		out = append(out, f.client.Name)
	}
	return out
}

// tryInject starts a fault. It returns false if too many faults are active, or if another fault uses a required resource.
func (n *nemesis) tryInject(ctx context.Context, f *fault) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.active >= n.r.cfg.maxActiveFaults || slices.ContainsFunc(f.requiredResources(), func(x string) bool { return n.inUse[x] }) {
		return false
	}
	for _, x := range f.requiredResources() {
		n.inUse[x] = true
	}
	n.active++
	n.wg.Go(func() {
		err := n.runFault(ctx, f)
		n.mu.Lock()
		defer n.mu.Unlock()
		n.active--
		for _, x := range f.requiredResources() {
			delete(n.inUse, x)
		}
		close(n.freed)
		n.freed = make(chan struct{})
		if err != nil && n.err == nil {
			n.err = fmt.Errorf("%s: %w", f.kind, err)
		}
	})
	return true
}

// readyTimeout is how long a node may take to become ready after all faults have healed.
const readyTimeout = 30 * time.Second

// runFault starts a fault, waits for the fault's duration or the end of ctx, and heals the fault.
func (n *nemesis) runFault(ctx context.Context, f *fault) error {
	x := outage{delaysAllClients: f.delaysAllClients, flapping: f.flapping, from: now()}
	if f.client != nil {
		x.client = f.client.Name
	}
	for _, i := range f.nodes {
		x.nodes = append(x.nodes, n.r.node(i).Name)
	}
	if f.cutPeer > 0 {
		x.cutPeer = n.r.node(f.cutPeer - 1).Name
	}
	n.r.logf("%s %v%s for %v", f.kind, x.nodes, x.client, f.length.Round(time.Millisecond))
	if !f.mustTolerate {
		defer n.r.outages.recordOutage(x)()
	}
	err := f.begin()
	if err != nil && err != errNoEffect {
		return err
	}
	n.countFault(f.kind, err == errNoEffect)
	if err == errNoEffect {
		n.requeueKind(f.faultKind)
	}
	if f.end == nil {
		return nil
	}
	select {
	case <-ctx.Done():
	case <-time.After(f.length):
	}
	// Healing may wait for a condition, such as a quorum, that only holds after other faults have healed.
	heal, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(readyTimeout, cancel) })()
	err = f.end(heal)
	if errors.Is(err, context.Canceled) {
		n.r.history.Violation("liveness: %v", err)
		return nil
	}
	n.r.logf("healed: %s %v%s", f.kind, x.nodes, x.client)
	return err
}

func (n *nemesis) countFault(kind string, noEffect bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if noEffect {
		n.noEffect[kind]++
	} else {
		n.counts[kind]++
	}
}

// faultCounts returns, by kind, the number of faults that took effect and the number that had no effect.
func (n *nemesis) faultCounts() (counts, noEffect map[string]int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.counts), maps.Clone(n.noEffect)
}
