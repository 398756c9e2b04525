//go:build linux

package procs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/testenv"
)

// config holds the settings of a run. registerFlags describes the fields.
type config struct {
	length          time.Duration
	seed            uint64
	nodes           int
	diskFaults      bool
	loopback        bool
	faultInterval   time.Duration
	maxActiveFaults int
	healInterval    time.Duration
	binary          string
	dir             string
	powerCuts       int    // If positive, the run injects this many power cuts and no other faults.
	reportFile      string // The file for the JSON report. May be empty.
	sites           siteConfig
	out             io.Writer
	minimum         workload // The run continues beyond length until it has done this much work.

	withoutJava bool // Starting the JVMs would take much of a short test.
}

// hasAllWorkloads reports whether the run has the faults and workloads that exercise every checker.
func (cfg config) hasAllWorkloads() bool { return cfg.powerCuts == 0 && !cfg.sites.enabled }

// workload is an amount of work that a run has done.
type workload struct {
	operations int
	revisions  uint64
	writes     int    // Writes to resources that a lock protects.
	faultKinds int    // Kinds of faults that took effect.
	fault      string // A kind of fault that must have taken effect. May be empty.
}

// maxExtension limits how long a run continues beyond its length to reach the minimum workload.
const maxExtension = testenv.Timeout

// protectedWrites is the name under which the journal counts writes to resources that a lock protects.
const protectedWrites = "writes to what a lock protects"

// reachedMinimum reports whether the run has done the minimum workload.
func (r *runner) reachedMinimum(report *report) bool {
	want := r.cfg.minimum
	if want == (workload{}) {
		return true
	}
	return len(r.history.Operations()) >= want.operations && r.consumers.AuditedRevision() >= want.revisions &&
		r.history.Counts()[protectedWrites] >= want.writes && report.faultKinds() >= want.faultKinds &&
		(want.fault == "" || report.faults[want.fault] > 0)
}

// runner holds the state of one run.
type runner struct {
	*nodeSet
	cfg            config
	ctx            context.Context
	began          instant
	admin          *sdk.Client
	violationFound chan struct{} // Closed at the first violation.
	outages        *outageLog
	workers        []*worker
	clientCount    uint64 // The number of clients that newClient has created.
	processes      []*clientProcess
	consumers      *recorder.ConsumerGroup
	watchClients   []*sdk.Client   // The clients that the watch consumers use.
	failedCommands []failedCommand // Valid after stopClients.
	shards         shardFleet
	deaths         deathFleet
	started        bool // The run has tried to start the nodes.

	mu sync.Mutex // Guards cfg.out.
}

// logf prints a progress line with the time since the start of the run.
func (r *runner) logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.cfg.out, "%8.3f  %s\n", (now() - r.began).Seconds(), fmt.Sprintf(format, args...))
}

func newRunner(ctx context.Context, cfg config) *runner {
	r := &runner{
		nodeSet: &nodeSet{down: make([]atomic.Bool, cfg.nodes), history: recorder.NewJournal()},
		cfg:     cfg, ctx: ctx, began: now(), violationFound: make(chan struct{}), outages: &outageLog{},
	}
	r.history.OnViolation = sync.OnceFunc(func() {
		preserveDir(r.cfg.dir)
		close(r.violationFound)
	})
	return r
}

