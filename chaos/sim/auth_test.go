package sim

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/store"
)

// TestSimulationsWithChangingPermissionsViolateNoInvariant runs seeds in which clients lose and gain permissions while they work.
func TestSimulationsWithChangingPermissionsViolateNoInvariant(t *testing.T) {
	var all Tally
	for s := *from; s < *from+max(4, uint64(*seeds)/10); s++ {
		r, err := Run(Config{Seed: s, Work: Auth})
		if err != nil {
			t.Fatal(err)
		}
		all.Add(&r.Tally)
	}
	for _, s := range []coverage.Situation{
		invariants.PermissionRevoked, requestForbidden, invariants.CommandReauthorized, identityBarred,
		readForbidden, watchForbidden, rangeRead, invariants.QuotaReached,
		watchResumed, watchConfirmed, streamEnded,
	} {
		if all.Situations[s] == 0 {
			t.Errorf("no seed reached the situation %q, want at least one", s)
		}
	}
}

// TestWatchCheckerDetectsWrongEvents checks that the checker detects a watch that omits, invents or duplicates an event.
func TestWatchCheckerDetectsWrongEvents(t *testing.T) {
	var history []store.Event
	for i, key := range []string{"a", "b", "c", "b"} {
		history = append(history, store.Event{Record: store.Record{Key: key, Mod: uint64(i + 2), Value: key}})
	}
	event := func(key string, revision uint64) *api.WatchEvent {
		return &api.WatchEvent{Kv: &api.KeyValue{Key: []byte(key), ModRevision: revision, Value: []byte(key)}}
	}
	for name, x := range map[string]struct {
		events []*api.WatchEvent
		upTo   uint64
		right  bool
	}{
		"all":                 {[]*api.WatchEvent{event("b", 3), event("b", 5)}, 5, true},
		"a part":              {[]*api.WatchEvent{event("b", 3)}, 4, true},
		"the last is missing": {[]*api.WatchEvent{event("b", 3)}, 5, false},
		"a gap":               {[]*api.WatchEvent{event("b", 5)}, 5, false},
		"a duplicate event":   {[]*api.WatchEvent{event("b", 3), event("b", 3)}, 3, false},
		"another key's event": {[]*api.WatchEvent{event("a", 2)}, 2, false},
		"an unrequested Prev": {[]*api.WatchEvent{{Kv: event("b", 3).Kv, Prev: event("b", 2).Kv}}, 3, false},
		"invented":            {[]*api.WatchEvent{event("b", 3), event("b", 5), event("b", 6)}, 6, false},
	} {
		s := &watchedRange{key: "b"}
		if err := s.checkResponse(history, &api.WatchResponse{Started: true, Revision: 1}); err != nil {
			t.Fatal(err)
		}
		if err := s.checkResponse(history, &api.WatchResponse{Events: x.events, Revision: x.upTo}); (err == nil) != x.right {
			t.Errorf("%s: the watch checker returned the error %v, want %s",
				name, err, map[bool]string{true: "no violation", false: "a violation"}[x.right])
		}
	}
}
