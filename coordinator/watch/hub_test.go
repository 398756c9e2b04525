package watch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// TestWatchIsRejectedAtCompactedRevisionButStartsAtTheNext checks that a watch from the newest revision is rejected when compaction has
// dropped even that revision, and that a watch from the next revision receives new events.
func TestWatchIsRejectedAtCompactedRevisionButStartsAtTheNext(t *testing.T) {
	s := store.New(store.Options{})
	var steps []func()
	h := NewHub(Config{
		Store:    func() *store.Store { return s },
		KeyValue: func(_ store.Space, r store.Record) *api.KeyValue { return &api.KeyValue{ModRevision: r.Mod} },
		Later:    func(step func()) { steps = append(steps, step) }, Now: func() time.Duration { return 0 },
		Delivered: func(int) {}, Lagging: func() { t.Error("the hub reported a watch as lagging, want no watch to lag") },
	})
	put := func(after func(tx *store.Tx)) {
		tx := s.Begin()
		tx.BeginRevision(0)
		if _, err := tx.Put(store.Keys, "k", make([]byte, 20<<10), 0); err != nil { // fills a history chunk
			t.Fatal(err)
		}
		tx.EndRevision()
		events := tx.Events()
		after(tx)
		tx.Commit()
		h.Changes(events)
	}
	put(func(tx *store.Tx) { tx.CompactAll() })
	heard := &listener{t, map[uint64][]*api.WatchEvent{}}
	set := h.NewSet(heard)
	newest := s.Revision()
	_, e := set.Start(1, &api.WatchRequest{Key: []byte("k"), FromRevision: newest})
	if e.GetCode() != api.Code_COMPACTED || e.GetRevision() != newest+1 {
		t.Errorf("a watch from revision %d got %v, want COMPACTED with revision %d", newest, e, newest+1)
	}
	if _, e := set.Start(2, &api.WatchRequest{Key: []byte("k"), FromRevision: newest + 1}); e != nil {
		t.Errorf("starting a watch from the next revision: %v", e)
	}
	put(func(*store.Tx) {})
	if len(steps) != 0 {
		t.Errorf("%d catch-up steps are pending, want 0", len(steps))
	}
	if len(heard.events[2]) != 1 || heard.events[2][0].GetKv().GetModRevision() != newest+1 {
		t.Errorf("the watch from the next revision got the events %v, want one of revision %d", heard.events[2], newest+1)
	}
}

// TestLargeRevisionAndManyWatchReplaysAreDeliveredInSmallBatches checks that a large revision, and thousands of watches from an old
// revision, are processed in many steps. Each watch gets each change once.
func TestLargeRevisionAndManyWatchReplaysAreDeliveredInSmallBatches(t *testing.T) {
	const keys, watches = 2*maxCatchUpWork + 500, 3 * maxCatchUpWork
	s := store.New(store.Options{})
	var steps []func()
	delivered := 0
	h := NewHub(Config{
		Store: func() *store.Store { return s },
		KeyValue: func(_ store.Space, r store.Record) *api.KeyValue {
			return &api.KeyValue{Key: []byte(r.Key), ModRevision: r.Mod}
		},
		Later: func(step func()) { steps = append(steps, step) }, Now: func() time.Duration { return 0 },
		Delivered: func(n int) { delivered += n }, Lagging: func() { t.Error("the hub reported a watch as lagging, want no watch to lag") },
	})
	revision := func(change func(tx *store.Tx)) {
		tx := s.Begin()
		tx.BeginRevision(0)
		change(tx)
		tx.EndRevision()
		tx.Commit()
		h.Changes(tx.Events())
	}
	catchUp := func() (n int) {
		for ; len(steps) > 0; n++ {
			step, before := steps[0], delivered
			steps = steps[1:]
			step()
			if delivered-before > 2*maxCatchUpWork {
				t.Errorf("a step delivered %d changes, want at most %d", delivered-before, 2*maxCatchUpWork)
			}
		}
		return n
	}
	heard := &listener{t, map[uint64][]*api.WatchEvent{}}
	live := h.NewSet(heard)
	if _, e := live.Start(1, &api.WatchRequest{Key: []byte("k"), RangeEnd: []byte("l")}); e != nil {
		t.Fatalf("starting the live watch: %v", e)
	}
	revision(func(tx *store.Tx) { tx.SetHolder("lock", 1, nil) })
	revision(func(tx *store.Tx) {
		for i := range keys {
			if _, err := tx.Put(store.Keys, fmt.Sprintf("k%05d", i), nil, 0); err != nil {
				t.Fatal(err)
			}
		}
	})
	if _, e := live.Start(2, &api.WatchRequest{Key: []byte("k"), RangeEnd: []byte("l"), FromRevision: 2}); e != nil {
		t.Fatalf("starting the watch from revision 2: %v", e)
	}
	if n := catchUp(); n < 3 {
		t.Errorf("%d changes were delivered in %d catch-up steps, want at least 3 steps", keys, n)
	}
	for id := range uint64(2) {
		got := heard.events[id+1]
		for i, e := range got {
			if string(e.GetKv().GetKey()) != fmt.Sprintf("k%05d", i) {
				t.Fatalf("watch %d: change %d has the key %s, want k%05d", id+1, i, e.GetKv().GetKey(), i)
			}
		}
		if len(got) != keys {
			t.Errorf("watch %d got %d changes, want %d", id+1, len(got), keys)
		}
	}

	var sets []*listener
	for i := range watches {
		if i%MaxWatches == 0 {
			sets = append(sets, &listener{t, map[uint64][]*api.WatchEvent{}})
			live = h.NewSet(sets[len(sets)-1])
		}
		if _, e := live.Start(uint64(i+1), &api.WatchRequest{Key: fmt.Appendf(nil, "k%05d", i%keys), FromRevision: 2}); e != nil {
			t.Fatalf("starting watch %d: %v", i+1, e)
		}
	}
	if n := catchUp(); n < watches/maxCatchUpWork {
		t.Errorf("%d watches caught up in %d steps, want at least %d steps", watches, n, watches/maxCatchUpWork)
	}
	got := 0
	for _, l := range sets {
		for _, events := range l.events {
			got += len(events)
		}
	}
	if got != watches {
		t.Errorf("%d watches of single keys got %d changes in total, want one each", watches, got)
	}
}

