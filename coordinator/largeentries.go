package coordinator

import (
	"bytes"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

const (
	// largeEntryBytes is the size from which an entry's commit is timed.
	largeEntryBytes = 64 << 10
	// largeEntryWarningInterval is the minimum time between two warnings about large entries of a cell.
	largeEntryWarningInterval = time.Minute
	// largeEntryTimeout is how long a timed entry is awaited. An entry of a deposed leader may never be committed.
	largeEntryTimeout = 30 * time.Second
)

// largeEntryTimer measures how long this node's large entries take to commit, one entry at a time.
type largeEntryTimer struct {
	entry      []byte // the entry that is being timed, or nil
	proposedAt time.Duration
	quietUntil time.Duration // no entry is timed before then
}

// recordProposed starts to time the first large entry among the payloads, unless an entry is being timed already.
func (t *largeEntryTimer) recordProposed(now time.Duration, payloads [][]byte) {
	if t.entry != nil && now-t.proposedAt > largeEntryTimeout {
		t.entry = nil
	}
	for _, p := range payloads {
		if t.entry == nil && len(p) >= largeEntryBytes && now >= t.quietUntil {
			t.entry, t.proposedAt = p, now
		}
	}
}

// takeCommitted returns the size of the timed entry if it is among the committed entries, and otherwise 0.
func (t *largeEntryTimer) takeCommitted(entries []raftnode.Entry) int {
	if t.entry == nil {
		return 0
	}
	for _, e := range entries {
		if bytes.Equal(e.Data, t.entry) {
			t.entry = nil
			return len(e.Data)
		}
	}
	return 0
}

// warnOfSlowLargeEntry logs a warning if a large entry took more than a third of the cell's shortest TTL to commit. Keep-alives are
// log entries too, and wait behind such an entry.
func (s *cellServer) warnOfSlowLargeEntry(committed []raftnode.Entry) {
	size := s.largeEntries.takeCommitted(committed)
	if size == 0 {
		return
	}
	now, sessions := s.cfg.hostNow(), s.cell.Machine().Sessions()
	took, ttl := now-s.largeEntries.proposedAt, time.Duration(sessions.ShortestTTL())*time.Microsecond
	if sessions.Len() == 0 || took <= ttl/3 {
		return
	}
	s.largeEntries.quietUntil = now + largeEntryWarningInterval
	s.log.Warn().Int("bytes", size).Int64("commit_ms", took.Milliseconds()).Int64("shortest_ttl_ms", ttl.Milliseconds()).
		Msg("a large write delayed the keep-alives of its cell; keep large values in a cell of their own, or use a longer TTL")
}
