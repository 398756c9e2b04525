package watch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/ordered"
)

// Limits on watches.
const (
	MaxWatches          = 16_384    // watches in one set
	maxSetKeyBytes      = 16 << 20  // total size of the watched keys of one set
	maxNodeKeyBytes     = 256 << 20 // total size of the watched keys on a node
	maxNodeRangeWatches = 100_000   // range watches on a node
	maxResponseBytes    = 1 << 20   // size of one response, unless a single event is larger
	maxDeliveryBytes    = 2 << 20   // bytes of one revision that a watch gets in one step
	progressInterval    = 5 * time.Second
	eventOverheadBytes  = 48 // estimated size of an event, excluding its key and values
)

// watch is one watch of a set. It is either live, and gets events as they happen, or behind, and replays the history until it
// has caught up.
type watch struct {
	set           *Set
	id            uint64
	space         store.Space
	key, end      string
	isPrefix      bool // the range covers exactly the keys that begin with key
	withPrev      bool
	noPut         bool
	noDelete      bool
	wantsProgress bool

	startRevision     uint64 // the revision that the client requested; 0 means the next revision
	futureStart       uint64 // startRevision if the client allowed it to lie in the future; otherwise 0
	nextRevision      uint64 // the revision to continue from; all earlier events have been delivered
	deliveredEvents   int    // how many events of nextRevision have been delivered, because a large revision takes several steps
	confirmedRevision uint64 // the client has been told that it has all events up to this revision
	live              bool

	skipsCompacted     bool   // the watch may continue past compacted history, see skipCompacted
	unverifiedRevision uint64 // the first skipped revision, until it is proven that the key did not change since; otherwise 0
}

// size returns the bytes that the watch counts toward the memory limits.
func (w *watch) size() int { return len(w.key) + len(w.end) + 128 }

// matchesEvent reports whether an event matches the watch's range and filters, and has not been delivered yet.
func (w *watch) matchesEvent(e *store.Event) bool {
	if e.Space != w.space || e.Revision() < w.nextRevision || (e.Deleted && w.noDelete) || (!e.Deleted && w.noPut) {
		return false
	}
	return w.covers(e.Record.Key)
}

// covers reports whether a key is in the watch's range.
func (w *watch) covers(k string) bool {
	switch w.end {
	case "":
		return k == w.key
	case store.Everything:
		return k >= w.key
	}
	return k >= w.key && k < w.end
}

// Sink receives the events of a [Set], such as the stream of a client.
type Sink interface {
	// CanQueue reports whether the sink can queue the given number of additional bytes.
	CanQueue(bytes int) bool
	// Push queues a response for a watch, and End queues the error that ended a watch.
	Push(id uint64, r *api.WatchResponse)
	End(id uint64, e *api.Error)
}

// Config holds the dependencies of a Hub. Its functions are called on the goroutine that applies log entries.
type Config struct {
	Store func() *store.Store // returns the current store, which a snapshot may have replaced
	// KeyValue encodes a record for clients.
	KeyValue func(space store.Space, rec store.Record) *api.KeyValue
	// Identified is like KeyValue, but includes the identities of holders and leaders. It is used for a [Set] that may see them.
	Identified func(space store.Space, rec store.Record) *api.KeyValue
	Later      func(step func()) // schedules a function to run soon on the same goroutine
	Now        func() time.Duration
	Stall      time.Duration                    // how long a sink may stay full before its lagging watches are ended
	Failed     func(revision uint64, err error) // called if the history cannot be read from the revision

	Delivered func(events int) // metrics hook, called with the number of events sent
	Lagging   func()           // metrics hook, called for each watch that fell too far behind
}

