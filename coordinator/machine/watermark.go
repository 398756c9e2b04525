package machine

import "github.com/conch-lock/conch/locks"

// A restored cell cannot know which tokens, revisions and session ids were used after its backup, or by other cells that were
// restored from any backup. Its counters therefore continue at the [Watermark], which depends on the wall time alone and rises
// faster than any cell counts.
const (
	counterRate  = 1 << 20       // per second
	counterEpoch = 1_735_689_600 // 2025-01-01, in seconds since 1970

	// counterGap is added to a counter that the clock does not account for. It lasts half a day at 100,000 a second.
	counterGap = 1 << 32

	// watermarkLead is how far the watermark is ahead of [counterAt]. Versions up to 1.0.0 add counterGap in every restore, so the
	// lead covers 16 of their restores in quick succession.
	watermarkLead = 16 * counterGap
)

// maxClockLag is how far the clock of a restore may be behind the clock of the lost cell, in milliseconds.
const maxClockLag = 60_000

// Watermark returns the number above which the counters of a cell continue if it is restored at a wall time. Given correct
// clocks, no cell has counted that far. It is 0 for a clock that is before 2025 and therefore wrong.
func Watermark(millis int64) uint64 {
	if millis < counterEpoch*1000 {
		return 0
	}
	return watermarkLead + counterAt(millis) + uint64(millis%1000)*counterRate/1000
}

// counterAt is the watermark of level 4, which advances once a second.
func counterAt(millis int64) uint64 { return uint64(max(0, millis/1000-counterEpoch)) * counterRate }

// ceiling is the token that no block may exceed at a wall time, because blocks could count faster than counterRate. Every renewed
// cell continues above it, also with a clock that is maxClockLag behind. A renewed cell therefore grants no blocks for a
// minute, or below level 5 for as long as watermarkLead lasts.
func ceiling(level5 bool, millis int64) locks.Token {
	if !level5 {
		return locks.Token(max(counterGap/2, counterAt(millis)))
	}
	return locks.Token(max(counterGap/2, Watermark(millis-maxClockLag)))
}

// continueAt returns where a counter of this state, now at n, continues if the state is restored at a wall time.
func (w wallTime) continueAt(n uint64, millis int64) uint64 {
	saved, behind := w.latest, millis < w.millis
	now := Watermark(w.renew(millis))
	if saved == 0 { // the cell has applied no entry yet, so the time of the backup is unknown
		saved = w.latest
	}
	// The watermark alone suffices if the clocks account for the counter. A gap here would put the new cell ahead of the
	// watermark, and so ahead of the next restore. The extra second is for a cell whose time began just before its counters.
	if !behind && n < now && n <= Watermark(saved+1000) {
		return now
	}
	// A clock is wrong, or the counter was moved ahead on request. It keeps its distance from the watermark, so that a later
	// restore of the same backup still continues higher.
	var elapsed uint64
	if then := Watermark(saved); then != 0 {
		elapsed = now - then
	}
	return max(now, n+counterGap, min(n+counterGap+elapsed, MaxAbove))
}
