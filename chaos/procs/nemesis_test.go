//go:build linux

package procs

import (
	"context"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/internal/testing/cluster"
)

// TestDeck: every kind of fault comes, however small its weight: also one of all nodes, some of which always have another
// fault, and one without effect at first.
func TestDeck(t *testing.T) {
	c, err := cluster.New(cluster.Config{Binary: "conch", Dir: t.TempDir(), Nodes: 3})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		r := newRunner(t.Context(), config{nodes: 3, most: 4, arrival: time.Second, out: io.Discard})
		r.cluster = c
		fs := &faults{nodes: r.nodes, rng: rand.New(rand.NewPCG(1, 1))}
		tries := 0
		one := func() *fault {
			return &fault{nodes: []int{fs.rng.IntN(3)}, length: fs.span(2*time.Second, 6*time.Second), begin: func() error { return nil },
				end: func(context.Context) error { return nil }}
		}
		n := newNemesis(r, fs, []choice{
			{1_000_000, "one", one},
			{1, "all", func() *fault { f := one(); f.nodes = fs.all(); return f }},
			{1, "vain at first", func() *fault {
				f := one()
				f.begin = func() error {
					if tries++; tries <= 3 {
						return errVain
					}
					return nil
				}
				return f
			}},
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := n.rage(ctx); err != nil {
			t.Fatal(err)
		}
		counts, vain := n.figures()
		for _, c := range n.choices {
			if counts[c.kind] == 0 {
				t.Errorf("%q never took effect: %v, in vain %v", c.kind, counts, vain)
			}
		}
		if vain["vain at first"] != 3 || counts["one"] < 5 {
			t.Errorf("%v, in vain %v", counts, vain)
		}
	})
}
