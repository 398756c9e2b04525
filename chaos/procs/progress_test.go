//go:build linux

package procs

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/internal/testing/cluster"
)

func TestTooLate(t *testing.T) {
	for name, c := range map[string]struct {
		took, held time.Duration
		late       bool
	}{
		"just in time":                           {grantWithin, 0, false},
		"later":                                  {grantWithin + 1, 0, true},
		"the machine was held up for the rest":   {grantWithin + 5, 5, false},
		"and not for all of it":                  {grantWithin + 6, 5, true},
		"at last, and it was held up all along":  {grantAtLast, grantAtLast, false},
		"later than that, whatever held it up":   {grantAtLast + 1, grantAtLast, true},
		"nothing has passed, and all of it held": {0, 0, false},
	} {
		if tooLate(c.took, c.held) != c.late {
			t.Errorf("%s: %v, of which %v were held up: too late: %v", name, c.took, c.held, !c.late)
		}
	}
}

// namedRunner is a run of nodes that have their names and do not run.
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

// TestProgress: a client that has got nothing since everything healed is named when it is
// too late, be it in this process or in one of its own, and whatever it had before.
func TestProgress(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // when nothing is found
	defer cancel()
	client := func(name string) *worker {
		w := newWorker(spec{Name: name}, recorder.NewJournal())
		w.by.Served.Store(7)
		return w
	}
	r := namedRunner(t, 3)
	r.workers, r.processes = []*worker{client("alone"), client("served")}, []*process{{worker: client("apart")}}
	served := &r.workers[1].by.Served
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		every(time.Millisecond, stop, func() { served.Add(1) })
	}()
	defer func() { close(stop); <-stopped }()
	late := now() - grantWithin - time.Second

	// The machine was held up all along: they are waited for, here until the run is
	// broken off.
	over := r.outages.add(outage{stall: true, from: late, to: now() + time.Hour})
	short, end := context.WithTimeout(ctx, 50*time.Millisecond)
	defer end()
	out := &report{}
	if r.progress(short, out, late); len(out.violations) != 0 || out.stuck {
		t.Errorf("the machine was held up, and found is %q", out.violations)
	}
	over()

	r.outages = &outages{}
	if waiting := r.unserved(map[*worker]int64{r.workers[0]: 7, r.workers[1]: 7, r.processes[0].worker: 7}); !slices.Equal(waiting, []string{"alone", "apart"}) {
		t.Errorf("waiting are %q", waiting)
	}
	r.workers, r.processes = r.workers[1:], nil
	if r.progress(ctx, out, now()); len(out.violations) != 0 || out.slowest == 0 {
		t.Errorf("after %v: found %q", out.slowest, out.violations)
	}
}
