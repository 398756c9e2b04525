package elections

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestCampaignOptionsOutOfRangeAreRejected(t *testing.T) {
	for want, list := range map[string][]Terms{
		"":               {{}, {Priority: MinPriority, Aging: MinAging}, {Priority: MaxPriority, Tenure: MaxTenure, Aging: MaxAging}},
		"priority":       {{Priority: MinPriority - 1}, {Priority: MaxPriority + 1}},
		"minimum tenure": {{Tenure: -1}, {Tenure: MaxTenure + 1}},
		"aging interval": {{Aging: MinAging - 1}, {Aging: MaxAging + 1}},
	} {
		for _, terms := range list {
			err := terms.Check()
			if want == "" && err != nil {
				t.Errorf("Check of %+v returned the error %v, want no error", terms, err)
			}
			if want != "" && (err == nil || !strings.Contains(fmt.Sprint(err), want)) {
				t.Errorf("Check of %+v returned the error %v, want an error with %q", terms, err, want)
			}
		}
	}
}

// storedElection returns the record of election "a", which has a leader, and the row of its only waiting candidate.
func storedElection(t testing.TB, aging sessions.Duration) (record, row []byte) {
	t.Helper()
	c := newStoredTable(scriptLimits)
	for session := range sessions.ID(2) {
		c.applyAtNextRevision(func(at locks.Step) {
			q := Request{ID: locks.ClaimID{Session: session + 1, Sequence: 1}, Name: "a", Aging: aging}
			if _, _, err := c.table.Campaign(at, q); err != nil {
				t.Fatal(err)
			}
		})
	}
	return c.store.records["a"], slices.Collect(maps.Values(c.store.rows))[0]
}

func TestRestoreRejectsCandidateWithDifferentAgingInterval(t *testing.T) {
	record, _ := storedElection(t, MinAging)
	for aging, want := range map[sessions.Duration]string{MinAging: "", DefaultAging: "candidate 2 has an aging interval"} {
		_, row := storedElection(t, aging)
		r := NewRestorer(NewTable(scriptLimits, new(locks.Token(1))), 0, 0)
		if err := r.Election("a", record); err != nil {
			t.Fatal(err)
		}
		if err := r.Candidate(2, row); err != nil {
			t.Fatal(err)
		}
		err := r.Finish(2)
		if want == "" && err != nil {
			t.Errorf("restoring a candidate with aging interval %d returned the error %v, want no error", aging, err)
		}
		if want != "" && (err == nil || !strings.Contains(fmt.Sprint(err), want)) {
			t.Errorf("restoring a candidate with aging interval %d returned the error %v, want an error with %q", aging, err, want)
		}
	}
}
