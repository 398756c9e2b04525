package store

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/record"
)

// Limits of the summary. Its row takes at most about 10 KiB.
const (
	maxSummaryPrefixes    = 128
	maxSummaryPrefixBytes = 64
)

// tableSummary is reserved for the single row of the summary.
const tableSummary Table = 'g'

var summaryRowKey = []byte{0}

// compactionSummary records roughly which keys changed in the history that automatic compaction has dropped. A watch can resume
// before that history if none of its keys changed in it. The summary may report a change that did not happen, but never
// misses one.
//
// An explicit compaction and a restore discard the summary, because clients must notice those.
type compactionSummary struct {
	from     uint64          // the summary covers the dropped revisions from this one on
	prefixes []changedPrefix // sorted; no prefix begins with another
	stored   bool            // the summary has a row; without one it covers nothing
	dirty    bool            // the row is out of date
}

// changedPrefix is the newest dropped revision that changed a key with the prefix.
type changedPrefix struct {
	prefix   string
	revision uint64
}

// Summarized reports whether all history that was dropped from revision from on was dropped automatically, and is covered by
// [Store.MayHaveChanged].
func (s *Store) Summarized(from uint64) bool { return s.summary.stored && from >= s.summary.from }

// MayHaveChanged reports whether a key in the range may have changed between revision from and WatchableFrom. The range is
// given as in a [Query] of the Keys space.
func (s *Store) MayHaveChanged(key, end string, from uint64) bool {
	// Compacted changes count only once they are dropped.
	if !s.Summarized(from) || s.truncatedMillis != nil || s.oldestCompleteRevision() < s.compacted {
		return true
	}
	return slices.ContainsFunc(s.summary.prefixes, func(p changedPrefix) bool {
		inRange := end != "" && p.prefix >= key && (end == Everything || p.prefix < end)
		return p.revision >= from && (inRange || strings.HasPrefix(key, p.prefix))
	})
}

// add records a change that is being dropped. Changes arrive in the order of their revisions.
func (m *compactionSummary) add(key string, revision uint64) {
	if revision < m.from {
		return
	}
	m.dirty = true
	key = key[:min(len(key), maxSummaryPrefixBytes)]
	i, found := m.search(key)
	switch {
	case found:
		m.prefixes[i].revision = revision
	case i > 0 && strings.HasPrefix(key, m.prefixes[i-1].prefix):
		m.prefixes[i-1].revision = revision
	default:
		m.insert(strings.Clone(key), revision) // a substring would keep the whole chunk in memory
		if len(m.prefixes) > maxSummaryPrefixes {
			m.insert(prefixToMerge(m.prefixes), 0)
		}
	}
}

func (m *compactionSummary) search(prefix string) (int, bool) {
	return slices.BinarySearchFunc(m.prefixes, prefix, func(p changedPrefix, prefix string) int { return cmp.Compare(p.prefix, prefix) })
}

// insert adds a prefix, which absorbs the entries that begin with it.
func (m *compactionSummary) insert(prefix string, revision uint64) {
	first, _ := m.search(prefix)
	end := first
	for ; end < len(m.prefixes) && strings.HasPrefix(m.prefixes[end].prefix, prefix); end++ {
		revision = max(revision, m.prefixes[end].revision)
	}
	m.prefixes = slices.Replace(m.prefixes, first, end, changedPrefix{prefix, revision})
}

// prefixToMerge returns the prefix of a few entries to merge. It follows the largest subtree down to its leaves, so that the many
// keys of one application cost the few keys of another no precision. The list has at least two entries.
func prefixToMerge(list []changedPrefix) string {
	first, last, shared := list[0].prefix, list[len(list)-1].prefix, 0
	for first[shared] == last[shared] { // neither begins with the other
		shared++
	}
	var largest []changedPrefix
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].prefix[shared] == list[0].prefix[shared] {
			n++
		}
		if n > len(largest) {
			largest = list[:n]
		}
		list = list[n:]
	}
	if len(largest) == 1 {
		return first[:shared]
	}
	return prefixToMerge(largest)
}

// saveSummary writes the row of the summary if automatic compaction has changed what it covers.
func (t *Tx) saveSummary() {
	m := &t.s.summary
	if !m.dirty && (m.stored || m.from == t.s.WatchableFrom()) {
		return
	}
	b := record.AppendUint(make([]byte, 0, 32*len(m.prefixes)+10), m.from)
	for _, p := range m.prefixes {
		b = record.AppendUint(record.AppendString(b, p.prefix), p.revision)
	}
	t.Set(tableSummary, summaryRowKey, b)
	m.stored, m.dirty = true, false
}

func (t *Tx) discardSummary() {
	if t.s.summary.stored {
		t.Unset(tableSummary, summaryRowKey)
	}
	t.s.summary = compactionSummary{}
}

// loadSummary reads the row of the summary, if the restored store has one.
func (s *Store) loadSummary() error {
	row, ok := s.Row(tableSummary, summaryRowKey)
	if !ok {
		return nil
	}
	r := record.NewReader([]byte(row))
	m := compactionSummary{from: r.Uint(), stored: true}
	for r.Len() > 0 && r.Err() == nil {
		p := changedPrefix{r.String(), r.Uint()}
		if n := len(m.prefixes); n == maxSummaryPrefixes || (n > 0 && !precedes(m.prefixes[n-1].prefix, p.prefix)) {
			r.Fail("prefix %d is out of order or over the limit", n)
		}
		m.prefixes = append(m.prefixes, p)
	}
	if err := r.Done(); err != nil {
		return corruptError("the summary of compacted history cannot be read: %v", err)
	}
	s.summary = m
	return nil
}

// precedes reports whether prefix a may stand before prefix b in a summary.
func precedes(a, b string) bool { return a < b && !strings.HasPrefix(b, a) }
