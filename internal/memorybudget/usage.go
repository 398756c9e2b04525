package memorybudget

import "math"

// Usage is a node's memory use and its budget. The zero value describes a node without a budget, which is never under pressure.
type Usage struct {
	Needed uint64 // bytes in use, excluding garbage
	Limit  uint64 // the budget in bytes; 0 if there is none
}

// Of returns the budget of a node whose cgroup or machine has so many bytes. The other tenth is for memory that the Go runtime does
// not count, such as kernel buffers.
func Of(available uint64) uint64 { return available - available/10 }

// Pressure says how much of its budget a node uses. A higher pressure includes the reactions to all lower pressures.
type Pressure uint8

// The pressures, whose values are the percentages of the budget at which they begin. The package comment lists their reactions.
const (
	Low       Pressure = 0
	Moderate  Pressure = 50
	Tight     Pressure = 70
	High      Pressure = 75
	Short     Pressure = 85
	Critical  Pressure = 90
	Exhausted Pressure = 100 // the node spends half of its CPU time on garbage collection
)

// Pressure returns the highest pressure whose threshold the node has reached.
func (u Usage) Pressure() Pressure {
	for _, p := range [...]Pressure{Exhausted, Critical, Short, High, Tight, Moderate} {
		if u.Limit != 0 && u.Needed >= u.percent(uint64(p)) {
			return p
		}
	}
	return Low
}

func (u Usage) percent(n uint64) uint64 { return u.Limit / 100 * n }

// With returns the usage after allocating so many bytes.
func (u Usage) With(bytes uint64) Usage { return Usage{u.Needed + bytes, u.Limit} }

// Without returns the usage after freeing so many bytes.
func (u Usage) Without(bytes uint64) Usage { return Usage{u.Needed - min(u.Needed, bytes), u.Limit} }

// Fits reports whether so many more bytes fit into the budget.
func (u Usage) Fits(bytes uint64) bool { return u.Limit == 0 || u.Needed+bytes <= u.Limit }

const (
	// deleteBytesPerKey is the memory that deleting a key needs for a moment: its event, and a copy of the event for watches.
	deleteBytesPerKey = 320
	// maxDeleteReservePercent keeps the start of a shortage above High.
	maxDeleteReservePercent = 8
)

// IsShort reports whether the node has a shortage, during which cells reject new data. A shortage begins at [Short], or earlier to
// keep memory free for a delete of deletableKeys keys. It ends below [High].
func (u Usage) IsShort(wasShort bool, deletableKeys uint64) bool {
	if wasShort {
		return u.Pressure() >= High
	}
	return u.With(min(deletableKeys*deleteBytesPerKey, u.percent(maxDeleteReservePercent))).Pressure() >= Short
}

// cellReservePercent fills the memory between Critical and the limit, because data needs up to 2.5 times its size.
const cellReservePercent = 4

// CellReserve returns by how many bytes of data the cells that did not cause a shortage may still grow, all together.
func (u Usage) CellReserve() uint64 { return u.percent(cellReservePercent) }

// MaxLogBytes returns how much memory the Raft log of a cell may use. Rejected writes enter the log too, so the log needs a limit of
// its own.
func (u Usage) MaxLogBytes() int64 {
	if u.Pressure() < Moderate {
		return math.MaxInt64
	}
	return int64(u.Limit / 16)
}

const (
	minResponseBytes = 32 << 20
	maxResponseBytes = 512 << 20
	// minSpareBytes fits into the margin between the budget and the limit of the cgroup.
	minSpareBytes = 8 << 20
	// streamReserveBytes exceeds the largest message of a stream.
	streamReserveBytes = 4 << 20
)

// MaxResponseBytes returns how much memory all responses that clients have not read yet may use.
func (u Usage) MaxResponseBytes() int64 {
	if u.Limit == 0 {
		return maxResponseBytes
	}
	return int64(min(max(u.Limit/8, minResponseBytes), maxResponseBytes))
}

// Spare returns how many bytes the node could spend on one response that must be held in memory whole. A quarter of the free memory is
// left for garbage.
func (u Usage) Spare() int {
	if u.Limit == 0 {
		return math.MaxInt32
	}
	free := u.Limit - min(u.Limit, u.Needed)
	return int(min(max(free/4*3, minSpareBytes), math.MaxInt32))
}

// MaxBufferedBytes returns how many bytes of a stream's messages may be collected into whole responses. The collected messages count
// as unread responses, and must leave space for the stream's next message.
func (u Usage) MaxBufferedBytes() int { return int(u.MaxResponseBytes() - streamReserveBytes) }

// SurelySpare returns the part of [Usage.Spare] that is still free if the measurement has missed a burst of writes.
func (u Usage) SurelySpare() int { return u.Spare() / 4 }
