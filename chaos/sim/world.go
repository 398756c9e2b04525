package sim

import (
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/conch-lock/conch/chaos/sim/coverage"
)

// world holds all state of one run.
type world struct {
	cfg      Config
	settings runSettings
	now      time.Duration
	queue    eventQueue
	events   uint64
	trace    uint64
	tally    Tally
	failed   *Violation

	net      network
	nodes    []*node // in the order in which they were made
	operator *operator
	clients  []*client
	witness  *witness
	plan     []plannedFault

	healed   time.Duration  // when all faults ended; 0: they go on
	probe    *probe         // nil until the faults heal
	degraded *degradedRun   // nil in most runs
	distance *distanceCheck // nil except in the steady phase of a run with distant nodes
	backup   *backup        // nil until there is one
	jobs     *jobs          // nil in some runs
}

// after calls do later.
func (w *world) after(d time.Duration, do func()) { w.later(d, funcAction(do)) }

func (w *world) later(d time.Duration, do eventAction) {
	w.events++
	w.queue.push(event{at: w.now + max(d, 0), seq: w.events, do: do})
}

// newRNG returns a separate random source for one component, so that its draws do not affect other components.
func (w *world) newRNG(what, which uint64) *rand.Rand {
	return rand.New(rand.NewPCG(w.cfg.Seed, what<<32|which))
}

// The IDs of the random sources.
const (
	rngSettings = iota + 1
	rngPlan
	rngNetwork
	rngNode
	rngClient
	_ // the numbers of the others must not change, or every seed does something else
	rngOperator
	rngRaft
	rngProbe
	rngVersion
	rngBackup
	rngAuth
	rngWatches
	rngTenant
	rngJobs
	rngIncarnations
	rngDistance
)

// seededReader is the source of raft's election jitter during a run.
type seededReader struct{ rng *rand.Rand }

func (s seededReader) Read(p []byte) (int, error) {
	for i := 0; i < len(p); i += 8 {
		var b [8]byte
		binary.LittleEndian.PutUint64(b[:], s.rng.Uint64())
		copy(p[i:], b[:])
	}
	return len(p), nil
}

// Run runs one seed. A panic is a violation, too. Any other error than a *Violation is a mistake in the config, which
// names faults that are not in the seed's plan. Runs of one process must not overlap: raft draws its election timeouts
// from crypto/rand.Reader, which Run replaces.
func Run(cfg Config) (report Report, err error) {
	if err := cfg.checkFaultsPlanned(); err != nil {
		return Report{Config: cfg}, err
	}
	w := &world{cfg: cfg.withDefaults()}
	reader := crand.Reader
	crand.Reader = seededReader{w.newRNG(rngRaft, 0)}
	defer func() {
		crand.Reader = reader
		if p := recover(); p != nil {
			w.fail(Panics, "%v\n%s", p, debug.Stack())
			w.failed.Config = cfg
			report, err = Report{
				Config:  cfg,
				Virtual: w.now,
				Events:  w.events,
				Trace:   w.trace,
				Planned: len(w.plan),
				Tally:   w.tally,
			}, w.failed
		}
	}()

	w.createActors()
	w.runUntil(w.cfg.Length)
	w.degraded.checkLatencies()
	if w.failed == nil {
		w.healFaults()
		for w.now < w.healed+recoveryTimeout && w.failed == nil && w.pendingRecovery() != "" {
			w.runUntil(w.now + 500*time.Millisecond)
		}
		w.checkDistance()
		w.checkFinalState()
	}
	for _, n := range w.nodes {
		n.stop()
	}
	w.witness.close()
	r := Report{
		Config: cfg, Virtual: w.now, Events: w.events, Entries: w.witness.index, Checked: w.witness.checked, Matched: w.witness.matched,
		Trace: w.trace, Planned: len(w.plan), Tally: w.tally,
	}
	if w.failed != nil {
		w.failed.Config = cfg
		return r, w.failed
	}
	return r, nil
}

// createActors makes the nodes, clients and faults.
func (w *world) createActors() {
	w.settings = newRunSettings(w.newRNG(rngSettings, 0), w.cfg)
	w.net = newNetwork(w.newRNG(rngNetwork, 0))
	if w.settings.links == Distant {
		w.net.geography = newGeography(w.newRNG(rngDistance, 0))
	}
	if w.settings.work == Degradation {
		w.cfg.Length, w.cfg.Clients = degradedRunLength, degradedRunClients
		w.degraded = newDegradedRun(w)
	}
	w.witness = newWitness(w)
	w.operator = newOperator(w)
	for range w.cfg.Nodes {
		w.newNode()
	}
	for _, n := range w.nodes {
		n.initialMember = true
		n.start()
	}
	w.witness.durability.quorums = []*quorums{w.nodes[0].quorums}
	for i := range w.cfg.Clients {
		w.clients = append(w.clients, newClient(w, i))
	}
	if w.settings.work&Crowd != 0 || (w.settings.work == Degradation && w.settings.ailment == largeSessionEnds) {
		w.clients = append(w.clients, newClient(w, w.cfg.Clients))
		w.clients[w.cfg.Clients].idle = true
	}
	if w.settings.work&Auth != 0 {
		newAuthAdmin(w)
	}
	if w.settings.work&Watching != 0 {
		for _, c := range w.clients {
			c.watcher = newWatchClient(c)
		}
	}
	w.plan = newPlan(w.newRNG(rngPlan, 0), w.settings, w.cfg.Length)
	w.scheduleFaults()
	backUpLater(w)
	newJobs(w)
}

func (w *world) runUntil(until time.Duration) {
	for w.failed == nil {
		e, n := w.nextEvent(until)
		if e.do == nil && n == nil {
			break
		}
		w.now = e.at
		w.addToTrace(uint64(e.at) ^ e.seq<<40)
		if n != nil {
			n.runTurn()
		} else {
			e.do.execute()
		}
	}
	w.now = max(w.now, until)
}

// addToTrace mixes a number into the run's trace hash.
func (w *world) addToTrace(n uint64) {
	w.trace = (w.trace ^ n) * 0x9e3779b97f4a7c15
	w.trace ^= w.trace >> 29
}

// fail ends the run with a violation. Later ones are ignored.
func (w *world) fail(p Property, format string, args ...any) {
	if w.failed == nil {
		w.failed = &Violation{Property: p, At: w.now, What: fmt.Sprintf(format, args...)}
		w.logf("VIOLATION %s: %s", p, w.failed.What)
	}
}

// check fails the run if there is an error.
func (w *world) check(p Property, err error) {
	if err != nil {
		w.fail(p, "%v", err)
	}
}

// logf writes a line to the log of the run.
func (w *world) logf(format string, args ...any) {
	if w.cfg.Log != nil {
		fmt.Fprintf(w.cfg.Log, "%12.6f  %s\n", w.now.Seconds(), fmt.Sprintf(format, args...))
	}
}

// cover counts an occurrence of a situation.
func (w *world) cover(s coverage.Situation) { w.tally.Situations[s]++ }

// currentLeader returns the leader with the highest term, or nil.
func (w *world) currentLeader() *node {
	var best *node
	var term uint64
	for _, n := range w.nodes {
		if n.up && n.cell.Leading() && (best == nil || n.term > term) {
			best, term = n, n.term
		}
	}
	return best
}

func randomDuration(rng *rand.Rand, from, to time.Duration) time.Duration {
	return from + time.Duration(rng.Int64N(int64(to-from)+1))
}
