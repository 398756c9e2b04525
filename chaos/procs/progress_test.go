//go:build linux

package procs

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
)

func TestHostStallsExtendProgressTimeoutUpToALimit(t *testing.T) {
	for name, c := range map[string]struct {
		took, held time.Duration
		late       bool
	}{
		"just in time":                          {progressTimeout, 0, false},
		"later":                                 {progressTimeout + 1, 0, true},
		"a host stall covers the excess":        {progressTimeout + 5, 5, false},
		"a host stall is too short":             {progressTimeout + 6, 5, true},
		"at the maximum wait, always stalled":   {maxProgressWait, maxProgressWait, false},
		"past the maximum wait, always stalled": {maxProgressWait + 1, maxProgressWait, true},
		"no time has passed":                    {0, 0, false},
	} {
		if progressOverdue(c.took, c.held) != c.late {
			t.Errorf("%s: progressOverdue(%v, %v) = %v, want %v", name, c.took, c.held, !c.late, c.late)
		}
	}
}

// namedRunner returns a runner whose nodes have names but are not started.
func namedRunner(t *testing.T, nodes int) *runner {
	t.Helper()
	c, err := cluster.New(cluster.Config{Binary: "none", Dir: t.TempDir(), Nodes: nodes})
	if err != nil {
		t.Fatal(err)
	}
	r := bareRunner(t, nodes)
	r.cluster = c
	return r
}

// TestLivenessCheckListsOnlyClientsWithoutNewResponses checks that a client is reported if it is not served in time after all faults have
// healed. This holds for in-process clients and client processes, whatever they were served earlier.
func TestLivenessCheckListsOnlyClientsWithoutNewResponses(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // The timeout ends the wait if nothing is reported.
	defer cancel()
	client := func(name string) *worker {
		w := newWorker(clientSpec{Name: name}, recorder.NewJournal())
		w.recorder.Served.Store(7)
		return w
	}
	r := namedRunner(t, 3)
	r.workers, r.processes = []*worker{client("alone"), client("served")}, []*clientProcess{{worker: client("apart")}}
	served := &r.workers[1].recorder.Served
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		repeatEvery(time.Millisecond, stop, func() { served.Add(1) })
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	late := now() - progressTimeout - time.Second

	// The host was stalled the whole time, so the runner keeps waiting until the context ends.
	over := r.outages.recordOutage(outage{hostStall: true, from: late, to: now() + time.Hour})
	short, end := context.WithTimeout(ctx, 50*time.Millisecond)
	defer end()
	out := &report{}
	r.awaitProgress(short, out, late)
	if len(out.violations) != 0 || out.stuck {
		t.Errorf("during a host stall the violations are %q and stuck is %v, want none and false", out.violations, out.stuck)
	}
	over()

	r.outages = &outageLog{}
	poll.Eventually(t, "a response to the served client", func() bool { return served.Load() > 7 })
	waiting := r.unservedClients(map[*worker]int64{r.workers[0]: 7, r.workers[1]: 7, r.processes[0].worker: 7})
	if !slices.Equal(waiting, []string{"alone", "apart"}) {
		t.Errorf("the unserved clients are %q, want %q", waiting, []string{"alone", "apart"})
	}
	r.workers, r.processes = r.workers[1:], nil
	r.awaitProgress(ctx, out, now())
	if len(out.violations) != 0 || out.slowestRecovery == 0 {
		t.Errorf("the violations are %q and the slowest recovery is %v, want none and more than 0", out.violations, out.slowestRecovery)
	}
}

// permanentGrant is a grant that is never lost.
type permanentGrant struct{ *sdk.Lock }

func (permanentGrant) ID() int               { return 0 }
func (permanentGrant) Err() error            { return nil }
func (permanentGrant) Done() <-chan struct{} { return nil }

// TestWaitBehindLongLockHoldPassesProgressCheck checks that a client is not reported merely because it waits behind a long hold, and
// that later holds run their full length again.
func TestWaitBehindLongLockHoldPassesProgressCheck(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // The timeout ends the wait if the holder does not yield.
	var holding sync.WaitGroup
	defer holding.Wait()
	defer cancel()
	r := namedRunner(t, 3)
	if err := r.createClients(); err != nil {
		t.Fatal(err)
	}
	holder, waiter := r.processes[0].worker, r.workers[0]
	r.workers, r.processes = []*worker{waiter}, nil
	r.history.Begin(check.Operation{})                                                  // The acquire of the holder.
	r.outages.recordOutage(outage{hostStall: true, from: now(), to: now() + time.Hour}) // A slow host must not fail the test.

	holding.Go(func() {
		holder.recorder.Hold(ctx, permanentGrant{}, time.Hour)
		repeatEvery(time.Millisecond, ctx.Done(), func() { waiter.recorder.Served.Add(1) })
	})
	out := &report{}
	r.awaitProgress(ctx, out, now()-yieldAfter)
	if len(out.violations) != 0 || out.slowestRecovery < yieldAfter {
		t.Errorf("the violations are %q and the slowest recovery is %v, want none and at least %v",
			out.violations, out.slowestRecovery, yieldAfter)
	}
	if holder.mustYield() {
		t.Error("the holder is still told to release its lock early after every client was served, want that request withdrawn")
	}
}

// TestSessionLossIsAViolationOnlyBeforeNodesAreStoppedForDumps checks that the diagnostics of a stuck run neither add lost sessions to
// the report nor hide any.
func TestSessionLossIsAViolationOnlyBeforeNodesAreStoppedForDumps(t *testing.T) {
	r := namedRunner(t, 3)
	losses := []recorder.Loss{{Client: "earlier", TTL: 5 * time.Second, At: now() - time.Second}}
	for i := range 3 {
		r.dumpAndStopNode(i)
	}
	losses = append(losses, recorder.Loss{Client: "later", TTL: 5 * time.Second, At: now() + 4*time.Second})
	bad, excused := checkLosses(losses, r.outages.listOutages(), 3)
	if excused != 1 {
		t.Errorf("checkLosses attributed %d session losses to an outage, want 1", excused)
	}
	if len(bad) != 1 || !strings.Contains(bad[0], "earlier") {
		t.Errorf("the violations are %q, want only the earlier loss", bad)
	}
}
