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
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/javaclient"
	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/sdk"
)

// config says what to run. See command.go for the fields.
type config struct {
	length   time.Duration
	seed     uint64
	nodes    int
	power    bool
	loopback bool
	arrival  time.Duration
	most     int
	calm     time.Duration
	binary   string
	dir      string
	cuts     int    // power cuts, instead of all faults
	report   string // a file for what was done and found; empty: none
	out      io.Writer
	minimum  workload // extends the run beyond length until this much has happened

	withoutJava bool // the start of the JVMs would take up much of a short test
}

// workload is an amount of work that a run has done.
type workload struct {
	operations int
	revisions  uint64
	writes     int    // to resources that a lock protects
	faultKinds int    // that took effect
	fault      string // a kind that must have taken effect; empty: none in particular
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
	return len(r.history.Sofar()) >= want.operations && r.followers.Audited() >= want.revisions &&
		r.history.Counts()[protectedWrites] >= want.writes && report.faultKinds() >= want.faultKinds &&
		(want.fault == "" || report.faults[want.fault] > 0)
}

// runner is one run.
type runner struct {
	*nodes
	cfg            config
	ctx            context.Context
	began          instant
	admin          *sdk.Client
	alarm          chan struct{} // closed at the first violation
	outages        *outages
	workers        []*worker
	processes      []*process
	followers      *recorder.Followers
	watching       []*sdk.Client   // of the followers
	failedCommands []failedCommand // valid once the clients are dismissed
	started        bool            // nodes were, or one was tried

	mu sync.Mutex // of cfg.out
}

// say writes a line on what happens.
func (r *runner) say(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.cfg.out, "%8.3f  %s\n", (now() - r.began).Seconds(), fmt.Sprintf(format, args...))
}

func newRunner(ctx context.Context, cfg config) *runner {
	r := &runner{
		nodes: &nodes{down: make([]atomic.Bool, cfg.nodes), history: recorder.NewJournal()},
		cfg:   cfg, ctx: ctx, began: now(), alarm: make(chan struct{}), outages: &outages{},
	}
	r.history.OnViolation = sync.OnceFunc(func() {
		keep(r.cfg.dir)
		close(r.alarm)
	})
	return r
}

// run breaks a cluster and reports what it found. An error says why the run was not possible.
func run(ctx context.Context, cfg config) (_ *report, err error) {
	if cfg.power && os.Geteuid() != 0 {
		return nil, errors.New("power is cut at file systems that this program mounts: only root can")
	}
	r := newRunner(ctx, cfg)
	report := &report{cfg: cfg}
	if cfg.dir == "" {
		if r.cfg.dir, err = os.MkdirTemp("", folderPattern); err != nil {
			return nil, err
		}
		defer func() {
			if r.worthless(report, err) {
				err = errors.Join(err, os.RemoveAll(r.cfg.dir))
			} else {
				keep(r.cfg.dir)
			}
		}()
	}
	defer r.tearDown()
	if err := r.setUp(); err != nil {
		return nil, err
	}
	r.say("seed %d, %d nodes, %v, in %s, network %v, power %v", cfg.seed, cfg.nodes, cfg.length, r.cfg.dir, r.net != nil, len(r.disks) > 0)
	defer r.watchMachine()()
	if err := r.torment(ctx, report); err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		report.broken = err // and what has happened is judged
	}
	r.check(ctx, report)
	if err := r.close(report); err != nil && report.broken == nil {
		report.broken = err
	}
	report.violations = append(report.violations, r.history.Violations()...)
	report.took, report.dir = now()-r.began, r.cfg.dir
	return report, nil
}