// Hub delivers the store's events to all watches of one cell on this node.
type Hub struct {
	cfg Config
	index
	lastSetID        uint64
	sets             ordered.Map[uint64, *Set] // all sets, by ID
	setsCatchingUp   ordered.Map[uint64, *Set] // the sets that have watches behind and can accept events now
	catchUpScheduled bool                      // a catch-up step is already scheduled
	holderCursor     holderCursor              // the lock holders at the current catch-up position
	largeRevision    largeRevision             // the large revision that watches last caught up with, if any

	lastProgressTime     time.Duration // when watches last got a progress report
	lastProgressRevision uint64        // the revision of the last progress report
}

// NewHub returns a hub without watches.
func NewHub(cfg Config) *Hub {
	return &Hub{cfg: cfg, index: newIndex(), sets: ordered.NewMap[uint64, *Set](), setsCatchingUp: ordered.NewMap[uint64, *Set]()}
}

// Count returns the number of watches.
func (h *Hub) Count() int { return h.count }

// Set holds the watches that share one sink, such as one client stream.
type Set struct {
	// Steady selects the behaviour that compatible APIs, such as etcd's, need:
	//   - Watches wait indefinitely for a slow client. If the history that they need is compacted, they end with COMPACTED,
	//     never with LAGGING.
	//   - A revision that takes several steps is not interleaved with events of other watches.
	//   - Progress is reported even if nothing has changed since the last report.
	Steady bool
	// MaySeeIdentity reports whether the sink may see the identities of lock holders. If nil, it may not.
	MaySeeIdentity func() bool

	hub            *Hub
	id             uint64
	sink           Sink
	watches        map[uint64]*watch
	bytes          int
	catchingUp     []*watch // the watches that have not caught up
	partialWatch   *watch   // in a Steady set, the watch that has received part of a revision; the other watches wait until it has the rest
	stalledSince   time.Duration
	closed         bool
	confirmPending bool   // a Confirm call has not been answered yet
	maxFutureStart uint64 // the highest future start revision among the watches
}

// NewSet returns an empty set of watches that delivers to the sink.
func (h *Hub) NewSet(sink Sink) *Set {
	h.lastSetID++
	s := &Set{hub: h, id: h.lastSetID, sink: sink, watches: map[uint64]*watch{}}
	h.sets.Set(s.id, s)
	return s
}

// Behind returns the number of watches that have not caught up.
func (st *Set) Behind() int { return len(st.catchingUp) }

// Any reports whether the set has any watches.
func (st *Set) Any() bool { return len(st.watches) > 0 }

// Close ends all watches of the set without notifying the sink.
func (st *Set) Close() {
	for _, w := range st.watches {
		st.hub.remove(w)
	}
	clear(st.watches)
	st.catchingUp, st.closed = nil, true
	st.hub.setsCatchingUp.Delete(st.id)
	st.hub.sets.Delete(st.id)
}

func newError(code api.Code, revision uint64, format string, args ...any) *api.Error {
	return &api.Error{Code: code, Message: fmt.Sprintf(format, args...), Definite: true, Revision: revision}
}

