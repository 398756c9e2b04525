package watch

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// resumeWorld is a store that compacts automatically, with a complete log of its changes.
type resumeWorld struct {
	t     *testing.T
	store *store.Store
	hub   *Hub
	steps []func()
	log   []store.Event

	revisions []uint64 // of the events that the last watch received
	ended     *api.Error
}

var resumeOptions = store.Options{KeepRevisions: 100}

func newResumeWorld(t *testing.T) *resumeWorld {
	w := &resumeWorld{t: t, store: store.New(resumeOptions)}
	w.store.Summarize = true
	t.Cleanup(func() { w.store.Close() })
	w.hub = NewHub(Config{
		Store:    func() *store.Store { return w.store },
		KeyValue: func(_ store.Space, r store.Record) *api.KeyValue { return &api.KeyValue{ModRevision: r.Mod} },
		Later:    func(step func()) { w.steps = append(w.steps, step) }, Now: func() time.Duration { return 0 },
		Delivered: func(int) {}, Lagging: func() {},
	})
	return w
}

func (w *resumeWorld) CanQueue(int) bool          { return true }
func (w *resumeWorld) End(_ uint64, e *api.Error) { w.ended = e }
func (w *resumeWorld) Push(_ uint64, r *api.WatchResponse) {
	for _, e := range r.GetEvents() {
		w.revisions = append(w.revisions, e.GetKv().GetModRevision())
	}
}

func (w *resumeWorld) batch(do func(tx *store.Tx)) {
	tx := w.store.Begin()
	do(tx)
	tx.AutoCompact(0)
	events := slices.Clone(tx.Events())
	tx.Commit()
	w.log = append(w.log, events...)
	w.hub.Changes(events)
}

func (w *resumeWorld) change(key string, remove bool) {
	w.batch(func(tx *store.Tx) {
		tx.BeginRevision(0)
		if remove {
			tx.Delete(store.Keys, key)
		} else if _, err := tx.Put(store.Keys, key, nil, 0); err != nil {
			w.t.Fatal(err)
		}
		tx.EndRevision()
	})
}

// churn creates and deletes many more keys under a prefix than the summary has entries.
func (w *resumeWorld) churn(prefix string) {
	for i := range 300 {
		w.change(fmt.Sprint(prefix, i), false)
		w.change(fmt.Sprint(prefix, i), true)
	}
}

func (w *resumeWorld) restart() {
	var saved bytes.Buffer
	snapshot := w.store.Snapshot()
	for done := false; !done; {
		var piece []byte
		piece, done = snapshot.Next(nil)
		saved.Write(piece)
	}
	snapshot.Close()
	restored, err := store.Restore(resumeOptions, &saved)
	if err != nil {
		w.t.Fatal(err)
	}
	w.store.Close()
	w.store, restored.Summarize = restored, true
}

// resume starts a watch and lets it catch up, with a call of meanwhile before each step. It checks that the watch gets
// exactly its events or ends as compacted after a prefix of them, and reports whether the watch is still open.
func (w *resumeWorld) resume(q *api.WatchRequest, meanwhile func()) bool {
	w.t.Helper()
	set := w.hub.NewSet(w)
	set.Steady = true
	defer set.Close()
	w.revisions = nil
	_, w.ended = set.Start(1, q)
	for len(w.steps) > 0 {
		meanwhile()
		step := w.steps[0]
		w.steps = w.steps[1:]
		step()
	}
	model := watch{key: string(q.GetKey()), end: string(q.GetRangeEnd()), nextRevision: q.GetFromRevision(), noPut: q.GetNoPut()}
	var want []uint64
	for i := range w.log {
		if model.matchesEvent(&w.log[i]) {
			want = append(want, w.log[i].Revision())
		}
	}
	if w.ended != nil {
		want = want[:min(len(want), len(w.revisions))]
	}
	if !slices.Equal(w.revisions, want) {
		w.t.Fatalf("watch %v got events at the revisions %v, want %v (its final error: %v)", q, w.revisions, want, w.ended)
	}
	if w.ended != nil && w.ended.GetCode() != api.Code_COMPACTED {
		w.t.Fatalf("watch %v ended with %v, want COMPACTED or no end", q, w.ended)
	}
	return w.ended == nil
}