// watchMachine notes when the machine holds something up, until stop is called.
func (r *runner) watchMachine() (stop func()) {
	over := make(chan struct{})
	var watches sync.WaitGroup
	watches.Go(func() { r.outages.watchSelf(over) })
	disks := []string{r.cfg.dir}
	if r.spare != nil {
		disks = append(disks, r.spare.mount)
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
	return func() { close(over); watches.Wait() }
}

// worthless reports whether the folder of a run that ends with err explains nothing: all went well, or the run was broken
// off before a violation, or no node was started.
func (r *runner) worthless(report *report, err error) bool {
	switch {
	case report.broken != nil || len(report.violations) > 0 || len(r.history.Violations()) > 0:
		return false
	case err != nil:
		return r.ctx.Err() != nil || !r.started
	}
	return true
}

// setUp starts the cluster and prepares the clients.
func (r *runner) setUp() error {
	for _, what := range sweep(os.Geteuid() == 0) {
		r.say("left behind by a run that was killed, and removed: %s", what)
	}
	if err := os.MkdirAll(r.cfg.dir, 0o755); err != nil {
		return err
	}
	if there, err := os.ReadDir(r.cfg.dir); err != nil || len(there) > 0 {
		return errors.Join(fmt.Errorf("%s has %d files, perhaps of another run: remove it, or name another folder with -dir", r.cfg.dir, len(there)), err)
	}
	if err := own(r.cfg.dir); err != nil {
		return err
	}
	binary, err := r.build()
	if err != nil {
		return err
	}
	if err := r.create(r.cfg, binary); err != nil {
		return err
	}
	return r.start()
}

// start starts the nodes, and connects to them.
func (r *runner) start() (err error) {
	ctx, cancel := context.WithTimeout(r.ctx, testenv.Timeout)
	defer cancel()
	r.started = true
	if err := r.cluster.Start(ctx); err != nil {
		return err
	}
	if err := r.cluster.Healthy(ctx); err != nil {
		return err
	}
	if r.admin, err = sdk.Dial(ctx, sdk.Config{Endpoints: r.cluster.Endpoints(), Name: "procs"}); err != nil {
		return err
	}
	if err := r.employ(); err != nil {
		return err
	}
	return r.follow(ctx)
}

// build returns the program that the nodes run. One that is built here can make a sync fail.
func (r *runner) build() (string, error) {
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
		r.orders = append(r.orders, filepath.Join(r.cfg.dir, fmt.Sprintf("sync-%d", i+1)))
	}
	binary := filepath.Join(r.cfg.dir, "conch")
	return binary, overlay.Build(r.ctx, root, "./cmd/conch", binary, overlay.FailingSync())
}

// employ makes the clients.
func (r *runner) employ() error {
	seed, suspended := r.cfg.seed*1000, now()-read(unix.CLOCK_MONOTONIC)
	hire := func(job recorder.Job, ttl time.Duration, pinned int) *worker {
		seed++
		s := spec{Name: fmt.Sprintf("%s-%d", job, seed%1000), Job: job, TTL: ttl, Endpoints: r.cluster.Endpoints(), Seed: seed, Suspended: suspended}
		if pinned >= 0 {
			n := r.node(pinned % r.cfg.nodes)
			s.Endpoints, s.Pinned = []string{n.Endpoint}, n.Name
		}
		return newWorker(s, r.history)
	}
	for i := range 3 {
		for _, job := range []recorder.Job{recorder.Contend, recorder.Share, recorder.Stand, recorder.UseKeys, recorder.Churn} {
			r.workers = append(r.workers, hire(job, 5*time.Second, -1), hire(job, 4*time.Second, i))
		}
		r.workers = append(r.workers, hire(recorder.Short, 0, -1), hire(recorder.TakeRisk, time.Duration(2+i)*time.Second, -1))
	}
	for _, job := range []recorder.Job{recorder.Contend, recorder.Churn, recorder.UseKeys, recorder.Stand, recorder.TakeRisk} {
		r.processes = append(r.processes, &process{worker: hire(job, 2*time.Second, -1)})
	}
	r.workers = append(r.workers, hire(recorder.KeepLocks, 5*time.Second, -1), hire(recorder.KeepLocks, 4*time.Second, 0))
	r.processes = append(r.processes, &process{worker: hire(recorder.KeepLocks, 2*time.Second, -1)})
	root, err := overlay.Root(r.ctx)
	if err != nil {
		return err
	}
	clients := foreignClients
	if err := javaclient.Check(filepath.Join(root, "clients")); err != nil {
		r.say("the client for java is left out: %v", err)
	} else if !r.cfg.withoutJava {
		clients = append(slices.Clone(clients), foreignClient{"java", javaclient.Command("clients", "ChaosClient")})
	}
	for _, c := range clients {
		if _, err := exec.LookPath(c.program[0]); err != nil {
			r.say("the client for %s is left out: %v", c.language, err)
			continue
		}
		for _, ttl := range []time.Duration{5 * time.Second, 2 * time.Second} {
			p := &process{worker: hire(c.language, ttl, -1), program: slices.Clone(c.program), dir: root}
			p.complaints = filepath.Join(r.cfg.dir, p.worker.Name+".log")
			r.processes = append(r.processes, p)
		}
	}
	return nil
}