// runChaos injects faults into a new cluster and reports the findings. An error means that the run was not possible.
func runChaos(ctx context.Context, cfg config) (_ *report, err error) {
	if cfg.diskFaults && os.Geteuid() != 0 {
		return nil, errors.New("power cuts need root, to mount file systems")
	}
	r := newRunner(ctx, cfg)
	report := &report{cfg: cfg}
	if cfg.dir == "" {
		r.cfg.dir, err = os.MkdirTemp("", runDirPattern)
		if err != nil {
			return nil, err
		}
		defer func() {
			if r.canDiscardDir(report, err) {
				err = errors.Join(err, os.RemoveAll(r.cfg.dir))
			} else {
				preserveDir(r.cfg.dir)
			}
		}()
	}
	defer r.tearDown()
	if err := r.setUp(); err != nil {
		return nil, err
	}
	r.logf("seed %d, %d nodes, %v, in %s, network %v, power %v", cfg.seed, cfg.nodes, cfg.length, r.cfg.dir, r.net != nil, len(r.disks) > 0)
	if s := cfg.sites; s.enabled {
		r.logf("three sites: round trip %v, %v Mbit/s, %v %% loss, TCP with %s, TTL %v",
			s.roundTrip, s.megabits, s.lossPercent, s.congestionControl, s.ttl)
	}
	defer r.watchHostStalls()()
	if err := r.injectFaults(ctx, report); err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		report.abortErr = err // The history up to the error is still checked.
	}
	r.verifyRun(ctx, report)
	if err := r.shutDownNodes(report); err != nil && report.abortErr == nil {
		report.abortErr = err
	}
	report.violations = append(report.violations, r.history.Violations()...)
	report.took, report.dir = now()-r.began, r.cfg.dir
	return report, nil
}

// watchHostStalls records stalls of the host until stop is called.
func (r *runner) watchHostStalls() (stop func()) {
	over := make(chan struct{})
	var watches sync.WaitGroup
	watches.Go(func() { r.outages.watchSelf(over) })
	disks := []string{r.cfg.dir}
	if r.probeDisk != nil {
		disks = append(disks, r.probeDisk.mount)
	}
	for _, dir := range disks {
		watches.Go(func() {
			if err := r.outages.watchDisk(dir, over); err != nil {
				r.history.Violation("the disk cannot be watched: %v", err)
			}
		})
	}
	for i, n := range r.cluster.Nodes() {
		watches.Go(func() { r.outages.watchNode(n.Name, r.node(i).Pid, over) })
	}
	return func() {
		close(over)
		watches.Wait()
	}
}

// canDiscardDir reports whether the directory of a run that ends with err is useless for debugging. That is the case if the run
// succeeded, was interrupted before any violation, or never started a node.
func (r *runner) canDiscardDir(report *report, err error) bool {
	switch {
	case report.abortErr != nil || len(report.violations) > 0 || len(r.history.Violations()) > 0:
		return false
	case err != nil:
		return r.ctx.Err() != nil || !r.started
	}
	return true
}

// setUp starts the cluster and prepares the clients.
func (r *runner) setUp() error {
	for _, what := range removeLeftovers(os.Geteuid() == 0) {
		r.logf("removed a leftover of a killed run: %s", what)
	}
	if err := os.MkdirAll(r.cfg.dir, 0o755); err != nil {
		return err
	}
	if there, err := os.ReadDir(r.cfg.dir); err != nil || len(there) > 0 {
		return errors.Join(fmt.Errorf("%s has %d files, perhaps of another run: remove it, or name another directory with -dir",
			r.cfg.dir, len(there)), err)
	}
	if err := writeOwnerFile(r.cfg.dir); err != nil {
		return err
	}
	binary, err := r.buildBinary()
	if err != nil {
		return err
	}
	if err := r.createCluster(r.cfg, binary); err != nil {
		return err
	}
	return r.startCluster()
}

// startCluster starts the nodes and connects to the cluster.
func (r *runner) startCluster() (err error) {
	ctx, cancel := context.WithTimeout(r.ctx, testenv.Timeout)
	defer cancel()
	r.started = true
	if err := r.cluster.Start(ctx); err != nil {
		return err
	}
	if err := r.cluster.Healthy(ctx); err != nil {
		return err
	}
	r.admin, err = sdk.Dial(ctx, sdk.Config{Endpoints: r.cluster.Endpoints(), Name: "procs"})
	if err != nil {
		return err
	}
	if err := r.createClients(); err != nil {
		return err
	}
	return r.startWatchers(ctx)
}

// buildBinary returns the path of the conch binary that the nodes run. Unless the user names a binary, buildBinary builds a binary
// with a hook that can make a sync fail.
func (r *runner) buildBinary() (string, error) {
	if r.cfg.binary == "" {
		r.cfg.binary = os.Getenv(cluster.BinaryVariable)
	}
	if r.cfg.binary != "" {
		return r.cfg.binary, nil
	}
	root, err := overlay.Root(r.ctx)
	if err != nil {
		return "", err
	}
	for i := range r.cfg.nodes {
		r.syncTriggers = append(r.syncTriggers, filepath.Join(r.cfg.dir, fmt.Sprintf("sync-%d", i+1)))
	}
	binary := filepath.Join(r.cfg.dir, "conch")
	return binary, overlay.Build(r.ctx, root, "./cmd/conch", binary, overlay.FailingSync())
}

