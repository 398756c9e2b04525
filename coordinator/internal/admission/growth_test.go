package admission

import (
	"context"
	"testing"

	"github.com/conch-lock/conch/internal/memorybudget"
)

// usageWithSpare returns the usage of a node with so many MiB of spare memory.
func usageWithSpare(mib int) memorybudget.Usage {
	const limit = 1 << 30
	return memorybudget.Usage{Needed: limit - uint64(mib<<20/3*4), Limit: limit}
}

// fakeMeter measures a node whose response has grown to held bytes.
type fakeMeter struct {
	stale, actual       memorybudget.Usage
	rateLimited         bool
	held                int
	collections, awaits int
}

func (m *fakeMeter) Measure() (memorybudget.Usage, bool) {
	if m.rateLimited {
		return m.stale, false
	}
	m.collections++
	return m.actual.With(uint64(m.held)), true
}

func (m *fakeMeter) AwaitMeasurement(context.Context) memorybudget.Usage {
	m.awaits++
	return m.actual.With(uint64(m.held))
}

func TestResponseGrowsUpToCurrentSpareMemory(t *testing.T) {
	const page, wholeMiB = 1 << 20, 64
	for _, c := range []struct {
		name                         string
		staleMiB, actualMiB, wantMiB int
		rateLimited                  bool
		wantCollections, wantAwaits  int
	}{
		{"after a burst of writes", 60, 24, 24, false, 1, 0},
		{"after a burst of writes to a node that had enough memory", 99, 39, 39, false, 1, 0},
		{"after a large response", 9, 48, 48, false, 1, 0},
		{"after a large response on a large node", 9, 501, wholeMiB, false, 1, 0},
		{"without free memory", 0, 0, 8, false, 1, 0},
		{"with plenty of memory", 501, 501, wholeMiB, false, 0, 0},
		{"just after a collection", 66, 66, wholeMiB, true, 0, 0},
		{"just after a collection that saw a large response", 9, 48, 48, true, 0, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := &fakeMeter{stale: usageWithSpare(c.staleMiB), actual: usageWithSpare(c.actualMiB), rateLimited: c.rateLimited}
			r := Reservation{Budget: &ResponseBudget{}}
			r.Budget.SetMemory(m.stale)
			acceptedMiB := 0
			for acceptedMiB < wholeMiB {
				m.held += page
				if ok, _ := r.MayGrowTo(t.Context(), m.held, m); !ok {
					break
				}
				acceptedMiB++
			}
			if acceptedMiB != c.wantMiB {
				t.Errorf("the response grew to %d MiB, want %d MiB", acceptedMiB, c.wantMiB)
			}
			if m.collections != c.wantCollections || m.awaits != c.wantAwaits {
				t.Errorf("the response forced %d collections and waited for %d, want %d and %d",
					m.collections, m.awaits, c.wantCollections, c.wantAwaits)
			}
		})
	}
}