// Start starts a watch. The caller must have validated the key and range end, and must queue the returned response before the
// first event.
func (st *Set) Start(id uint64, q *api.WatchRequest) (*api.WatchResponse, *api.Error) {
	h, s := st.hub, st.hub.cfg.Store()
	w := &watch{
		set: st, id: id, space: store.Space(q.GetSpace()), key: string(q.GetKey()), end: string(q.GetRangeEnd()),
		isPrefix: string(q.GetRangeEnd()) == store.PrefixEnd(string(q.GetKey())),
		withPrev: q.GetPrev(), noPut: q.GetNoPut(), noDelete: q.GetNoDelete(), wantsProgress: q.GetProgress(),
		startRevision: q.GetFromRevision(), nextRevision: q.GetFromRevision(),
		skipsCompacted: q.GetSkipCompacted() && q.GetSpace() == api.Space_KEYS,
	}
	if q.GetToCome() {
		w.futureStart = w.startRevision
	}
	if w.nextRevision == 0 {
		w.nextRevision = s.Revision() + 1
	}
	w.confirmedRevision = w.nextRevision - 1
	switch {
	case st.watches[id] != nil:
		return nil, newError(api.Code_INVALID_ARGUMENT, 0, "id: %d is already used by a watch of this stream", id)
	case len(st.watches) >= MaxWatches:
		return nil, newError(api.Code_LIMIT_REACHED, 0, "too many watches on this stream (limit %d)", MaxWatches)
	case st.bytes+w.size() > maxSetKeyBytes:
		return nil, newError(api.Code_LIMIT_REACHED, 0, "the watched keys of this stream total %d bytes (limit %d)",
			st.bytes+w.size(), maxSetKeyBytes)
	case h.bytes+w.size() > maxNodeKeyBytes:
		return nil, newError(api.Code_LIMIT_REACHED, 0, "the watched keys on this node total %d bytes (limit %d)",
			h.bytes+w.size(), maxNodeKeyBytes)
	case w.end != "" && h.rangeWatchCount >= maxNodeRangeWatches:
		return nil, newError(api.Code_LIMIT_REACHED, 0, "too many range watches on this node (limit %d)", maxNodeRangeWatches)
	case !w.skipCompacted(s):
		return nil, h.compactedError(w)
	case w.nextRevision > s.Revision()+1 && !q.GetToCome():
		return nil, newError(api.Code_FUTURE_REVISION, s.Revision(),
			"watch from revision %d: it has not happened yet; the current revision is %d, so the start must be at most %d",
			w.nextRevision, s.Revision(), s.Revision()+1)
	}
	st.watches[id] = w
	st.bytes += w.size()
	st.maxFutureStart = max(st.maxFutureStart, w.futureStart)
	h.account(w, 1)
	started := &api.WatchResponse{Started: true, Revision: min(w.confirmedRevision, s.Revision())}
	if w.nextRevision > s.Revision() {
		h.markLive(w)
	} else {
		h.fallBehind(w)
	}
	return started, nil
}

// Confirm requests a progress report for the whole set. The report has watch ID 0 and the revision up to which all watches have
// received their events. It is sent once no watch is behind, and the store has reached the start of every watch from a future
// revision.
func (st *Set) Confirm() {
	st.confirmPending = true
	st.confirmIfSynced()
}

func (st *Set) confirmIfSynced() {
	if !st.confirmPending || st.closed || len(st.catchingUp) > 0 {
		return
	}
	revision := st.hub.cfg.Store().Revision()
	if st.maxFutureStart > revision { // the watch with that start revision may have ended
		st.maxFutureStart = 0
		for _, w := range st.watches {
			st.maxFutureStart = max(st.maxFutureStart, w.futureStart)
		}
	}
	if st.maxFutureStart <= revision {
		st.confirmPending = false
		st.sink.Push(0, &api.WatchResponse{Revision: revision})
	}
}

// Cancel ends a watch, if it exists.
func (st *Set) Cancel(id uint64) {
	if w := st.watches[id]; w != nil {
		st.hub.endWatch(w, nil)
	}
}

// endWatch removes a watch, and sends the error e to its sink. e is nil if the client cancelled the watch.
func (h *Hub) endWatch(w *watch, e *api.Error) {
	st := w.set
	h.remove(w)
	delete(st.watches, w.id)
	st.bytes -= w.size()
	if st.partialWatch == w {
		st.partialWatch = nil
	}
	if i := slices.Index(st.catchingUp, w); i >= 0 {
		st.catchingUp = slices.Delete(st.catchingUp, i, i+1)
	}
	if e != nil {
		st.sink.End(w.id, e)
	}
}