// newClient returns a client that is pinned to a node, or follows the leader if pinned is negative.
func (r *runner) newClient(job recorder.Job, ttl time.Duration, pinned int) *worker {
	r.clientCount++
	s := clientSpec{
		Name:      fmt.Sprintf("%s-%d", job, r.clientCount),
		Job:       job,
		TTL:       ttl,
		Endpoints: r.cluster.Endpoints(),
		Seed:      r.cfg.seed*1000 + r.clientCount,
		YieldFile: r.yieldFile(),
		Suspended: now() - readClock(unix.CLOCK_MONOTONIC),
	}
	if pinned >= 0 {
		n := r.node(pinned % r.cfg.nodes)
		s.Endpoints, s.Pinned = []string{n.Endpoint}, n.Name
	}
	return newWorker(s, r.history)
}

// createClients creates the in-process clients and prepares the client processes.
func (r *runner) createClients() error {
	if r.sites != nil {
		return r.createSiteClients()
	}
	for i := range 3 {
		for _, job := range []recorder.Job{
			recorder.JobContend, recorder.JobShare, recorder.JobCampaign, recorder.JobKeys, recorder.JobChurn,
		} {
			r.workers = append(r.workers, r.newClient(job, 5*time.Second, -1), r.newClient(job, 4*time.Second, i))
		}
		r.workers = append(r.workers, r.newClient(recorder.JobShortSessions, 0, -1),
			r.newClient(recorder.JobRevocable, time.Duration(2+i)*time.Second, -1))
	}
	for _, job := range []recorder.Job{
		recorder.JobContend, recorder.JobChurn, recorder.JobKeys, recorder.JobCampaign, recorder.JobRevocable,
	} {
		r.processes = append(r.processes, &clientProcess{worker: r.newClient(job, 2*time.Second, -1)})
	}
	r.workers = append(r.workers, r.newClient(recorder.JobCachedLocks, 5*time.Second, -1),
		r.newClient(recorder.JobCachedLocks, 4*time.Second, 0))
	r.processes = append(r.processes, &clientProcess{worker: r.newClient(recorder.JobCachedLocks, 2*time.Second, -1)})
	clients, root, err := r.installedForeignClients()
	for _, c := range clients {
		for _, ttl := range []time.Duration{5 * time.Second, 2 * time.Second} {
			r.addForeignProcess(c, r.newClient(c.language, ttl, -1), root)
		}
	}
	return err
}

// installedForeignClients returns the clients in other languages that can run on this machine, and the directory in which they run.
func (r *runner) installedForeignClients() (installed []foreignClient, root string, err error) {
	root, err = overlay.Root(r.ctx)
	if err != nil {
		return nil, "", err
	}
	clients := foreignClients
	if err := javaclient.Check(filepath.Join(root, "clients")); err != nil {
		r.logf("the client for java is left out: %v", err)
	} else if !r.cfg.withoutJava {
		clients = append(slices.Clone(clients), foreignClient{"java", javaclient.Command("clients", "ChaosClient")})
	}
	for _, c := range clients {
		if _, err := exec.LookPath(c.program[0]); err != nil {
			r.logf("the client for %s is left out: %v", c.language, err)
			continue
		}
		installed = append(installed, c)
	}
	return installed, root, nil
}

// addForeignProcess prepares a process that runs a client in another language.
func (r *runner) addForeignProcess(c foreignClient, w *worker, root string) {
	r.processes = append(r.processes,
		&clientProcess{worker: w, program: c.program, dir: root, stderrFile: filepath.Join(r.cfg.dir, w.Name+".log")})
}

