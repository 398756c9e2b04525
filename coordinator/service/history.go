package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// maxHistoryStepRevisions limits the revisions that one step reads. Each revision may need a chunk of the history decompressed.
const maxHistoryStepRevisions = 256

// historyReader collects one page of the tenures of a lock or election as of one revision. It reads only the revisions that changed
// that name, in steps:
//
//  1. Follow the previous revisions of the name's record, until enough tenures have begun or the retained history ends.
//  2. Pass the changes of those revisions to the collector, oldest first.
type historyReader struct {
	call    *Call
	space   store.Space
	name    string
	page    historyPage
	tenures tenureCollector

	revision uint64       // the store's revision when the read began
	current  store.Record // the name's record at that revision

	earlier   uint64   // the revision that step 1 reads next; 0 once step 1 is complete
	later     int      // the tenures that ended after the revision earlier, or have not ended
	inPage    bool     // step 1 has passed the beginnings of the tenures that belong to earlier pages
	hasOlder  bool     // step 1 has stopped before the end of the retained history
	revisions []uint64 // the revisions that step 2 has yet to read, newest first
	seeded    bool     // the collector has the record from before its first change
}

// tenureCollector reconstructs tenures from the successive records of one lock or election.
type tenureCollector interface {
	// countTenures returns how many tenures ended with a record, and how many are in progress. newest is the last token that was granted.
	countTenures(rec store.Record) (ended, active int, newest locks.Token)
	// reset discards all records and events that the collector has received.
	reset()
	// setInitialRecord receives the record as it was before the first event.
	setInitialRecord(rec store.Record)
	// addTenureEnd receives the record of a lock holder whose tenure ends with the next event.
	addTenureEnd(rec store.Record)
	addEvent(e *store.Event)
	// buildResponse returns the page. hasOlder is set if there are older records than those that the collector has received.
	buildResponse(compacted, revision uint64, hasOlder bool, see identityFilter) *api.Response
}

func (in *queryHandler) lockHistory(c *Call, q *api.LockHistoryRequest) {
	in.beginHistory(c, store.Locks, q, func(p historyPage) tenureCollector { return newLockTenures(q.GetName(), p, in.eventLoop) })
}

func (in *queryHandler) electionHistory(c *Call, q *api.ElectionHistoryRequest) {
	in.beginHistory(c, store.Elections, q, func(p historyPage) tenureCollector { return newLeaderTenures(q.GetName(), p, in.eventLoop) })
}

func (in *queryHandler) beginHistory(c *Call, space store.Space, q interface {
	GetName() string
	GetLimit() uint32
	GetPage() string
}, newCollector func(historyPage) tenureCollector) {
	page, e := decodeHistoryPage(q.GetLimit(), q.GetPage())
	if e == nil {
		e = checkName("name", q.GetName())
	}
	if e != nil {
		in.reject(c, e)
		return
	}
	in.reads.runAfterCatchUp(c, func() {
		s := in.machine().Store()
		h := &historyReader{call: c, space: space, name: q.GetName(), page: page, tenures: newCollector(page), revision: s.Revision()}
		h.current, _ = s.Get(space, h.name)
		h.earlier = h.current.Mod
		if page.revision != 0 {
			h.earlier = min(h.earlier, page.revision)
		}
		in.continueHistory(h)
	})
}

// continueHistory reads the next batch of revisions, and responds after the last one.
func (in *queryHandler) continueHistory(h *historyReader) {
	s := in.machine().Store()
	examinedLimit := s.Examined() + MaxVisited
	for read := 0; h.earlier != 0 || len(h.revisions) > 0; read++ {
		switch {
		case read == maxHistoryStepRevisions || s.Examined() >= examinedLimit:
			in.scheduleNextStep(h.call, func() { in.continueHistory(h) })
			return
		case h.earlier != 0:
			h.findEarlierRevision(s)
		default:
			h.collectOldestRevision(s)
		}
	}
	if !h.seeded && h.current.Exists() { // the record did not change within the retained history
		h.tenures.setInitialRecord(h.current)
	}
	in.reply(h.call, h.tenures.buildResponse(s.Compacted(), h.revision, h.hasOlder, in.authorizer.identityFilterFor(h.call)))
}

// findEarlierRevision takes step 1 for one revision.
func (h *historyReader) findEarlierRevision(s *store.Store) {
	revision := h.earlier
	h.earlier = 0
	if revision < s.WatchableFrom() {
		return
	}
	for _, e := range s.ChangesAt(revision) {
		if !h.isOwnChange(&e) {
			continue
		}
		ended, active, newest := h.tenures.countTenures(e.Record)
		if !h.inPage { // the count of the page's tenures starts here at the earliest
			h.later, h.inPage = active, h.page.includes(newest)
		}
		// The newest tenures have the highest tokens, so a tenure that began up to this revision cannot displace a later one.
		h.hasOlder = h.later-active >= h.page.limit
		if !h.hasOlder {
			h.revisions, h.earlier, h.later = append(h.revisions, revision), e.Prev.Mod, h.later+ended
		}
		return
	}
}

// collectOldestRevision takes step 2 for one revision.
func (h *historyReader) collectOldestRevision(s *store.Store) {
	last := len(h.revisions) - 1
	revision := h.revisions[last]
	h.revisions = h.revisions[:last]
	if revision < s.WatchableFrom() { // Compaction has overtaken the read, which would miss the ends of tenures.
		h.tenures.reset()
		h.seeded, h.hasOlder = false, false
		return
	}
	for _, e := range s.ChangesAt(revision) {
		switch {
		case e.Space == store.Holders && e.Deleted && h.space == store.Locks && store.HeldLock(e.Prev) == h.name:
			h.tenures.addTenureEnd(e.Prev)
		case h.isOwnChange(&e):
			if !h.seeded && e.Prev.Exists() {
				h.tenures.setInitialRecord(e.Prev)
			}
			h.seeded = true
			h.tenures.addEvent(&e)
		}
	}
}

// isOwnChange reports whether an event wrote the name's record. A revision writes that record at most once.
func (h *historyReader) isOwnChange(e *store.Event) bool {
	return e.Space == h.space && e.Record.Key == h.name && !e.Deleted
}
