package jobrecord

import (
	"testing"
	"time"
)

func TestCoverageFollowsListings(t *testing.T) {
	live := func(hash string, age time.Duration) *Listing {
		return &Listing{Jobs: map[string]ListedLine{"backup": {Hash: hash, SinceMillis: friday.Add(-age).UnixMilli()}}}
	}
	stopped := func(ago time.Duration) *Listing {
		l := live("b", day)
		l.Stopped = friday.Add(-ago)
		return l
	}
	for name, c := range map[string]struct {
		listings []*Listing
		replicas int
		want     Coverage
	}{
		"no key":                {nil, 0, Coverage{IsEmpty: true}},
		"only other jobs":       {[]*Listing{{Jobs: map[string]ListedLine{"export": {}}}}, 0, Coverage{IsEmpty: true}},
		"equal lines":           {[]*Listing{live("a", day), live("a", day)}, 2, Coverage{}},
		"a deploy":              {[]*Listing{live("a", day), live("b", 59*time.Minute)}, 2, Coverage{}},
		"an unfinished deploy":  {[]*Listing{live("a", day), live("b", 61*time.Minute), live("b", 0)}, 3, Coverage{Disagrees: true}},
		"a hash is not ready":   {[]*Listing{live("a", day), live("", day)}, 2, Coverage{}},
		"a restart":             {[]*Listing{stopped(time.Second)}, 0, Coverage{}},
		"a long stop":           {[]*Listing{stopped(time.Minute)}, 0, Coverage{IsEmpty: true}},
		"the other has stopped": {[]*Listing{live("a", day), stopped(time.Second)}, 1, Coverage{}},
	} {
		if replicas, got := findListed(c.listings, "db/backup", friday); len(replicas) != c.replicas || got != c.want {
			t.Errorf("%s: got %d replicas and %+v, want %d and %+v", name, len(replicas), got, c.replicas, c.want)
		}
	}
}

func TestJobWarnsWithoutReplicaOnlyIfItWasListed(t *testing.T) {
	s, later := Schedule{Every: day}, friday.Add(time.Hour)
	run := Run{Period: s.Period(friday), Attempt: 2, Host: "a", Started: later, Exit: new(0)}
	manual := run
	manual.Trigger = TriggerManual
	for name, c := range map[string]struct {
		change func(r *Record)
		want   State
	}{
		"nothing has happened":         {func(*Record) {}, StateWarning},
		"a replica has run it":         {func(r *Record) { PutFromReplica(r, s, run) }, StateWarning},
		"a person has run it":          {func(r *Record) { r.Put(s, manual) }, StateWarning},
		"another scheduler has run it": {func(r *Record) { r.Put(s, run) }, StateOK},
		"it is paused":                 {func(r *Record) { StartPause(r, later, 0, "ann", "") }, StatePaused},
		"an unlisted replica has run it": {func(r *Record) {
			PutFromReplica(r, s, run)
			ClearListed(r, "a")
		}, StateOK},
		"an unlisted replica has not run it": {func(r *Record) {
			PutFromReplica(r, s, run)
			ClearListed(r, "b")
		}, StateWarning},
	} {
		r := playDailyRuns(t, "s")
		NoteListed(&r, friday.Add(time.Minute))
		c.change(&r)
		summary, _ := Summarize(reparse(t, r))
		summary.Coverage.IsEmpty = true
		if got := summary.State(later, false); got != c.want {
			t.Errorf("%s: the state is %v, want %v", name, got, c.want)
		}
	}
}

func FuzzParseListing(f *testing.F) {
	f.Add([]byte(`{"host":"a","pid":1,"started":"2026-03-14T00:00:00Z","jobs":{"backup":{"hash":"00ff","since_ms":9223372036854775807}}}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		if ParseListing(value, 0) != nil {
			t.Error("a key without a session counts as a listing, want it ignored")
		}
		l := ParseListing(value, 1)
		if l == nil {
			return
		}
		replicas, _ := findListed([]*Listing{l}, "backup", friday)
		for _, r := range replicas {
			if _, err := r.LineSince.MarshalJSON(); err != nil || len(r.Host+r.LineHash) > maxTextBytes+maxLineHashBytes {
				t.Errorf("the replica is %+v, want short texts and a time that JSON can hold", r)
			}
		}
	})
}
