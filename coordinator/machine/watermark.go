package machine

import (
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// A restored cell cannot know which tokens, revisions and session IDs were used after its backup, or by other cells that were
// restored from any backup. Its counters therefore continue at the [Watermark], which depends only on the wall time and rises
// faster than any cell counts.
const (
	watermarkRatePerSec = 1 << 20
	watermarkEpochUnix  = 1_735_689_600 // 2025-01-01, in seconds since 1970

	// restoreCounterGap is added to a counter that is too high to be covered by the watermark. A cell that issues 100,000
	// numbers a second needs half a day to cross this gap.
	restoreCounterGap = 1 << 32

	// watermarkLead is how far the watermark is ahead of [level4Watermark]. Versions up to 1.0.0 add restoreCounterGap in every
	// restore, so the lead covers 16 of their restores in quick succession.
	watermarkLead = 16 * restoreCounterGap
)

// maxClockLagMillis is how far the clock of a restore may be behind the clock of the lost cell.
const maxClockLagMillis = 60_000

// Watermark returns the number above which the counters of a cell continue if it is restored at a wall time. Given correct
// clocks, no cell has counted that far. It is 0 for a clock that is before 2025 and therefore wrong.
func Watermark(millis int64) uint64 {
	if millis < watermarkEpochUnix*1000 {
		return 0
	}
	return watermarkLead + level4Watermark(millis) + uint64(millis%1000)*watermarkRatePerSec/1000
}

// startCounters makes a new cell continue its tokens and session IDs at the watermark, so that it repeats none of a cell whose data
// was lost. Revisions still start at 1, as the clients of etcd and ZooKeeper expect.
func (s *commandState) startCounters(millis int64) {
	s.countersStart = min(Watermark(millis), MaxAbove)
	s.lastToken = max(s.lastToken, locks.Token(s.countersStart))
	s.sessions.StartAbove(sessions.ID(s.countersStart))
}

// level4Watermark returns the watermark as feature level 4 defines it, which advances once a second.
func level4Watermark(millis int64) uint64 {
	return uint64(max(0, millis/1000-watermarkEpochUnix)) * watermarkRatePerSec
}

// cachedTokenCeiling returns the highest token that a cached lock's block may contain at a wall time, because blocks could
// consume tokens faster than the watermark rises. Every restored cell continues above this ceiling, even if its clock is
// maxClockLagMillis behind. A restored cell therefore grants no blocks for a minute or, below level 5, until watermarkLead is
// used up.
func cachedTokenCeiling(level5 bool, millis int64) locks.Token {
	if !level5 {
		return locks.Token(max(restoreCounterGap/2, level4Watermark(millis)))
	}
	return locks.Token(max(restoreCounterGap/2, Watermark(millis-maxClockLagMillis)))
}

// counterAfterRestore returns the value at which a counter, now at n, continues if this state is restored at the given wall
// time.
func (w wallTime) counterAfterRestore(n uint64, millis int64) uint64 {
	saved, behind := w.maxWallMillis, millis < w.wallMillis
	now := Watermark(w.advanceToRestore(millis))
	if saved == 0 { // the cell has applied no entry yet, so the time of the backup is unknown
		saved = w.maxWallMillis
	}
	// The watermark alone suffices if the counter is below the watermarks of both the backup and the restore. Adding a gap here
	// would put the new cell ahead of the watermark, and so ahead of the next restore. The extra second allows for a cell whose
	// time began just before its counters.
	if !behind && n < now && n <= Watermark(saved+1000) {
		return now
	}
	// A clock is wrong, or the counter was moved ahead on request. It keeps its distance from the watermark, so that a later
	// restore of the same backup still continues higher.
	var elapsed uint64
	if then := Watermark(saved); then != 0 {
		elapsed = now - then
	}
	return max(now, n+restoreCounterGap, min(n+restoreCounterGap+elapsed, MaxAbove))
}
