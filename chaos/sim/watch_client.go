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

// viewer has the watches of a client, and reads ranges, in runs with Watching, on a stream of its own. After a broken connection its
// watches continue at any node, after the last revision that they have shown.
type viewer struct {
	c      *client
	rng    *rand.Rand
	at     *stream // nil: it is not connected
	sights []*sight
}

// sight is a range that a client watches.
type sight struct {
	space    store.Space
	key, end string
	prev     bool   // it asks for the records before
	id       uint64 // of its watch; 0: there is none
	asked    time.Duration
	on       bool // its watch has started

	known    bool   // complete and next are set
	complete uint64 // revision up to which it has shown everything
	next     int    // place in the history of the next event
}

func newViewer(c *client) *viewer {
	v := &viewer{c: c, rng: c.w.stream(streamViewer, uint64(c.id))}
	for range 1 + v.rng.IntN(2) {
		v.sights = append(v.sights, v.draw())
	}
	c.w.after(between(v.rng, time.Second, 3*time.Second), v.tend)
	return v
}

// span draws names of a space: a single one, some, all with a prefix, or all from one on.
func span(rng *rand.Rand) (space store.Space, key, end string) {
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

func (v *viewer) draw() *sight {
	s := &sight{prev: v.rng.IntN(2) == 0}
	s.space, s.key, s.end = span(v.rng)
	return s
}

var (
	watchResumed   = coverage.Register("watch continued from a revision of the past")
	watchConfirmed = coverage.Register("all watches of a stream confirmed up to a revision")
)

// tend connects if necessary, starts the watches that do not run, and reads a range. Now and then it stops reading for a while.
func (v *viewer) tend() {
	w := v.c.w
	w.after(between(v.rng, 100*time.Millisecond, time.Second), func() { v.c.receive(v.tend) })
	n := w.node(v.c.node)
	if st := v.at; st == nil || st.over || st.n != n && v.rng.IntN(4) == 0 {
		v.connect(n)
	}
	st := v.at
	for i, s := range v.sights {
		if w.healed == 0 && v.rng.IntN(20) == 0 {
			v.cancel(s)
			s = v.draw()
			v.sights[i] = s
		}
		if !s.on && (s.id == 0 || w.now > s.asked+2*watchStall) {
			v.start(s)
		}
	}
	v.readRange()
	if st.Local && st.greeted {
		st.toNode(func() { st.at.Submit(service.Item{Run: st.RequestProgress}) })
	}
	if w.healed == 0 && v.rng.IntN(12) == 0 {
		st.latest = max(st.latest, w.now+between(v.rng, 0, watchStall+2*time.Second))
	}
}

// connect opens a stream. Some are like those that a front has for clients of another protocol.
func (v *viewer) connect(n *node) {
	if v.at != nil {
		v.at.close()
	}
	v.at = v.c.dial(n, v.take)
	v.at.Local = v.rng.IntN(3) == 0
	for _, s := range v.sights {
		s.id, s.on = 0, false
	}
}

func (v *viewer) cancel(s *sight) {
	if s.id != 0 {
		v.at.send(v.c.newCall("cancel_watch", &api.CancelWatchRequest{Watch: s.id}, nil))
	}
}

// start asks for a watch that continues where the last one of the range ended.
func (v *viewer) start(s *sight) {
	v.cancel(s)
	q := &api.WatchRequest{Space: api.Space(s.space), Key: []byte(s.key), RangeEnd: []byte(s.end), Prev: s.prev, Progress: v.rng.IntN(2) == 0}
	if s.known {
		q.FromRevision = s.complete + 1
	}
	x := v.c.newCall("watch", q, v.take)
	x.judge = func(*api.Response) {
		if q.FromRevision != 0 && q.FromRevision <= x.revision {
			v.c.w.sometimes(watchResumed)
		}
	}
	s.id, s.asked = x.ID, v.c.w.now
	v.at.send(x)
}

// take takes a response of a watch. One with the id 0 is for all that have started.
func (v *viewer) take(r *api.Response) {
	w, confirms := v.c.w, r.Id == 0 && r.GetWatch() != nil
	if confirms {
		w.sometimes(watchConfirmed)
	}
	for _, s := range v.sights {
		switch {
		case confirms && !s.on || !confirms && (s.id != r.Id || s.id == 0):
		case r.Error == nil:
			w.witness.checked++
			w.check(Withheld, s.take(w.witness.events, r.GetWatch()))
		default:
			s.id, s.on = 0, false
			if r.Error.Code == api.Code_COMPACTED {
				s.known = false // the next watch begins at the present
			}
		}
	}
}

// wants reports whether an event is in the range.
func (s *sight) wants(e *store.Event) bool {
	k := e.Record.Key
	return e.Space == s.space && (k == s.key || k > s.key && (s.end == store.Everything || k < s.end))
}

// take compares a response with the history: it must show every event in the range, in order, and nothing else.
func (s *sight) take(history []store.Event, r *api.WatchResponse) error {
	if r.Started {
		if !s.known {
			s.known, s.complete = true, r.Revision
		}
		s.on, s.next = true, placeAfter(history, s.complete)
	}
	for _, e := range r.Events {
		for s.next < len(history) && !s.wants(&history[s.next]) {
			s.next++
		}
		if s.next == len(history) {
			return fmt.Errorf("a watch of %q to %q shows %q of revision %d, which did not change it", s.key, s.end, e.Kv.Key, e.Kv.ModRevision)
		}
		want := &history[s.next]
		if string(e.Kv.Key) != want.Record.Key || e.Kv.ModRevision != want.Revision() || e.Deleted != want.Deleted ||
			s.space == store.Keys && string(e.Kv.Value) != want.Record.Value {
			return fmt.Errorf("a watch of %q to %q shows %q of revision %d, and next was %q of revision %d",
				s.key, s.end, e.Kv.Key, e.Kv.ModRevision, want.Record.Key, want.Revision())
		}
		if was := want.Prev; (e.Prev != nil) != (s.prev && was.Exists()) ||
			e.Prev != nil && (e.Prev.ModRevision != was.Mod || s.space == store.Keys && string(e.Prev.Value) != was.Value) {
			return fmt.Errorf("a watch of %q to %q, which asks for the records before: %t, shows %v before %q of revision %d, and it was %+v",
				s.key, s.end, s.prev, e.Prev, e.Kv.Key, e.Kv.ModRevision, was)
		}
		s.next++
	}
	s.complete = max(s.complete, r.Revision)
	if e := s.missing(history, r.Revision); e != nil {
		return fmt.Errorf("a watch of %q to %q is complete up to revision %d, and has not shown %q of revision %d",
			s.key, s.end, r.Revision, e.Record.Key, e.Revision())
	}
	return nil
}

// missing returns the first event up to a revision that the watch has not shown; nil: there is none.
func (s *sight) missing(history []store.Event, upTo uint64) *store.Event {
	for i := s.next; i < len(history) && history[i].Revision() <= upTo; i++ {
		if s.wants(&history[i]) {
			return &history[i]
		}
	}
	return nil
}

// placeAfter finds the first event after a revision.
func placeAfter(history []store.Event, revision uint64) int {
	i := len(history)
	for i > 0 && history[i-1].Revision() > revision {
		i--
	}
	return i
}

// owed names an event from before everything healed that the client has not seen; empty: there is none.
func (v *viewer) owed() string {
	if v == nil {
		return ""
	}
	for _, s := range v.sights {
		if !s.known {
			return fmt.Sprintf("client %d asks for a watch of %q to %q", v.c.id, s.key, s.end)
		}
		if e := s.missing(v.c.w.witness.events, v.c.w.witness.owed); e != nil {
			return fmt.Sprintf("client %d watches %q to %q, and has not seen %q of revision %d", v.c.id, s.key, s.end, e.Record.Key, e.Revision())
		}
	}
	return ""
}

// readRange reads keys, at the newest or an older revision, and compares the answer with the history.
func (v *viewer) readRange() {
	w := v.c.w
	space, key, end := span(v.rng)
	if space != store.Keys {
		return
	}
	q := &api.RangeRequest{Key: []byte(key), RangeEnd: []byte(end), Serializable: v.rng.IntN(3) == 0}
	floor := w.witness.floor.newest
	if back := uint64(1 + v.rng.IntN(20)); v.rng.IntN(4) == 0 && back < floor {
		q.Revision = floor - back
	}
	x := v.c.newCall("range", q, nil)
	x.judge = func(r *api.Response) {
		got := r.GetRange()
		w.sometimes(rangeRead)
		w.check(Withheld, w.witness.keys.CheckRange(store.Query{Key: key, End: end, Revision: cmp.Or(q.Revision, got.Revision)}, store.RangeResult{Records: recordsOf(got)}))
		if !q.Serializable {
			w.check(RealTime, w.witness.floor.answered("a range", got.Revision, floor))
		}
	}
	v.at.send(x)
}