// torment has the clients work and brings faults, with moments of calm.
func (r *runner) torment(ctx context.Context, report *report) error {
	if err := r.createCommandCell(ctx); err != nil {
		return err
	}
	work, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer r.dismiss(stop, &wg)
	for _, w := range r.workers {
		wg.Go(func() { w.work(work) })
	}
	for _, p := range r.processes {
		if err := p.start(); err != nil {
			return err
		}
	}
	wg.Go(func() { r.guard(work) })
	wg.Go(func() { r.compact(work) })
	wg.Go(func() { r.failedCommands = r.runCommands(work) })
	wg.Go(func() {
		by := &recorder.Operator{SDK: r.admin, Journal: r.history, Now: now, Rand: rand.New(rand.NewPCG(r.cfg.seed, 2)), Silence: r.silence}
		by.Operate(work)
	})
	fs := &faults{
		nodes: r.nodes, ctx: r.ctx, rng: rand.New(rand.NewPCG(r.cfg.seed, 1)), admin: r.admin, outages: r.outages, workers: r.workers, processes: r.processes,
	}
	if r.cfg.cuts > 0 {
		return r.cutPowerOften(ctx, fs, report)
	}
	stormed, n := now(), newNemesis(r, fs, fs.choices())
	end := time.Now().Add(r.cfg.length)
	for last := false; !last && ctx.Err() == nil && len(r.history.Violations()) == 0; {
		calm := time.Now().Add(fs.span(r.cfg.calm/2, r.cfg.calm*3/2))
		if last = !calm.Before(end); last {
			calm = end
		}
		storm, cancel := context.WithDeadline(ctx, calm)
		err := n.rage(storm)
		cancel()
		report.faults, report.vain = n.figures()
		if err != nil {
			return err
		}
		r.say("calm")
		report.active = now() - stormed
		if r.progress(ctx, report, now()); report.stuck {
			return nil
		}
		if last && report.active < r.cfg.length+maxExtension && !r.reachedMinimum(report) {
			last, end = false, time.Now().Add(r.cfg.calm)
		}
	}
	return ctx.Err()
}

// silence cuts off a client, by its name.
func (r *runner) silence(name string) (heal func()) {
	for _, w := range r.workers {
		if w.Name == name {
			over := r.outages.add(outage{client: name, from: now()})
			w.gate.silence()
			return func() { w.gate.heal(); over() }
		}
	}
	return nil
}

// dismiss ends all clients.
func (r *runner) dismiss(stop func(), wg *sync.WaitGroup) {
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

// tearDown ends everything that was started.
func (r *runner) tearDown() {
	for _, p := range r.processes {
		p.kill()
	}
	if r.followers != nil {
		r.followers.End()
	}
	for _, c := range append(r.watching, r.admin) {
		if c != nil {
			_ = c.Close()
		}
	}
	r.remove()
}
