package watch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// listener is a sink that keeps the events of each watch.
type listener struct {
	t      *testing.T
	events map[uint64][]*api.WatchEvent
}

func (l *listener) CanQueue(int) bool { return true }
func (l *listener) Push(id uint64, r *api.WatchResponse) {
	l.events[id] = append(l.events[id], r.GetEvents()...)
}
func (l *listener) End(id uint64, e *api.Error) { l.t.Errorf("watch %d ended unexpectedly: %v", id, e) }

// TestWatchFromPastRevisionGetsSameLockHoldersAsLiveWatch checks that a watch that replays the history gets the same holder lists as a live
// watch, even if the lists take more than one step and lie far in the past.
func TestWatchFromPastRevisionGetsSameLockHoldersAsLiveWatch(t *testing.T) {
	s := store.New(store.Options{})
	t.Cleanup(s.Close)
	var steps []func()
	h := NewHub(Config{
		Store: func() *store.Store { return s },
		KeyValue: func(_ store.Space, r store.Record) *api.KeyValue {
			return &api.KeyValue{Key: []byte(r.Key), Value: []byte(r.Value), ModRevision: r.Mod}
		},
		Later: func(step func()) { steps = append(steps, step) }, Now: func() time.Duration { return 0 },
		Delivered: func(int) {}, Lagging: func() { t.Error("the hub reported a watch as lagging, want no watch to lag") },
	})
	run := func() (n int) {
		for ; len(steps) > 0; n++ {
			step := steps[0]
			steps = steps[1:]
			step()
		}
		return n
	}
	heard := &listener{t, map[uint64][]*api.WatchEvent{}}
	set := h.NewSet(heard)
	watch := func(id, from uint64) {
		t.Helper()
		if _, e := set.Start(id, &api.WatchRequest{Space: api.Space_LOCKS, Key: []byte("many"), FromRevision: from, Prev: true}); e != nil {
			t.Fatalf("starting watch %d from revision %d: %v", id, from, e)
		}
	}
	watch(1, 0)
	change := func(f func(tx *store.Tx)) {
		tx := s.Begin()
		tx.BeginRevision(0)
		f(tx)
		tx.EndRevision()
		events := tx.Events()
		tx.Commit()
		h.Changes(events)
		run()
	}
	put := func(tx *store.Tx, space store.Space, key string) {
		if _, err := tx.Put(space, key, []byte(key), 0); err != nil {
			t.Fatal(err)
		}
	}
	const holders = 100
	row := strings.Repeat("x", maxHolderListBytes/holders/20)
	for i := range uint64(2 * holders) {
		change(func(tx *store.Tx) {
			if i >= holders {
				tx.UnsetHolder("many", i-holders)
			}
			tx.SetHolder("many", i, fmt.Append(nil, i, row))
			put(tx, store.Locks, "many")
		})
	}
	for range maxHolderEventsPerStep / 100 {
		change(func(tx *store.Tx) {
			for i := range 120 {
				put(tx, store.Keys, fmt.Sprint("key", i))
			}
		})
	}
	watch(2, 2)
	if n := run(); n < 5 { // the lists alone are at least five times maxHolderListBytes
		t.Errorf("the history was replayed in %d steps, want at least 5", n)
	}
	live, past := heard.events[1], heard.events[2]
	if len(live) != 2*holders || len(past) != len(live) {
		t.Fatalf("got %d live events and %d from the history, want %d each", len(live), len(past), 2*holders)
	}
	for i := range live {
		if n := strings.Count(string(live[i].GetKv().GetValue()), "x"); n != min(i+1, holders)*len(row) {
			t.Fatalf("live event %d has a holder list with %d bytes of padding, want %d", i, n, min(i+1, holders)*len(row))
		}
		if live[i].String() != past[i].String() {
			t.Fatalf("event %d from the history is\n%v\nwant the live event\n%v", i, past[i], live[i])
		}
	}
}
