package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Bounds of what is shown of one session or lock, and of one answer.
const (
	MaxShown     = 1000
	maxPageBytes = 2 << 20
)

// inspection answers requests that read the state, and encodes records for clients. It
// changes nothing.
type inspection struct{ *loop }

// until returns the milliseconds until a deadline.
func (in *inspection) until(t sessions.Time) uint64 {
	return max(1, millis(t-in.machine().Now())) // 0 means no deadline
}

// left returns the milliseconds until the cell ends a grant; 0: it has no end, or has ended.
func (in *inspection) left(h *locks.Hold) uint64 {
	if h.Ends() <= in.machine().Now() {
		return 0
	}
	return in.until(h.Ends())
}

// leftMillis is millis of a time that is bounded if it is not 0.
func leftMillis(d sessions.Duration) uint64 {
	if d == 0 {
		return 0
	}
	return max(1, millis(d))
}

func millis(d sessions.Duration) uint64 { return uint64(max(0, d) / sessions.Millisecond) }

// Bounds of one step of a long answer. The consensus has a turn after each step, so that a
// listing of a million records delays nobody by more than a few milliseconds.
const (
	MaxVisited = 10_000    // records that are looked at
	fewVisited = 1000      // and those without waiting in the line
	MaxEncoded = 128 << 10 // bytes that are encoded
)

// listPage is the part of a listing that one answer has. It may take several steps.
type listPage[T interface{ SizeVT() int }] struct {
	limit int
	list  []T
	size  int
	more  bool // there are others

	visited, encoded int // in this step
}

// sizeOfPage estimates the size of a page with so many entries.
func sizeOfPage(limit int) int { return min(limit*lockExtra, maxPageBytes) }

// begin begins a step.
func (p *listPage[T]) begin() { p.visited, p.encoded = 0, 0 }

// look counts records that are looked at, and reports whether the step has room for them.
func (p *listPage[T]) look(records int) bool {
	fits := p.visited == 0 || p.visited+records <= MaxVisited && p.encoded < MaxEncoded
	p.visited += records
	return fits
}

// add adds an entry, and reports whether the page had room for it.
func (p *listPage[T]) add(info T) bool {
	n := info.SizeVT() + 8
	if len(p.list) >= p.limit || p.size+n > maxPageBytes && len(p.list) > 0 {
		p.more = true
		return false
	}
	p.list = append(p.list, info)
	p.size += n
	p.encoded += n
	return true
}

// walk is a page of a listing of a space in progress.
type walk[T interface{ SizeVT() int }] struct {
	c     *Call
	space store.Space
	// show encodes a record; ok is false if it is not listed.
	show   func(store.Record) (info T, ok bool)
	answer func(list []T, more bool, revision uint64) *api.Response

	listPage[T]
	from, end string
}

// start checks the request and starts the page.
func (w *walk[T]) start(in *inspection, q interface {
	GetLimit() uint32
	GetPrefix() string
	GetAfter() string
}) {
	limit, e := pageOf(q.GetLimit())
	if e == nil {
		e = checkPrefix("prefix", q.GetPrefix())
	}
	if e == nil {
		e = checkPrefix("after", q.GetAfter())
	}
	if e != nil {
		in.refuse(w.c, e)
		return
	}
	w.limit = limit
	w.from, w.end = q.GetPrefix(), store.PrefixEnd(q.GetPrefix())
	if after := q.GetAfter(); after != "" && after+"\x00" > w.from {
		w.from = after + "\x00"
	}
	in.reads.then(w.c, func() { in.room(w.c, sizeOfPage(limit), func() { w.step(in) }) })
}

// step continues the page.
func (w *walk[T]) step(in *inspection) {
	s, unfinished := in.machine().Store(), false
	w.begin()
	s.Visit(store.Query{Space: w.space, Key: w.from, End: w.end}, func(rec store.Record) bool {
		if !w.look(1) {
			w.from, unfinished = rec.Key, true
			return false
		}
		info, ok := w.show(rec)
		return !ok || w.add(info)
	})
	if unfinished {
		in.goOn(w.c, func() { w.step(in) })
		return
	}
	in.reply(w.c, w.answer(w.list, w.more, s.Revision()))
}
