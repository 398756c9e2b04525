package machine

import (
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// wallTime is the cell's calendar time, which is shown to users and drives job periods and history retention. No session or lock
// deadline depends on it. The leader proposes the time on which a majority of the nodes' clocks agree. It never goes back in
// small steps; only an explicit correction can set it back.
type wallTime struct {
	wallMillis       int64 // Unix time of the last entry
	maxWallMillis    int64 // the highest wallMillis so far; restores derive their counters from it
	correctionMillis int64 // the sum of all corrections: see CorrectionMillis
	corrections      []clockCorrection
}

// clockCorrection records one correction of the wall time. Timestamps that were written up to its revision are off by the
// corrections since then.
type clockCorrection struct {
	revision          uint64 // the store's revision when the correction was made
	totalBeforeMillis int64  // the sum of all earlier corrections
}

// maxClockCorrections is how many of the newest corrections are kept. A change of less than minCorrectionMillis is not recorded
// as a correction; such changes occur in entries that were proposed after a correction, but before it was applied.
const (
	maxClockCorrections = 8
	minCorrectionMillis = 1000
)

// advanceWallTime applies the wall time in an entry's header. It reports whether the time went back.
func (w *wallTime) advanceWallTime(h *Header, revision uint64) (back bool) {
	if h.Corrects {
		back = h.Millis < w.wallMillis
		if by := h.Millis - w.wallMillis - int64(h.Elapsed/sessions.Millisecond); w.wallMillis != 0 && max(by, -by) >= minCorrectionMillis {
			w.corrections = append(w.corrections[max(0, len(w.corrections)+1-maxClockCorrections):],
				clockCorrection{revision, w.correctionMillis})
			w.correctionMillis += by
		}
		w.wallMillis = h.Millis
	}
	w.wallMillis = max(w.wallMillis, h.Millis)
	w.maxWallMillis = max(w.maxWallMillis, w.wallMillis)
	return back
}

// advanceToRestore advances the wall time to the time of a restore, and returns the time from which the restored counters are
// derived. Neither time goes back.
func (w *wallTime) advanceToRestore(millis int64) (from int64) {
	w.maxWallMillis += max(0, millis-w.wallMillis)
	w.wallMillis = max(w.wallMillis, millis)
	return w.maxWallMillis
}

// correctionSince returns the sum of the wall time corrections after a revision, in milliseconds.
func (w *wallTime) correctionSince(revision uint64) int64 {
	for _, s := range w.corrections {
		if revision <= s.revision {
			return w.correctionMillis - s.totalBeforeMillis
		}
	}
	return 0
}

// WallMillis returns the wall time of the last entry, in Unix milliseconds.
func (w *wallTime) WallMillis() int64 { return w.wallMillis }

// CorrectionMillis returns the sum of all corrections of the wall time, in milliseconds. A period in which no node ran counts as a
// correction.
func (w *wallTime) CorrectionMillis() int64 { return w.correctionMillis }

// appendFields appends the retained corrections to the field block of the metadata row.
func (w *wallTime) appendFields(block []byte) []byte {
	if len(w.corrections) == 0 && w.maxWallMillis == w.wallMillis {
		return block
	}
	b := record.AppendInt(nil, sessions.Time(w.maxWallMillis))
	b = record.AppendInt(b, sessions.Time(w.correctionMillis))
	for _, s := range w.corrections {
		b = record.AppendInt(record.AppendUint(b, s.revision), sessions.Time(s.totalBeforeMillis))
	}
	return record.AppendField(block, record.WallSteps, b)
}

func (w *wallTime) readField(f record.Field, r *record.Reader) bool {
	if f != record.WallSteps {
		return false
	}
	w.maxWallMillis, w.correctionMillis = r.Int(), r.Int()
	for r.Len() > 0 && r.Err() == nil {
		w.corrections = append(w.corrections, clockCorrection{r.Uint(), r.Int()})
	}
	return true
}