func TestWatchResumesPastCompactionOnlyIfNoEventIsLost(t *testing.T) {
	put := func(w *resumeWorld) { w.change("/db/leader", false) }
	remove := func(w *resumeWorld) { w.change("/db/leader", true) }
	nothing := func(*resumeWorld) {}
	for _, c := range []struct {
		name            string
		busy            string // the prefix of the keys that keep changing
		compacted, kept func(*resumeWorld)
		key, prefix     bool // whether a watch of the key, and a watch of the prefix /db/, can resume
	}{
		{"no change", "/other/", nothing, nothing, true, true},
		{"a recent put", "/other/", nothing, put, true, true},
		{"a recent failover", "/other/", nothing, func(w *resumeWorld) {
			remove(w)
			put(w)
		}, true, true},
		{"a restart", "/other/", (*resumeWorld).restart, func(w *resumeWorld) {
			w.restart()
			put(w)
		}, true, true},
		{"busy neighbors", "/db/leader-", nothing, nothing, true, false},
		{"busy neighbors and a recent deletion", "/db/leader-", nothing, remove, true, false},
		{"a short busy prefix beside a small subtree", "/j", func(w *resumeWorld) {
			w.change("/db0/status", false)
			for i := range 1000 {
				w.change(fmt.Sprintf("/%c%c", 'e'+i%20, 'a'+i/20), false)
			}
		}, put, true, true},
		{"a compacted put", "/other/", put, put, false, false},
		{"a compacted deletion", "/other/", remove, nothing, false, false},
		{"an explicit compaction", "/other/", func(w *resumeWorld) {
			w.churn("/other/")
			w.batch(func(tx *store.Tx) { _ = tx.Compact(w.store.Revision()) })
			w.restart()
		}, put, false, false},
		{"a restore from a backup", "/other/", func(w *resumeWorld) {
			w.batch(func(tx *store.Tx) { tx.Jump(w.store.Revision() + 1000) })
		}, put, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newResumeWorld(t)
			put(w)
			from := w.store.Revision() + 1
			w.churn(c.busy)
			c.compacted(w)
			w.churn(c.busy)
			c.kept(w)
			q := &api.WatchRequest{Key: []byte("/db/leader"), FromRevision: from}
			if w.resume(q, func() {}) {
				t.Error("a watch from a compacted revision without skip_compacted stayed open, want COMPACTED")
			}
			q.SkipCompacted = true
			if got := w.resume(q, func() {}); got != c.key {
				t.Errorf("the watch of the key from a compacted revision has resumed = %t and the error %v, want resumed = %t",
					got, w.ended, c.key)
			}
			q.Key, q.RangeEnd = []byte("/db/"), []byte("/db0")
			if got := w.resume(q, func() {}); got != c.prefix {
				t.Errorf("the watch of the prefix from a compacted revision has resumed = %t and the error %v, want resumed = %t",
					got, w.ended, c.prefix)
			}
		})
	}
}

// A watch never skips an event, also while compaction overtakes it.
func TestResumedWatchMissesNoEventsDuringCompaction(t *testing.T) {
	for seed := range uint64(10) {
		random, w := rand.New(rand.NewPCG(seed, 0)), newResumeWorld(t)
		key := func() string { // some keys are far busier than others
			return fmt.Sprintf("/%d/%d", random.IntN(1+random.IntN(1+random.IntN(30))), random.IntN(1+random.IntN(40)))
		}
		write := func() {
			for range random.IntN(80) {
				w.change(key(), random.IntN(4) == 0)
			}
		}
		skipped := 0
		for range 150 {
			write()
			if random.IntN(30) == 0 {
				w.restart()
			}
			q := &api.WatchRequest{Key: []byte(key()), SkipCompacted: true, NoPut: random.IntN(5) == 0}
			q.FromRevision = w.store.Revision() - random.Uint64N(min(w.store.Revision(), 600))
			if random.IntN(2) == 0 {
				q.RangeEnd = []byte(store.PrefixEnd(string(q.GetKey())))
			}
			if compacted := q.GetFromRevision() < w.store.WatchableFrom(); w.resume(q, write) && compacted {
				skipped++
			}
		}
		if skipped < 10 {
			t.Errorf("seed %d: %d watches skipped compacted history, want at least 10", seed, skipped)
		}
	}
}
