package watch

import "github.com/conch-lock/conch/coordinator/store"

// index finds the live watches that may match an event. Single-key and prefix watches are found by map lookup, and other range
// watches by a linear scan.
type index struct {
	byKey           map[watchKey]watchSet
	byPrefix        map[watchKey]watchSet
	prefixLengths   map[int]int // the number of live prefix watches for each prefix length
	ranges          watchSet
	count           int
	bytes           int // total size of all watches, for the memory limit
	rangeWatchCount int // number of range watches, whether live or behind
}

type watchSet = map[*watch]struct{}

func newIndex() index {
	return index{
		byKey: map[watchKey]watchSet{}, byPrefix: map[watchKey]watchSet{}, prefixLengths: map[int]int{}, ranges: watchSet{},
	}
}

type watchKey struct {
	space store.Space
	key   string
}

// mapFor returns the map that indexes the watch by key, or nil for a range watch that needs a linear scan.
func (ws *index) mapFor(w *watch) map[watchKey]watchSet {
	switch {
	case w.isPrefix:
		return ws.byPrefix
	case w.end == "":
		return ws.byKey
	}
	return nil
}

// markLive adds a watch to the index, so that it gets events as they happen.
func (ws *index) markLive(w *watch) {
	if w.live {
		return
	}
	w.live = true
	in, k := ws.mapFor(w), watchKey{w.space, w.key}
	if in == nil {
		ws.ranges[w] = struct{}{}
		return
	}
	if w.isPrefix {
		ws.prefixLengths[len(w.key)]++
	}
	if in[k] == nil {
		in[k] = watchSet{}
	}
	in[k][w] = struct{}{}
}

// unmarkLive removes a watch from the index of live watches.
func (ws *index) unmarkLive(w *watch) {
	if !w.live {
		return
	}
	w.live = false
	in, k := ws.mapFor(w), watchKey{w.space, w.key}
	if in == nil {
		delete(ws.ranges, w)
		return
	}
	if w.isPrefix {
		ws.prefixLengths[len(w.key)]--
		if ws.prefixLengths[len(w.key)] == 0 {
			delete(ws.prefixLengths, len(w.key))
		}
	}
	delete(in[k], w)
	if len(in[k]) == 0 {
		delete(in, k)
	}
}

// forEachCandidate calls f for each live watch that may match the event.
func (ws *index) forEachCandidate(e *store.Event, f func(*watch)) {
	k := watchKey{e.Space, e.Record.Key}
	for w := range ws.byKey[k] {
		f(w)
	}
	for n := range ws.prefixLengths {
		if n <= len(e.Record.Key) {
			k.key = e.Record.Key[:n]
			for w := range ws.byPrefix[k] {
				f(w)
			}
		}
	}
	for w := range ws.ranges {
		f(w)
	}
}

// account adds a watch to the totals (sign is 1) or subtracts it (-1).
func (ws *index) account(w *watch, sign int) {
	ws.count += sign
	ws.bytes += sign * w.size()
	if w.end != "" {
		ws.rangeWatchCount += sign
	}
}

// remove removes a watch from the index and from the totals.
func (ws *index) remove(w *watch) {
	ws.unmarkLive(w)
	ws.account(w, -1)
}
