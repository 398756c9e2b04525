//go:build linux

package procs

import (
	"context"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/cluster"
)

// TestEveryFaultKindIsInjected checks that every kind of fault occurs, however small its weight. This includes a fault that needs all
// nodes while some node is always busy, and a fault that has no effect at first.
func TestEveryFaultKindIsInjected(t *testing.T) {
	c, err := cluster.New(cluster.Config{Binary: "conch", Dir: t.TempDir(), Nodes: 3})
	if err != nil {
		t.Fatal(err)
	}
	bubble.Test(t, func(t *testing.T) {
		r := newRunner(t.Context(), config{nodes: 3, maxActiveFaults: 4, faultInterval: time.Second, out: io.Discard})
		r.cluster = c
		fs := &faultFactory{nodeSet: r.nodeSet, rng: rand.New(rand.NewPCG(1, 1))}
		tries := 0
		one := func() *fault {
			return &fault{
				nodes: []int{fs.rng.IntN(3)}, length: fs.randomDuration(2*time.Second, 6*time.Second), begin: func() error { return nil },
				end: func(context.Context) error { return nil },
			}
		}
		n := newNemesis(r, fs, []faultKind{
			{1_000_000, "one", one},
			{1, "all", func() *fault {
				f := one()
				f.nodes = fs.allIndexes()
				return f
			}},
			{1, "vain at first", func() *fault {
				f := one()
				f.begin = func() error {
					tries++
					if tries <= 3 {
						return errNoEffect
					}
					return nil
				}
				return f
			}},
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := n.injectUntilDone(ctx); err != nil {
			t.Fatal(err)
		}
		counts, noEffect := n.faultCounts()
		for _, c := range n.kinds {
			if counts[c.kind] == 0 {
				t.Errorf("the fault %q never took effect, want at least once; faults with an effect: %v, without an effect: %v",
					c.kind, counts, noEffect)
			}
		}
		if noEffect["vain at first"] != 3 || counts["one"] < 5 {
			t.Errorf("the fault %q had no effect %d times, want 3; the fault %q took effect %d times, want at least 5",
				"vain at first", noEffect["vain at first"], "one", counts["one"])
		}
	})
}
