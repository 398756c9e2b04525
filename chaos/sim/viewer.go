package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// viewer has the watches of a client, and reads ranges, in runs in which rights change. After a broken connection its
// watches continue at any node, after the last revision that they have shown.
type viewer struct {
	c      *client
	rng    *rand.Rand
	at     *stream // nil: it is not connected
	sights []*sight
	ids    uint64 // of watches, so far
}

// sight is a range that a client watches.
type sight struct {
	space    store.Space
	key, end string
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
	s := &sight{}
	s.space, s.key, s.end = span(v.rng)
	return s
}

// tend connects if necessary, starts the watches that do not run, and reads a range.
func (v *viewer) tend() {
	v.c.w.after(between(v.rng, 100*time.Millisecond, time.Second), func() { v.c.receive(v.tend) })
	n := v.c.w.node(v.c.node)
	if s := v.at; s == nil || s.broken || s.run != s.n.run || v.c.isCut(s.n.id) || s.n != n && v.rng.IntN(4) == 0 {
		v.connect(n)
		return
	}
	for i, s := range v.sights {
		if v.c.w.healed == 0 && v.rng.IntN(20) == 0 {
			s = v.draw()
			v.sights[i] = s
		}
		if !s.on && (s.id == 0 || v.c.w.now > s.asked+2*time.Second) {
			v.start(s)
		}
	}
	v.readRange(n)
}

func (v *viewer) connect(n *node) {
	v.at = nil
	v.c.reach(n, func(n *node) {
		if n.gate.bars(v.c) {
			return
		}
		v.at = n.gate.connect(v.c)
		for _, s := range v.sights { // a late connection replaces one that has watches
			s.id, s.on = 0, false
		}
	})
}

// start asks for a watch that continues where the last one of the range ended.
func (v *viewer) start(s *sight) {
	v.ids++
	s.id, s.asked = v.ids, v.c.w.now
	id, at := s.id, v.at
	q := &api.WatchRequest{Space: api.Space(s.space), Key: []byte(s.key), RangeEnd: []byte(s.end), Progress: v.rng.IntN(2) == 0}
	if s.known {
		q.FromRevision = s.complete + 1
	}
	v.c.reach(at.n, func(*node) {
		if !at.broken {
			at.start(id, q)
		}
	})
}

// take takes the notices of a stream.
func (v *viewer) take(at *stream, list []notice) {
	if v.at != at {
		return
	}
	for _, t := range list {
		for _, s := range v.sights {
			switch {
			case s.id != t.id:
			case t.err == nil:
				v.c.w.witness.checked++
				v.c.w.check(Withheld, s.take(v.c.w.witness.events, t.r))
			default:
				s.id, s.on = 0, false
				if t.err.Code == api.Code_COMPACTED {
					s.known = false // the next watch begins at the present
				}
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
func (v *viewer) readRange(n *node) {
	space, key, end := span(v.rng)
	stale, back := v.rng.IntN(3) == 0, uint64(0)
	if v.rng.IntN(4) == 0 {
		back = uint64(1 + v.rng.IntN(20))
	}
	if space != store.Keys {
		return
	}
	w := v.c.w
	v.c.reach(n, func(n *node) {
		n.gate.look(v.c, machine.Look(space, key, end), stale, func() {
			s := n.cell.Machine().Store()
			q := store.Query{Key: key, End: end}
			if back > 0 && back < s.Revision() {
				q.Revision = s.Revision() - back
			}
			got, err := s.Range(q)
			if err != nil {
				return // it is compacted
			}
			if q.Revision == 0 {
				q.Revision = s.Revision()
			}
			w.sometimes(rangeRead)
			w.check(Withheld, w.witness.keys.span(q, got))
		}, nil)
	})
}
