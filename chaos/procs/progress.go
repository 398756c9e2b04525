//go:build linux

package procs

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/sdk"
)

// allClients returns the in-process clients and the clients that run as separate processes.
func (r *runner) allClients() []*worker {
	out := slices.Clone(r.workers)
	for _, p := range r.processes {
		out = append(out, p.worker)
	}
	return out
}

// progressTimeout is how soon every client must be served after all faults have healed. Host stalls do not count. The clients in other
// languages have the default lock delay, which keeps the locks of a killed client for longer.
const progressTimeout = 15*time.Second + sdk.DefaultLockDelay

// maxProgressWait is the longest time that a client may stay unserved after all faults have healed, including stalls of the host.
const maxProgressWait = 3 * time.Minute

// yieldAfter is how long awaitProgress waits before it tells the clients to release their grants early. Some clients hold a grant for
// 10 s, so a correct cluster may otherwise keep a client in a queue for longer than progressTimeout. The delay leaves holds
// unchanged when all clients are served quickly.
const yieldAfter = 3 * time.Second

// yieldFile returns the file whose presence tells the clients to release their grants early. The signal is a file because client
// processes must see it too.
func (r *runner) yieldFile() string { return filepath.Join(r.cfg.dir, "yield") }

// progressOverdue reports whether a client has waited too long since all faults healed. stallTime is the part of the wait in which the
// host was stalled.
func progressOverdue(took, stallTime time.Duration) bool {
	return took-stallTime > progressTimeout || took > maxProgressWait
}

// awaitProgress waits until every client has been served since all faults healed. After a timeout, awaitProgress records a violation
// and marks the run as stuck.
func (r *runner) awaitProgress(ctx context.Context, report *report, since instant) {
	r.awaitProgressOf(ctx, report, since, r.allClients())
}

// awaitProgressOf is awaitProgress for some of the clients.
func (r *runner) awaitProgressOf(ctx context.Context, report *report, since instant, clients []*worker) {
	before := map[*worker]int64{}
	for _, w := range clients {
		before[w] = w.recorder.Served.Load()
	}
	defer os.Remove(r.yieldFile())
	for ctx.Err() == nil {
		waiting, took := r.unservedClients(before), now()-since
		if len(waiting) == 0 {
			report.slowestRecovery = max(report.slowestRecovery, took)
			r.logf("every client was served within %v", took.Round(time.Millisecond))
			return
		}
		if held := hostStallTime(r.outages.listOutages(), since, now()); progressOverdue(took, held) {
			report.violations = append(report.violations, fmt.Sprintf(
				"liveness: %v after all faults had healed, with the host stalled for %v, these clients were not served: %v",
				took.Round(time.Millisecond), held.Round(time.Millisecond), waiting))
			report.stuck = true
			r.dumpDiagnostics()
			return
		}
		if took > yieldAfter {
			_ = os.WriteFile(r.yieldFile(), nil, 0o644) // After a failure, the next iteration tries again.
		}
		recorder.Sleep(ctx, 20*time.Millisecond)
	}
}

// unservedClients returns the names of the clients whose count of served requests has not risen above the count in before.
func (r *runner) unservedClients(before map[*worker]int64) (names []string) {
	for w, n := range before {
		if w.recorder.Served.Load() <= n {
			names = append(names, w.Name)
		}
	}
	slices.Sort(names)
	return names
}
