//go:build linux

package procs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"syscall"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/sdk"
)

// follow begins to watch. The first follower of each space goes where the leader is and records the audit. The others stay
// with one node, reconnect now and then, and are compared with the audit.
func (r *runner) follow(ctx context.Context) error {
	var list []*recorder.Follower
	add := func(name string, space check.Space, endpoints ...string) (*recorder.Follower, error) {
		c, err := sdk.Dial(ctx, sdk.Config{Endpoints: endpoints, Name: name, IgnoreLeader: len(endpoints) == 1})
		if err != nil {
			return nil, err
		}
		r.watching = append(r.watching, c)
		f := recorder.NewFollower(c, name, space)
		list = append(list, f)
		return f, nil
	}
	spaces := []check.Space{check.OfKeys, check.OfLocks, check.OfElections}
	for _, s := range spaces {
		f, err := add("audit of "+string(s), s, r.cluster.Endpoints()...)
		if err != nil {
			return err
		}
		f.Audits = true
	}
	for i, n := range r.cluster.Nodes() {
		space := spaces[i%len(spaces)]
		f, err := add(string(space)+" at "+n.Name, space, n.Endpoint)
		if err != nil {
			return err
		}
		f.Prev = space == check.OfKeys
		rng := rand.New(rand.NewPCG(r.cfg.seed, uint64(100+i)))
		f.Breaks = func() int { return 1 + rng.IntN(200) }
		f.Rest = func(ctx context.Context) { recorder.Rest(ctx, time.Duration(rng.IntN(500))*time.Millisecond) }
		o, err := add("observer at "+n.Name, check.OfElections, n.Endpoint)
		if err != nil {
			return err
		}
		o.Observes = true
	}
	r.followers = recorder.Follow(r.ctx, now, list)
	return nil
}

// kept is how many revisions compaction leaves.
const kept = 2000

// compact compacts the history now and then, but nothing that the followers of the audit, which may be cut off for a
// while, have not seen.
func (r *runner) compact(ctx context.Context) {
	for ctx.Err() == nil {
		recorder.Rest(ctx, 700*time.Millisecond)
		if upto := r.followers.Audited(); upto > kept {
			call, cancel := context.WithTimeout(ctx, 2*time.Second)
			if r.admin.Compact(call, upto-kept) == nil {
				r.history.Count("compaction")
			}
			cancel()
		}
	}
}

// clients are those in this process and those in their own.
func (r *runner) clients() []*worker {
	out := slices.Clone(r.workers)
	for _, p := range r.processes {
		out = append(out, p.worker)
	}
	return out
}

// grantWithin is how long after everything has healed every client must have been served. Time in which the machine held
// something up does not count.
const grantWithin = 15 * time.Second

// grantAtLast is the limit with that time.
const grantAtLast = 3 * time.Minute

// tooLate judges how long a client has waited since everything healed; held is the part in which the machine held something
// up.
func tooLate(took, held time.Duration) bool { return took-held > grantWithin || took > grantAtLast }

// progress waits until every client has been served since everything healed. If one is not, that is a violation, and the
// run is stuck.
func (r *runner) progress(ctx context.Context, report *report, since instant) {
	before := map[*worker]int64{}
	for _, w := range r.clients() {
		before[w] = w.by.Served.Load()
	}
	for ctx.Err() == nil {
		waiting, took := r.unserved(before), now()-since
		if len(waiting) == 0 {
			report.slowest = max(report.slowest, took)
			r.say("every client was served within %v", took.Round(time.Millisecond))
			return
		}
		if held := stalled(r.outages.seen(), since, now()); tooLate(took, held) {
			report.violations = append(report.violations, fmt.Sprintf(
				"liveness: %v after everything had healed, of which the machine was held up for %v, these clients were not served: %v",
				took.Round(time.Millisecond), held.Round(time.Millisecond), waiting))
			report.stuck = true
			r.diagnose()
			return
		}
		recorder.Rest(ctx, 20*time.Millisecond)
	}
}

// unserved lists the clients that were not served more often than before.
func (r *runner) unserved(before map[*worker]int64) (names []string) {
	for w, n := range before {
		if w.by.Served.Load() <= n {
			names = append(names, w.Name)
		}
	}
	slices.Sort(names)
	return names
}

// cutPowerOften cuts the power of one node, two or all, as often as configured, and waits each time until all clients were
// served. There are no other faults. The history shows whether anything that was acknowledged is lost.
func (r *runner) cutPowerOften(ctx context.Context, fs *faults, report *report) error {
	for report.cuts < r.cfg.cuts && ctx.Err() == nil && len(r.history.Violations()) == 0 {
		nodes := r.all()
		fs.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		nodes = nodes[:[]int{1, 2, len(nodes), len(nodes)}[fs.rng.IntN(4)]]
		var names []string
		for _, i := range nodes {
			names = append(names, r.node(i).Name)
		}
		f, over := fs.powerCut(nodes...), r.outages.add(outage{nodes: names, from: now()})
		if err := f.begin(); err != nil {
			return err
		}
		heal, cancel := context.WithTimeout(ctx, 4*readyWithin) // disks that are mounted, and three starts, may take long on a busy machine
		err := f.end(heal)
		cancel()
		over()
		if err != nil {
			return fmt.Errorf("after %d power cuts: %w", report.cuts, err)
		}
		report.cuts += len(nodes)
		report.faults = map[string]int{"power cut": report.cuts}
		if r.progress(ctx, report, now()); report.stuck {
			return nil
		}
		recorder.Rest(ctx, time.Duration(fs.rng.IntN(100))*time.Millisecond) // not always at the same moment after an election
	}
	return ctx.Err()
}

