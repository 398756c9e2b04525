package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/coordinator/store"
)

// watchClient runs a client's watches and range reads on a separate stream, in runs with Watching. After a broken connection, its
// watches resume at any node, from the last revision that they delivered.
type watchClient struct {
	c      *client
	rng    *rand.Rand
	at     *stream // nil: it is not connected
	sights []*watchedRange
}

// watchedRange is a range that a client watches.
type watchedRange struct {
	space    store.Space
	key, end string
	prev     bool   // whether the watch requests previous records
	id       uint64 // of its watch; 0: there is none
	asked    time.Duration
	on       bool // its watch has started

	known    bool   // complete and next are set
	complete uint64 // revision up to which it has shown everything
	next     int    // place in the history of the next event
}

func newWatchClient(c *client) *watchClient {
	v := &watchClient{c: c, rng: c.w.newRNG(rngWatches, uint64(c.id))}
	for range 1 + v.rng.IntN(2) {
		v.sights = append(v.sights, v.randomWatch())
	}
	c.w.after(randomDuration(v.rng, time.Second, 3*time.Second), v.maintainWatches)
	return v
}

// randomRange returns a random range of names: a single name, several names, a prefix, or an open-ended range.
func randomRange(rng *rand.Rand) (space store.Space, key, end string) {
	stems := [...]string{store.Keys: "key-", store.Locks: "lock-", store.Elections: "election-"}
	space = [...]store.Space{store.Keys, store.Keys, store.Locks, store.Elections}[rng.IntN(4)]
	stem, first := stems[space], rng.IntN(3)
	key = fmt.Sprint(stem, first)
	switch rng.IntN(5) {
	case 0:
		return space, stem, store.PrefixEnd(stem)
	case 1:
		return space, key, store.Everything
	case 2:
		return space, key, fmt.Sprint(stem, first+1+rng.IntN(2))
	}
	return space, key, ""
}

func (v *watchClient) randomWatch() *watchedRange {
	s := &watchedRange{prev: v.rng.IntN(2) == 0}
	s.space, s.key, s.end = randomRange(v.rng)
	return s
}

var (
	watchResumed   = coverage.Register("watch continued from a revision of the past")
	watchConfirmed = coverage.Register("all watches of a stream confirmed up to a revision")
)

// maintainWatches connects if necessary, starts the watches that are not running, and reads a range. Sometimes it stops reading
// responses for a while.
func (v *watchClient) maintainWatches() {
	w := v.c.w
	w.after(randomDuration(v.rng, 100*time.Millisecond, time.Second), func() { v.c.receive(v.maintainWatches) })
	n := w.nodeByID(v.c.node)
	if st := v.at; st == nil || st.over || (st.n != n && v.rng.IntN(4) == 0) {
		v.connect(n)
	}
	st := v.at
	for i, s := range v.sights {
		if w.healed == 0 && v.rng.IntN(20) == 0 {
			v.cancelWatch(s)
			s = v.randomWatch()
			v.sights[i] = s
		}
		if !s.on && (s.id == 0 || w.now > s.asked+2*watchStall) {
			v.startWatch(s)
		}
	}
	v.readRange()
	if st.Local && st.greeted {
		st.toNode(func() { st.at.Submit(service.Item{Run: st.RequestProgress}) })
	}
	if w.healed == 0 && v.rng.IntN(12) == 0 {
		st.latest = max(st.latest, w.now+randomDuration(v.rng, 0, watchStall+2*time.Second))
	}
}

// connect opens a stream. Some streams behave like the streams of a compatible API's frontend.
func (v *watchClient) connect(n *node) {
	if v.at != nil {
		v.at.close()
	}
	v.at = v.c.dial(n, v.handleResponse)
	v.at.Local = v.rng.IntN(3) == 0
	for _, s := range v.sights {
		s.id, s.on = 0, false
	}
}

func (v *watchClient) cancelWatch(s *watchedRange) {
	if s.id != 0 {
		v.at.send(v.c.newCall("cancel_watch", &api.CancelWatchRequest{Watch: s.id}, nil))
	}
}

// startWatch requests a watch that resumes where the range's previous watch ended.
func (v *watchClient) startWatch(s *watchedRange) {
	v.cancelWatch(s)
	q := &api.WatchRequest{
		Space:    api.Space(s.space),
		Key:      []byte(s.key),
		RangeEnd: []byte(s.end),
		Prev:     s.prev,
		Progress: v.rng.IntN(2) == 0,
	}
	if s.known {
		q.FromRevision = s.complete + 1
	}
	x := v.c.newCall("watch", q, v.handleResponse)
	x.verify = func(*api.Response) {
		if q.FromRevision != 0 && q.FromRevision <= x.revision {
			v.c.w.cover(watchResumed)
		}
	}
	s.id, s.asked = x.ID, v.c.w.now
	v.at.send(x)
}

