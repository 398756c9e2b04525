package webui

import (
	"slices"
	"strconv"

	"github.com/conch-lock/conch/coordinator/store"
)

const (
	// versionRows is the number of versions on one page of a key's history.
	versionRows = 50
	// maxPreviewBytes is how much of each value the stream carries. The browser reads a whole value through the JSON API.
	maxPreviewBytes = 120
	// One step on the event loop reads at most this much of the store's history, but always a whole revision.
	maxEventsPerStep     = 1000
	maxEventBytesPerStep = 4 << 20
)

// versionRow is one put or delete of a key.
type versionRow struct {
	Revision jsonID `json:"revision"`
	Millis   int64  `json:"time,omitempty"` // Unix milliseconds; 0 if the write itself has been compacted
	Deleted  bool   `json:"deleted,omitempty"`
	Version  jsonID `json:"version,omitempty"`
	Size     int    `json:"size"`              // of the whole value, in bytes
	Preview  []byte `json:"preview,omitempty"` // the first bytes of the value
}

func newVersionRow(r store.Record, millis int64, deleted bool) versionRow {
	return versionRow{
		Revision: jsonID(r.Mod), Millis: millis, Deleted: deleted, Version: jsonID(r.Version),
		Size: len(r.Value), Preview: []byte(r.Value[:min(len(r.Value), maxPreviewBytes)]),
	}
}

// keySummary is the data of the key view besides its table of versions.
type keySummary struct {
	ModRevision       jsonID `json:"modified,omitempty"`  // 0 if the key does not exist
	CompactedRevision jsonID `json:"compacted,omitempty"` // the oldest revision that can be read
}

// keyHistory collects one page of a key's versions. It reads the parts of the retained history that changed the key once, and then
// only reads new events. The JSON API cannot do this: it has no watch, and a range read finds neither deletes nor times.
type keyHistory struct {
	key            string
	beforeRevision uint64 // only versions below this revision are on the page; 0 means the newest versions

	next  uint64       // the first revision that has not been scanned
	rows  []versionRow // at most versionRows, oldest first
	older int          // number of versions before rows
	newer int          // number of versions after rows
}

// scanStep reads the next events of the store's history, and reports whether it has reached the current revision.
func (h *keyHistory) scanStep(s *store.Store) (complete bool) {
	if first := max(s.Compacted()+1, s.WatchableFrom()); h.next < first { // first step, or compaction has overtaken the scan
		*h = keyHistory{key: h.key, beforeRevision: h.beforeRevision, next: first}
	}
	events, next, err := s.Since(s.SkipToKey(h.key, h.next), maxEventsPerStep, maxEventBytesPerStep)
	if err != nil {
		panic("page: " + err.Error()) // cannot happen: h.next is not below WatchableFrom
	}
	for i := range events {
		if e := &events[i]; e.Space == store.Keys && e.Record.Key == h.key {
			h.addCompactedVersion(e.Prev)
			h.add(newVersionRow(e.Record, e.Millis, e.Deleted))
		}
	}
	h.next = next
	if next <= s.Revision() {
		return false
	}
	current, _ := s.Get(store.Keys, h.key)
	h.addCompactedVersion(current)
	h.dropCompactedRows(jsonID(s.Compacted()))
	return true
}

// dropCompactedRows removes the versions that were deleted or overwritten at or before the compacted revision.
func (h *keyHistory) dropCompactedRows(compacted jsonID) {
	for len(h.rows) > 0 && h.rows[0].Revision <= compacted {
		h.older = 0
		if !h.rows[0].Deleted && (len(h.rows) == 1 || h.rows[1].Revision > compacted) {
			return
		}
		h.rows = slices.Delete(h.rows, 0, 1)
	}
}

// addCompactedVersion adds the record that the key had at the start of the retained history, unless a version was already found.
func (h *keyHistory) addCompactedVersion(r store.Record) {
	if r.Exists() && len(h.rows)+h.newer == 0 {
		h.add(newVersionRow(r, 0, false))
	}
}

func (h *keyHistory) add(row versionRow) {
	if h.beforeRevision != 0 && uint64(row.Revision) >= h.beforeRevision {
		h.newer++
		return
	}
	if len(h.rows) == versionRows {
		h.rows = slices.Delete(h.rows, 0, 1)
		h.older++
	}
	h.rows = append(h.rows, row)
}

// addTo adds the key's summary and its versions, newest first, to a frame.
func (h *keyHistory) addTo(f *frame, s *store.Store) {
	current, _ := s.Get(store.Keys, h.key)
	f.objects["key"] = keySummary{ModRevision: jsonID(current.Mod), CompactedRevision: jsonID(s.Compacted())}
	versions := &table{total: h.older + len(h.rows) + h.newer, firstRow: h.newer}
	for _, row := range slices.Backward(h.rows) {
		versions.add(strconv.FormatUint(uint64(row.Revision), 10), row)
	}
	f.tables["versions"] = versions
}
