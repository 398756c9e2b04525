package service

import (
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"time"
)

// MaxShown limits the entries that are listed for one session, lock or election. maxPageBytes limits the size of one page of a
// listing.
const (
	MaxShown = 1000
	// MaxResponseBytes is the size of the largest single response.
	MaxResponseBytes = 3 << 20
	maxPageBytes     = 2 << 20
)

// queryHandler serves read-only requests, and encodes records for clients.
type queryHandler struct {
	*eventLoop
	clockWaitEnd time.Duration // until when reads wait for the missing clocks; 0 if none has waited since the clocks went missing
}

// millisUntil returns the milliseconds until a deadline, and at least 1.
func (in *queryHandler) millisUntil(t sessions.Time) uint64 {
	return max(1, millis(t-in.machine().Now())) // 0 means no deadline
}

// holdRemainingMillis returns the time until a grant reaches its maximum hold time. It returns 0 if there is no maximum, or if
// it has passed.
func (in *queryHandler) holdRemainingMillis(h *locks.Hold) uint64 {
	if h.Ends() <= in.machine().Now() {
		return 0
	}
	return in.millisUntil(h.Ends())
}

// optionalMillis converts an optional duration to milliseconds. Only 0, which means unset, converts to 0.
func optionalMillis(d sessions.Duration) uint64 {
	if d == 0 {
		return 0
	}
	return max(1, millis(d))
}

func millis(d sessions.Duration) uint64 { return uint64(max(0, d) / sessions.Millisecond) }

// Limits on one step of a large response. Raft gets to run after each step, so listing a million records delays other work by at
// most a few milliseconds.
const (
	MaxVisited       = 10_000    // records scanned in one step
	maxVisitedInline = 1000      // records scanned in the first step, which skips the fair queue
	MaxEncoded       = 128 << 10 // bytes encoded in one step
)

// listPage accumulates one page of a listing, possibly over several steps.
type listPage[T interface{ SizeVT() int }] struct {
	limit     int
	list      []T
	sizeBytes int
	hasMore   bool // more entries follow this page

	stepVisited, stepEncodedBytes int // reset by beginStep
}

// estimatePageBytes estimates the size of a page with limit entries.
func estimatePageBytes(limit int) int { return min(limit*lockOverheadBytes, maxPageBytes) }

// beginStep resets the work counters for a new step.
func (p *listPage[T]) beginStep() { p.stepVisited, p.stepEncodedBytes = 0, 0 }

// countVisited counts scanned records, and reports whether they fit into the current step.
func (p *listPage[T]) countVisited(records int) bool {
	fits := p.stepVisited == 0 || (p.stepVisited+records <= MaxVisited && p.stepEncodedBytes < MaxEncoded)
	p.stepVisited += records
	return fits
}

// add appends an entry if it fits into the page, and reports whether it did.
func (p *listPage[T]) add(info T) bool {
	n := info.SizeVT() + 8
	if len(p.list) >= p.limit || (p.sizeBytes+n > maxPageBytes && len(p.list) > 0) {
		p.hasMore = true
		return false
	}
	p.list = append(p.list, info)
	p.sizeBytes += n
	p.stepEncodedBytes += n
	return true
}

// spaceListing is the state of a request that lists one page of locks or elections.
type spaceListing[T interface{ SizeVT() int }] struct {
	call  *Call
	space store.Space
	// encodeRecord encodes a record for the listing. ok is false if the record is skipped.
	encodeRecord  func(store.Record) (info T, ok bool)
	buildResponse func(list []T, more bool, revision uint64) *api.Response

	listPage[T]
	from, end string
}

// start validates the request, and begins the listing after a linearizable read.
func (w *spaceListing[T]) start(in *queryHandler, q interface {
	GetLimit() uint32
	GetPrefix() string
	GetAfter() string
}) {
	limit, e := pageLimit(q.GetLimit())
	if e == nil {
		e = checkPrefix("prefix", q.GetPrefix())
	}
	if e == nil {
		e = checkPrefix("after", q.GetAfter())
	}
	if e != nil {
		in.reject(w.call, e)
		return
	}
	w.limit = limit
	w.from, w.end = q.GetPrefix(), store.PrefixEnd(q.GetPrefix())
	if after := q.GetAfter(); after != "" && after+"\x00" > w.from {
		w.from = after + "\x00"
	}
	in.reads.runAfterCatchUp(w.call, func() { in.withResponseMemory(w.call, estimatePageBytes(limit), func() { w.continueListing(in) }) })
}

// continueListing scans the next batch of records, and responds once the page is complete.
func (w *spaceListing[T]) continueListing(in *queryHandler) {
	s, unfinished := in.machine().Store(), false
	w.beginStep()
	s.Visit(store.Query{Space: w.space, Key: w.from, End: w.end}, func(rec store.Record) bool {
		if !w.countVisited(1) {
			w.from, unfinished = rec.Key, true
			return false
		}
		rec.Key = strings.Clone(rec.Key) // a response that waits for a slow client must not pin blocks of the store
		info, ok := w.encodeRecord(rec)
		return !ok || w.add(info)
	})
	if unfinished {
		in.scheduleNextStep(w.call, func() { w.continueListing(in) })
		return
	}
	in.reply(w.call, w.buildResponse(w.list, w.hasMore, s.Revision()))
}