// cancellationWarning matches what the Python and Node clients must print if an outage hides the result of a cancellation.
var cancellationWarning = regexp.MustCompile(`(?m)^(\(node:\d+\) ConchWarning: )?` +
	`the cluster did not confirm the cancellation, so .* may stay held for up to [\d.]+ s\n(\(Use .node --trace-warnings .*\n)?`)

// longRun is the length from which on every kind of fault must have taken effect and every checker must have judged
// something, unless there are only power cuts.
const longRun = 5 * time.Minute

// judgeGC limits garbage to a quarter of the used memory, since a history of millions of operations takes gigabytes.
const judgeGC = 25

// check judges the history, the losses of sessions, and whether the nodes are equal.
func (r *runner) check(ctx context.Context, report *report) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	add := func(bad ...string) { report.violations = append(report.violations, bad...) }
	outages, losses := r.outages.seen(), r.history.Losses()
	report.losses = len(losses)
	bad, excused := checkLosses(losses, outages, r.cfg.nodes)
	add(bad...)
	add(checkCommands(r.failedCommands, outages, r.cfg.nodes)...)
	report.excused, report.held = excused, stalled(outages, r.began, now())
	for _, d := range r.disks {
		report.power += d.cuts.Load()
	}
	report.operations = r.history.Counts()
	if report.stuck { // the nodes have been ended
		return
	}
	for {
		h, err := r.admin.Hash(ctx)
		if err = errors.Join(err, recorder.SameState(h, r.cfg.nodes)); err == nil {
			break
		}
		if ctx.Err() != nil {
			add(err.Error())
			break
		}
		recorder.Rest(ctx, 100*time.Millisecond)
	}
	debug.SetGCPercent(judgeGC)
	h := r.history.History()
	if err := r.followers.Finish(ctx, r.admin, h); err != nil {
		add(fmt.Sprintf("the end of the history is unknown: %v; %s", err, r.keepHistory(h)))
		return
	}
	if h.Interventions == nil {
		h.Interventions = []check.Intervention{} // there were operators, which the checkers must judge
	}
	judgement := check.Judge(h)
	report.history, report.revisions, report.judged = len(h.Operations), h.AuditTo, judgement.Counts
	if r.cfg.cuts == 0 && r.cfg.length >= longRun && ctx.Err() == nil && len(report.violations)+len(r.history.Violations()) == 0 {
		for _, kind := range report.tally().Never() {
			add(fmt.Sprintf("in a run of %v a fault never took effect: %s (tried %d times)", r.cfg.length, kind, report.vain[kind]))
		}
		for _, c := range judgement.Idle() {
			add(fmt.Sprintf("a run of %v has nothing to judge: %s: %s", r.cfg.length, c.Checker, c.What))
		}
	}
	for _, v := range judgement.Violations {
		add(v.String())
	}
	if len(judgement.Violations) > 0 {
		add(r.keepHistory(h))
	}
}

// keepHistory writes the history to a file, to explain a violation.
func (r *runner) keepHistory(h *check.History) string {
	file := filepath.Join(r.cfg.dir, "history.json")
	f, err := os.Create(file)
	if err == nil {
		err = errors.Join(h.Write(f), f.Close())
	}
	if err != nil {
		return err.Error()
	}
	return "the history is in " + file
}

// diagnose writes the state of a cluster and clients without progress to files: status, locks and sessions of the cell,
// the metrics of every node, and all goroutines. The last ends the nodes.
func (r *runner) diagnose() {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	put := func(name string, v any, err error) {
		_ = os.WriteFile(filepath.Join(r.cfg.dir, "stuck-"+name), fmt.Appendf(nil, "%+v\n%v\n", v, err), 0o644)
	}
	status, err := r.admin.Status(ctx)
	put("status", status, err)
	sessions, err := r.admin.Sessions(ctx)
	put("sessions", sessions, err)
	locks, err := r.admin.Locks(ctx, "")
	put("locks", locks, err)
	if f, err := os.Create(filepath.Join(r.cfg.dir, "stuck-clients.goroutines")); err == nil {
		_ = pprof.Lookup("goroutine").WriteTo(f, 2)
		_ = f.Close()
	}
	r.say("%s", r.keepHistory(&check.History{Operations: r.history.Sofar()}))
	client := http.Client{Timeout: 5 * time.Second}
	for i, n := range r.cluster.Nodes() {
		resp, err := client.Get("http://" + n.Endpoint + "/metrics")
		var b []byte
		if err == nil {
			b, err = io.ReadAll(resp.Body)
			_ = resp.Body.Close()
		}
		put(n.Name+".metrics", string(b), err)
		r.down[i].Store(true)
		_ = n.Signal(syscall.SIGQUIT) // all goroutines go to its log, and it ends
	}
	r.say("diagnostics are in %s: stuck-*, and the goroutines of the nodes at the end of their logs", r.cfg.dir)
}

// close ends the nodes in good order, and searches their logs.
func (r *runner) close(report *report) error {
	var err error
	if !report.stuck {
		err = r.terminateAll()
	}
	for i := range r.down { // until their last words are in the log
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		if r.node(i).Running() {
			_, late := r.node(i).Ended(ctx)
			err = errors.Join(err, late)
		}
		cancel()
	}
	r.crashes()
	for _, p := range r.processes {
		text, _ := os.ReadFile(p.complaints) // Go clients have no such file.
		text = cancellationWarning.ReplaceAll(text, nil)
		if len(text) > 0 {
			r.history.Violation("client %s has failed, see %s:\n%s", p.worker.Name, p.complaints, text[:min(len(text), 2000)])
		}
	}
	return err
}
