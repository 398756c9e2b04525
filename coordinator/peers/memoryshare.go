package peers

import (
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/internal/memorybudget"
)

// baselineInterval is how often the sizes of the cells are sampled while the node has enough memory.
const baselineInterval = 2 * time.Second

// cellSizes has the data size of each cell on a node, in bytes.
type cellSizes = map[string]uint64

// memoryShares decides which cells must stop growing while their node is low on memory:
//
//  1. The cells that caused the shortage stop at once. They are the cells that grew most since the node last had enough memory,
//     or the largest cell if none grew much.
//  2. From [memorybudget.Critical] on, any other cell stops once it has used its equal share of the reserve.
//  3. At the limit, all cells stop if the other cells have used the whole reserve. Stopping a cell takes a moment, so many cells
//     could otherwise overrun their shares one after another.
type memoryShares struct {
	// baseline is the sample before latest. Memory use is known only as of the last garbage collection, so latest may already
	// include the growth that leads to a shortage.
	baseline, latest cellSizes
	sampledAt        time.Duration

	// Both are nil while there is no shortage.
	atShortage cellSizes
	causes     cellSizes // the size below which each cause counts as an ordinary cell again
}

// sample records the sizes while the node has enough memory.
func (s *memoryShares) sample(now time.Duration, sizes func() cellSizes) {
	if s.latest == nil || now-s.sampledAt >= baselineInterval {
		s.baseline, s.latest, s.sampledAt = s.latest, sizes(), now
	}
}

func (s *memoryShares) endShortage() { s.atShortage, s.causes = nil, nil }

// mustStop reports whether a cell must stop growing on a node that is low on memory.
func (s *memoryShares) mustStop(cell string, sizes cellSizes, u memorybudget.Usage) bool {
	if len(sizes) <= 1 {
		return true
	}
	names := slices.Sorted(maps.Keys(sizes))
	reserve := u.CellReserve()
	share := reserve / uint64(len(names))
	if s.atShortage == nil {
		s.atShortage, s.causes = sizes, s.findCauses(names, sizes, share)
	}
	if size, isCause := s.causes[cell]; isCause && sizes[cell] >= size {
		return true
	}
	var reserveUsed uint64
	for _, name := range names {
		if _, isCause := s.causes[name]; !isCause {
			reserveUsed += growth(s.atShortage, sizes, name)
		}
	}
	return (u.Pressure() >= memorybudget.Critical && growth(s.atShortage, sizes, cell) > share) ||
		(u.Pressure() >= memorybudget.Exhausted && reserveUsed > reserve)
}

// findCauses returns the cells that grew by more than share, and by at least a quarter as much as the cell that grew most.
// Each cause is released when it has given back half of its growth.
func (s *memoryShares) findCauses(names []string, sizes cellSizes, share uint64) cellSizes {
	largest, maxGrowth := names[0], uint64(0)
	for _, name := range names {
		maxGrowth = max(maxGrowth, growth(s.baseline, sizes, name))
		if sizes[name] > sizes[largest] {
			largest = name
		}
	}
	if maxGrowth <= share {
		return cellSizes{largest: sizes[largest] / 2}
	}
	causes := cellSizes{}
	for _, name := range names {
		if grown := growth(s.baseline, sizes, name); grown > share && grown >= maxGrowth/4 {
			causes[name] = sizes[name] - grown/2
		}
	}
	return causes
}

// growth returns how many bytes a cell has grown by, or 0 if it has shrunk.
func growth(before, after cellSizes, cell string) uint64 {
	return after[cell] - min(after[cell], before[cell])
}