// Changes sends new events to live watches.
func (h *Hub) Changes(events []store.Event) {
	if len(events) == 0 || h.count == 0 {
		return
	}
	large := len(events) > maxCatchUpWork // a large batch is delivered in catch-up steps
	// 1. Collect the events that each watch wants, in order.
	wanted := map[*watch][]int{}
	var order []*watch
	var needs []holderNeed
	for i := range events {
		h.forEachCandidate(&events[i], func(w *watch) {
			if w.matchesEvent(&events[i]) {
				if wanted[w] == nil {
					order = append(order, w)
				} else if large {
					return
				}
				wanted[w] = append(wanted[w], i)
				if w.space == store.Locks {
					if needs == nil {
						needs = make([]holderNeed, len(events))
					}
					needs[i] |= w.holderNeeds()
				}
			}
		})
	}
	if needs != nil {
		l := holderCursor{HolderLists: h.cfg.Store().HoldersBefore(events)}
		events = l.attachHolders(events, needs)
	}
	// 2. Make one delivery to each watch.
	slices.SortFunc(order, compareWatches)
	revision := h.cfg.Store().Revision()
	var encoded encodedEventCache
	for _, w := range order {
		last := wanted[w][len(wanted[w])-1]
		if large || last >= len(events) || w.blockedByPartialRevision() || !w.set.canDeliver(estimateSize(events, wanted[w])) {
			w.nextRevision = max(w.nextRevision, events[0].Revision()) // the watch was live, so it has missed no earlier event
			h.fallBehind(w)
			continue
		}
		h.deliver(w, events, wanted[w], &encoded, revision)
	}
}

// blockedByPartialRevision reports whether another watch of the set must first receive the rest of a revision.
func (w *watch) blockedByPartialRevision() bool {
	return w.set.partialWatch != nil && w.set.partialWatch != w
}

// canDeliver reports whether the sink can take the given number of bytes in one step.
func (st *Set) canDeliver(bytes int) bool {
	return bytes <= maxDeliveryBytes && st.sink.CanQueue(bytes)
}

// estimateSize returns the approximate encoded size of the events at the given indexes.
func estimateSize(events []store.Event, indexes []int) (n int) {
	for _, i := range indexes {
		e := &events[i]
		n += eventOverheadBytes + len(e.Record.Key) + len(e.Record.Value) + len(e.Prev.Value)
	}
	return n
}

// deliver sends a watch its events, in as few responses as their size allows, and confirms
// that it has everything up to a revision.
func (h *Hub) deliver(w *watch, events []store.Event, indexes []int, encoded *encodedEventCache, upTo uint64) {
	form := eventFormatOf(w)
	cache := encoded.forFormat(form, len(events))
	r := &api.WatchResponse{}
	size := 0
	for n, i := range indexes {
		e := &events[i]
		if cache[i] == nil {
			cache[i] = h.encodeEvent(e, form)
		}
		r.Events = append(r.Events, cache[i])
		size += cache[i].SizeVT() + 8
		if last := n == len(indexes)-1; size >= maxResponseBytes && !last {
			// Do not confirm a revision whose remaining events follow in the next response.
			r.Revision = e.Revision() - 1
			if events[indexes[n+1]].Revision() > e.Revision() {
				r.Revision = e.Revision()
			}
			w.set.sink.Push(w.id, r)
			r, size = &api.WatchResponse{}, 0
		}
	}
	r.Revision = upTo
	w.set.sink.Push(w.id, r)
	w.nextRevision, w.confirmedRevision = max(w.nextRevision, upTo+1), max(w.confirmedRevision, upTo)
	h.cfg.Delivered(len(indexes))
}

// eventFormat selects the optional parts of an encoded event.
type eventFormat struct {
	withPrev       bool // include the previous record
	withIdentities bool // include the identities of holders and leaders
}

func eventFormatOf(w *watch) eventFormat {
	return eventFormat{w.withPrev, w.space != store.Keys && w.set.MaySeeIdentity != nil && w.set.MaySeeIdentity()}
}

// encodedEventCache holds encoded events by format, so that watches with the same format share them.
type encodedEventCache map[eventFormat][]*api.WatchEvent