// slow is a sink that has room for the next response only after the last one was read.
type slow struct {
	t    *testing.T
	full bool
	told []string
}

func (s *slow) CanQueue(int) bool { return !s.full }
func (s *slow) Push(id uint64, r *api.WatchResponse) {
	s.told = append(s.told, fmt.Sprintf("%d: %d events up to %d", id, len(r.GetEvents()), r.GetRevision()))
	if len(r.GetEvents()) > 0 {
		s.full = true
	}
}
func (s *slow) End(id uint64, e *api.Error) {
	s.told = append(s.told, fmt.Sprintf("%d: %v", id, e.GetCode()))
}

// TestProgressReportWaitsUntilAllWatchesCatchUp checks that a sink is told when its watches have received all events, even if it reads
// slowly, and not before all its watches have started.
func TestProgressReportWaitsUntilAllWatchesCatchUp(t *testing.T) {
	s := store.New(store.Options{})
	var steps []func()
	now := time.Duration(0)
	h := NewHub(Config{
		Store:    func() *store.Store { return s },
		KeyValue: func(_ store.Space, r store.Record) *api.KeyValue { return &api.KeyValue{ModRevision: r.Mod} },
		Later:    func(step func()) { steps = append(steps, step) }, Now: func() time.Duration { return now }, Stall: time.Second,
		Delivered: func(int) {}, Lagging: func() { t.Error("the hub reported a watch as lagging, want no watch to lag") },
	})
	put := func() {
		tx := s.Begin()
		tx.BeginRevision(0)
		if _, err := tx.Put(store.Keys, "k", nil, 0); err != nil {
			t.Fatal(err)
		}
		tx.EndRevision()
		tx.Commit()
		h.Changes(tx.Events())
	}
	sink := &slow{t: t}
	set := h.NewSet(sink)
	set.Steady = true
	read := func() {
		sink.full = false
		set.CatchUp()
		for len(steps) > 0 {
			step := steps[0]
			steps = steps[1:]
			step()
		}
	}
	want := func(told ...string) {
		t.Helper()
		if !slices.Equal(sink.told, told) {
			t.Errorf("the client received the watch responses %q, want %q (ID 0 is a progress report)", sink.told, told)
		}
		sink.told = nil
	}
	put() // revision 2
	if _, e := set.Start(1, &api.WatchRequest{Key: []byte("k")}); e != nil {
		t.Fatalf("starting the live watch: %v", e)
	}
	put()
	put()
	put()
	set.Confirm()
	for range 20 {
		now += time.Second
		h.Sweep(now)
	}
	want("1: 1 events up to 3")
	read()
	want("1: 2 events up to 5", "0: 0 events up to 5")

	if _, e := set.Start(2, &api.WatchRequest{Key: []byte("k"), FromRevision: 7, ToCome: true, Progress: true}); e != nil {
		t.Fatalf("starting the watch from a future revision: %v", e)
	}
	set.Confirm()
	now += time.Minute
	h.Sweep(now)
	want()
	put()
	read()
	want("1: 1 events up to 6")
	set.Confirm()
	set.Cancel(2)
	h.Sweep(now)
	want("0: 0 events up to 6")

	if _, e := set.Start(3, &api.WatchRequest{Key: []byte("k"), FromRevision: 7}); e != nil { // the next revision
		t.Fatalf("starting the watch from the next revision: %v", e)
	}
	set.Confirm()
	want("0: 0 events up to 6")
}
