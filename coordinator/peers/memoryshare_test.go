package peers

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/memorybudget"
)

// The memory limit is 10,000, so the reserve is 400, and each of the four cells has a share of 100.
func TestLowMemoryBlocksWritesOfGrowingCellsFirst(t *testing.T) {
	type step struct {
		needed  uint64
		changes cellSizes
		stopped string
	}
	for name, steps := range map[string][]step{
		"the growing cell stops, not the largest": {{8500, cellSizes{"b": 1000, "c": 60}, "b"}},
		"cells that grow together both stop":      {{8500, cellSizes{"b": 1000, "c": 500, "d": 150}, "b c"}},
		"without growth the largest cell stops":   {{8500, cellSizes{"c": 60}, "a"}},
		"an overrun by the cause spares the others": {
			{8500, cellSizes{"b": 1000}, "b"},
			{12000, cellSizes{"b": 3000, "c": 60}, "b"},
		},
		"another cell stops when memory is critical and its share is used": {
			{8500, cellSizes{"b": 1000}, "b"},
			{8900, cellSizes{"c": 200}, "b"},
			{9000, cellSizes{"d": 110}, "b c"},
		},
		"all stop at the limit when the reserve is used": {
			{8500, cellSizes{"b": 1000}, "b"},
			{9900, cellSizes{"c": 500}, "b c"},
			{10000, nil, "a b c d"},
		},
		"a cause that deletes data may write again": {
			{8500, cellSizes{"b": 1000}, "b"},
			{8000, cellSizes{"b": 400}, ""},
			{8400, cellSizes{"b": 600}, "b"},
		},
	} {
		sizes := cellSizes{"a": 2000, "b": 10, "c": 10, "d": 10}
		var shares memoryShares
		shares.sample(0, func() cellSizes { return maps.Clone(sizes) })
		for i, step := range steps {
			sizes = maps.Clone(sizes)
			maps.Copy(sizes, step.changes)
			if i == 0 { // the measurement of memory lags behind the growth
				shares.sample(baselineInterval, func() cellSizes { return sizes })
			}
			stopped := slices.DeleteFunc(slices.Sorted(maps.Keys(sizes)), func(cell string) bool {
				return !shares.mustStop(cell, sizes, memorybudget.Usage{Needed: step.needed, Limit: 10000})
			})
			if got := strings.Join(stopped, " "); got != step.stopped {
				t.Errorf("%s, step %d: writes are blocked in the cells %q, want %q", name, i+1, got, step.stopped)
			}
		}
	}
}