// injectFaults runs the clients and injects faults. Periodically, all faults heal and every client must make progress.
func (r *runner) injectFaults(ctx context.Context, report *report) error {
	if err := r.createCommandCell(ctx); err != nil {
		return err
	}
	work, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer r.stopClients(stop, &wg)
	for _, w := range r.workers {
		wg.Go(func() { w.runWorkload(work) })
	}
	for _, p := range r.processes {
		if err := p.start(); err != nil {
			return err
		}
	}
	wg.Go(func() { r.monitorNodes(work) })
	wg.Go(func() { r.compactPeriodically(work) })
	wg.Go(func() { r.failedCommands = r.runCommands(work) })
	if r.sites != nil {
		return r.exerciseSites(ctx, report)
	}
	wg.Go(func() {
		by := &recorder.Operator{
			SDK:           r.admin,
			Journal:       r.history,
			Now:           now,
			Rand:          rand.New(rand.NewPCG(r.cfg.seed, 2)),
			IsolateClient: r.isolateClient,
		}
		by.Run(work)
	})
	fs := &faultFactory{
		nodeSet:   r.nodeSet,
		ctx:       r.ctx,
		rng:       rand.New(rand.NewPCG(r.cfg.seed, 1)),
		admin:     r.admin,
		outages:   r.outages,
		workers:   r.workers,
		processes: r.processes,
	}
	if r.cfg.powerCuts > 0 {
		return r.cutPowerRepeatedly(ctx, fs, report)
	}
	if err := r.startShardWorkers(work, &wg); err != nil {
		return err
	}
	if err := r.startContenders(work, &wg); err != nil {
		return err
	}
	faultsBegan, n := now(), newNemesis(r, fs, fs.availableKinds())
	end := time.Now().Add(r.cfg.length)
	for last := false; !last && ctx.Err() == nil && len(r.history.Violations()) == 0; {
		healAt := time.Now().Add(fs.randomDuration(r.cfg.healInterval/2, r.cfg.healInterval*3/2))
		last = !healAt.Before(end)
		if last {
			healAt = end
		}
		faultCtx, cancel := context.WithDeadline(ctx, healAt)
		var disturbing sync.WaitGroup
		disturbing.Go(func() { r.shards.disturb(faultCtx) })
		disturbing.Go(func() { r.deaths.disturb(faultCtx) })
		err := n.injectUntilDone(faultCtx)
		cancel()
		disturbing.Wait()
		report.faults, report.noEffect = n.faultCounts()
		if err != nil {
			return err
		}
		r.logf("all faults healed")
		report.faultTime = now() - faultsBegan
		healed := now()
		r.awaitProgress(ctx, report, healed)
		if report.stuck {
			return nil
		}
		r.awaitEvenShares(ctx, healed)
		r.awaitHolder(ctx, healed)
		if last && report.faultTime < r.cfg.length+maxExtension && !r.reachedMinimum(report) {
			last, end = false, time.Now().Add(r.cfg.healInterval)
		}
	}
	r.requireQuickHandovers(ctx)
	return ctx.Err()
}

// isolateClient blocks the traffic of the named client until heal is called. It returns nil if no in-process client has the name.
func (r *runner) isolateClient(name string) (heal func()) {
	for _, w := range r.workers {
		if w.Name == name {
			over := r.outages.recordOutage(outage{client: name, from: now()})
			w.gate.blockTraffic()
			return func() {
				w.gate.heal()
				over()
			}
		}
	}
	return nil
}

// stopClients stops all clients and waits for them to exit.
func (r *runner) stopClients(stop func(), wg *sync.WaitGroup) {
	stop()
	for _, p := range r.processes {
		_ = p.signal(syscall.SIGTERM)
	}
	wg.Wait()
	for _, p := range r.processes {
		select {
		case <-p.done:
		case <-time.After(10 * time.Second):
			p.kill()
		}
	}
}

// tearDown stops everything that the run has started.
func (r *runner) tearDown() {
	for _, p := range r.processes {
		p.kill()
	}
	if r.consumers != nil {
		r.consumers.Stop()
	}
	for _, c := range append(r.watchClients, r.admin) {
		if c != nil {
			_ = c.Close()
		}
	}
	r.deaths.close()
	r.destroyCluster()
}