// handleResponse handles a watch response. A response with ID 0 applies to all watches that have started.
func (v *watchClient) handleResponse(r *api.Response) {
	w, confirms := v.c.w, r.Id == 0 && r.GetWatch() != nil
	if confirms {
		w.cover(watchConfirmed)
	}
	for _, s := range v.sights {
		switch {
		case (confirms && !s.on) || (!confirms && (s.id != r.Id || s.id == 0)):
		case r.Error == nil:
			w.witness.checked++
			w.check(Availability, s.checkResponse(w.witness.events, r.GetWatch()))
		default:
			s.id, s.on = 0, false
			if r.Error.Code == api.Code_COMPACTED {
				s.known = false // the next watch begins at the present
			}
		}
	}
}

// containsEvent reports whether an event is in the range.
func (s *watchedRange) containsEvent(e *store.Event) bool {
	k := e.Record.Key
	return e.Space == s.space && (k == s.key || (k > s.key && (s.end == store.Everything || k < s.end)))
}

// checkResponse compares a response with the history. The response must have exactly the range's events, in order.
func (s *watchedRange) checkResponse(history []store.Event, r *api.WatchResponse) error {
	if r.Started {
		if !s.known {
			s.known, s.complete = true, r.Revision
		}
		s.on, s.next = true, indexAfter(history, s.complete)
	}
	for _, e := range r.Events {
		for s.next < len(history) && !s.containsEvent(&history[s.next]) {
			s.next++
		}
		if s.next == len(history) {
			return fmt.Errorf("a watch of %q to %q shows %q of revision %d, which did not change it",
				s.key, s.end, e.Kv.Key, e.Kv.ModRevision)
		}
		want := &history[s.next]
		if string(e.Kv.Key) != want.Record.Key || e.Kv.ModRevision != want.Revision() || e.Deleted != want.Deleted ||
			(s.space == store.Keys && string(e.Kv.Value) != want.Record.Value) {
			return fmt.Errorf("a watch of %q to %q shows %q of revision %d, and next was %q of revision %d",
				s.key, s.end, e.Kv.Key, e.Kv.ModRevision, want.Record.Key, want.Revision())
		}
		if was := want.Prev; (e.Prev != nil) != (s.prev && was.Exists()) ||
			(e.Prev != nil && (e.Prev.ModRevision != was.Mod || (s.space == store.Keys && string(e.Prev.Value) != was.Value))) {
			return fmt.Errorf(
				"a watch of %q to %q, which asks for the records before: %t, shows %v before %q of revision %d, and it was %+v",
				s.key, s.end, s.prev, e.Prev, e.Kv.Key, e.Kv.ModRevision, was)
		}
		s.next++
	}
	s.complete = max(s.complete, r.Revision)
	if e := s.firstMissingEvent(history, r.Revision); e != nil {
		return fmt.Errorf("a watch of %q to %q is complete up to revision %d, and has not shown %q of revision %d",
			s.key, s.end, r.Revision, e.Record.Key, e.Revision())
	}
	return nil
}

// firstMissingEvent returns the first event up to a revision that the watch has not delivered, or nil.
func (s *watchedRange) firstMissingEvent(history []store.Event, upTo uint64) *store.Event {
	for i := s.next; i < len(history) && history[i].Revision() <= upTo; i++ {
		if s.containsEvent(&history[i]) {
			return &history[i]
		}
	}
	return nil
}

// indexAfter returns the index of the first event after a revision.
func indexAfter(history []store.Event, revision uint64) int {
	i := len(history)
	for i > 0 && history[i-1].Revision() > revision {
		i--
	}
	return i
}

// missingEvent describes an event from before the faults healed that the client has not received, or returns "".
func (v *watchClient) missingEvent() string {
	if v == nil {
		return ""
	}
	for _, s := range v.sights {
		if !s.known {
			return fmt.Sprintf("client %d asks for a watch of %q to %q", v.c.id, s.key, s.end)
		}
		if e := s.firstMissingEvent(v.c.w.witness.events, v.c.w.witness.requiredRevision); e != nil {
			return fmt.Sprintf("client %d watches %q to %q, and has not seen %q of revision %d",
				v.c.id, s.key, s.end, e.Record.Key, e.Revision())
		}
	}
	return ""
}

// readRange reads keys, at the newest or an older revision, and compares the answer with the history.
func (v *watchClient) readRange() {
	w := v.c.w
	space, key, end := randomRange(v.rng)
	if space != store.Keys {
		return
	}
	q := &api.RangeRequest{Key: []byte(key), RangeEnd: []byte(end), Serializable: v.rng.IntN(3) == 0}
	floor := w.witness.realTime.newest
	if back := uint64(1 + v.rng.IntN(20)); v.rng.IntN(4) == 0 && back < floor {
		q.Revision = floor - back
	}
	x := v.c.newCall("range", q, nil)
	x.verify = func(r *api.Response) {
		got := r.GetRange()
		w.cover(rangeRead)
		w.check(Availability, w.witness.keys.CheckRange(store.Query{Key: key, End: end, Revision: cmp.Or(q.Revision, got.Revision)},
			store.RangeResult{Records: recordsOf(got)}))
		if !q.Serializable {
			w.check(RealTime, w.witness.realTime.checkResponse("a range", got.Revision, floor))
		}
	}
	v.at.send(x)
}
