package jobrecord

import (
	"testing"
	"time"
)

// listingOf returns the listing of a replica for db/backup that has started the given time after friday.
func listingOf(started time.Duration) *Listing {
	return &Listing{Started: friday.Add(started), Jobs: map[string]ListedLine{"backup": {}}}
}

func stoppedListing(ago time.Duration) *Listing {
	l := listingOf(-day)
	l.Stopped = friday.Add(-ago)
	return l
}

func TestReplicaConcludesNeedFromListings(t *testing.T) {
	older, newer := listingOf(-2*time.Hour), listingOf(-time.Minute)
	edited := &Listing{Removed: map[string]time.Time{"backup": friday}}
	for name, c := range map[string]struct {
		previous Need
		others   []*Listing
		want     Need
	}{
		"it is the first replica":             {NeedUnknown, nil, NeedUnknown},
		"a newer replica joins":               {NeedsOne, []*Listing{older, newer}, NeedsTwo},
		"it has restarted after a crash":      {NeedUnknown, []*Listing{older}, NeedLeftToOthers},
		"a newer replica has other jobs":      {NeedUnknown, []*Listing{{Started: friday}}, NeedUnknown},
		"the other has crashed":               {NeedsTwo, nil, NeedsTwo},
		"the other was stopped":               {NeedsTwo, []*Listing{stoppedListing(0)}, NeedsOne},
		"the other has lost the line":         {NeedsTwo, []*Listing{edited}, NeedsOne},
		"one of three was stopped":            {NeedLeftToOthers, []*Listing{older, stoppedListing(0)}, NeedLeftToOthers},
		"its predecessor was slow to stop":    {NeedUnknown, []*Listing{stoppedListing(time.Hour)}, NeedsOne},
		"a crash while a third still runs on": {NeedsTwo, []*Listing{stoppedListing(time.Hour)}, NeedsTwo},
	} {
		if got := UpdateNeed(c.previous, listingOf(-time.Hour), c.others, "db/backup", friday); got != c.want {
			t.Errorf("%s: UpdateNeed = %d, want %d", name, got, c.want)
		}
	}
}

func TestJobWarnsWhileItHasOneOfTwoReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		need     Need
		listings []*Listing
		want     State
	}{
		"one of two":            {NeedsTwo, []*Listing{listingOf(0)}, StateWarning},
		"two of two":            {NeedsTwo, []*Listing{listingOf(0), listingOf(0)}, StateOK},
		"one of one":            {NeedsOne, []*Listing{listingOf(0)}, StateOK},
		"the other was stopped": {NeedsTwo, []*Listing{listingOf(0), stoppedListing(0)}, StateOK},
	} {
		r := playDailyRuns(t, "s")
		NoteListed(&r, friday)
		NoteNeed(&r, NeedsTwo)
		NoteNeed(&r, c.need)
		summary, _ := Summarize(reparse(t, r))
		_, summary.Coverage = findListed(c.listings, "db/backup", friday)
		if got := summary.State(friday.Add(time.Hour), false); got != c.want {
			t.Errorf("%s: the state is %v, want %v", name, got, c.want)
		}
	}
}