func (x *encodedEventCache) forFormat(f eventFormat, events int) []*api.WatchEvent {
	if (*x)[f] == nil {
		if *x == nil {
			*x = encodedEventCache{}
		}
		(*x)[f] = make([]*api.WatchEvent, events)
	}
	return (*x)[f]
}

// encodeEvent converts a store event to its wire form.
func (h *Hub) encodeEvent(e *store.Event, f eventFormat) *api.WatchEvent {
	encode := h.cfg.KeyValue
	if f.withIdentities {
		encode = h.cfg.Identified
	}
	out := &api.WatchEvent{Deleted: e.Deleted, Kv: encode(e.Space, e.Record), UnixMs: e.Millis}
	if f.withPrev && e.Prev.Exists() {
		out.Prev = encode(e.Space, e.Prev)
	}
	return out
}

// sendProgress tells a watch's client that it has all events up to a revision, if the client requested progress reports and does
// not know yet. A report is sent right after catching up, because clients that read the history wait for its end. A watch from a
// future revision gets no report before that revision.
func (h *Hub) sendProgress(w *watch, revision uint64) {
	if !w.wantsProgress || w.startRevision > revision || w.confirmedRevision > revision ||
		(w.confirmedRevision == revision && !w.set.Steady) {
		return
	}
	w.nextRevision, w.confirmedRevision = max(w.nextRevision, revision+1), revision
	w.set.sink.Push(w.id, &api.WatchResponse{Revision: revision})
}

// Sweep ends the lagging watches of clients that have not read for Config.Stall, and sends periodic progress reports.
func (h *Hub) Sweep(now time.Duration) {
	if now-h.largeRevision.usedAt >= largeRevisionTTL {
		h.largeRevision = largeRevision{}
	}
	for _, st := range ordered.All(h.sets) {
		st.confirmIfSynced() // the store may have reached a future start revision
		if len(st.catchingUp) > 0 && !st.Steady && st.stalledSince != 0 && now-st.stalledSince >= h.cfg.Stall {
			for _, w := range slices.Clone(st.catchingUp) {
				h.endLaggingWatch(w)
			}
			st.stalledSince = 0
			h.setsCatchingUp.Delete(st.id)
		}
	}
	if now-h.lastProgressTime >= progressInterval {
		h.lastProgressTime = now
		h.broadcastProgress()
	}
}

// broadcastProgress sends a progress report to all live watches that requested reports.
func (h *Hub) broadcastProgress() {
	h.lastProgressRevision = h.cfg.Store().Revision()
	for _, st := range ordered.All(h.sets) {
		if st.partialWatch != nil || !st.sink.CanQueue(0) {
			continue
		}
		var due []*watch
		for _, w := range st.watches {
			if w.live && w.wantsProgress {
				due = append(due, w)
			}
		}
		slices.SortFunc(due, compareWatches)
		for _, w := range due {
			h.sendProgress(w, h.lastProgressRevision)
		}
	}
}

// Compacted sends progress reports if the history was compacted beyond the last reported revision. Otherwise the client of a
// quiet watch could not resume on another connection, although it has missed nothing.
func (h *Hub) Compacted() {
	if h.count > 0 && h.cfg.Store().WatchableFrom() > h.lastProgressRevision+1 {
		h.broadcastProgress()
	}
}

// Review calls check for each watch, and ends the watch with the error that check returns, if any.
func (st *Set) Review(check func(space api.Space, key, end string) *api.Error) {
	for _, w := range st.sortedWatches() {
		if e := check(api.Space(w.space), w.key, w.end); e != nil {
			st.hub.endWatch(w, e)
		}
	}
}

// sortedWatches returns the set's watches, sorted by ID.
func (st *Set) sortedWatches() []*watch {
	return slices.SortedFunc(maps.Values(st.watches), compareWatches)
}

// compareWatches orders watches by ID, then by set.
func compareWatches(a, b *watch) int {
	return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.set.id, b.set.id))
}
