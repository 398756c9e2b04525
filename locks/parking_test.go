package locks

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/conch-lock/conch/sessions"
)

// storedTable is a table with the store that it writes to.
type storedTable struct {
	*Table
	token Token
	sink  recorder
}

var parkingLimits = Limits{Claims: 700, ClaimsOfSession: 400, Waiters: 4}

func newStoredTable(awake int) *storedTable {
	s := &storedTable{sink: recorder{records: map[Name][]byte{}, rows: map[uint64][]byte{}, awakeLocks: &awake}}
	s.Table = s.sink.newTable(parkingLimits, &s.token)
	return s
}

func (s *storedTable) restore(t *testing.T) {
	restored, err := s.sink.restoreTable(parkingLimits, s.LastOrder(), &s.token)
	if err != nil {
		t.Fatal(err)
	}
	s.Table = restored
}

func (s *storedTable) mustClaim(t *testing.T, id ClaimID, n Name) *Claim {
	c, err := s.Claim(Step{}, Request{ID: id, Items: []Item{{Name: n}}})
	if err != nil {
		t.Fatal(err)
	}
	s.Flush(&s.sink)
	return c
}

// describe returns everything that a reader can learn about the table.
func (s *storedTable) describe() []string {
	lines := []string{fmt.Sprint(s.Len(), s.LockedCount(), s.WaitingCount())}
	for _, n := range s.Names(func(Name) bool { return true }) {
		lines = append(lines, fmt.Sprint(n, s.Get(n).Record(), s.Get(n).WaitingCount()))
	}
	for id := range sessions.ID(3) {
		lines = append(lines, fmt.Sprint(s.Items(id), s.HeldBy(id), len(s.Oldest(id, 5))))
		s.WaitingOrCached(id, func(c *Claim) { lines = append(lines, fmt.Sprint(c.ID)) })
		s.Claims(id, func(c *Claim) {
			lines = append(lines, fmt.Sprint(c.ID, c.Items(), c.Queued, s.Find(c.ID).Order, len(s.Awaited(c, math.MaxInt))))
		})
	}
	return lines
}

// randomStep changes a table as the seed and the step's number say, and returns the error.
func (s *storedTable) randomStep(seed, number uint64) (err error) {
	rng := rand.New(rand.NewPCG(seed, number))
	at := Step{Revision: number, Millis: int64(number), Level5: true}
	name, session := Name(fmt.Sprint("lock", rng.IntN(1200))), sessions.ID(1+rng.IntN(4)/3)
	chosen := s.Find(ClaimID{session, sessions.Sequence(rng.Uint64N(number))})
	defer s.Flush(&s.sink)
	switch action := rng.IntN(400); {
	case action == 0:
		s.EndSession(at, session, Expired, rng.IntN(200))
	case action < 100 && chosen != nil:
		s.Cancel(at, chosen)
	case action < 150 && chosen != nil:
		_, err = s.Release(at, session, chosen.FirstName(), chosen.Token)
	case action < 200 && chosen != nil && chosen.Granted():
		s.SetValue(chosen, fmt.Sprint(number))
	default:
		q := Request{ID: ClaimID{session, sessions.Sequence(number)}, Items: []Item{{Name: name}}, Try: rng.IntN(4) == 0}
		q.Labels = sessions.Labels{{Key: "step", Value: fmt.Sprint(number)}}
		if number%16 < 2 { // Some requests overtake each other.
			q.ID.Sequence ^= 1
		}
		if rng.IntN(10) == 0 {
			q.Items, q.Primary = append(q.Items, Item{Name: name + "0"}, Item{Name: name + "1"}), uint8(rng.IntN(3))
		}
		_, err = s.Claim(at, q)
	}
	return err
}

// TestParkingChangesNoResult uses sessions that are large enough for several pages of references.
func TestParkingChangesNoResult(t *testing.T) {
	for seed, awake := range []int{0, 0, 1, 20} {
		parking, plain, mostParked := newStoredTable(awake), newStoredTable(math.MaxInt), 0
		for number := uint64(2); number <= 1500; number++ {
			got, want := parking.randomStep(uint64(seed), number), plain.randomStep(uint64(seed), number)
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, step %d: the parking table returned %v, want %v", seed, number, got, want)
			}
			if number%500 == 0 {
				parking.restore(t)
				plain.restore(t)
			}
			if number%100 == 0 {
				compareTables(t, parking, plain)
			}
			mostParked = max(mostParked, parking.ParkedCount())
		}
		if mostParked < 2*maxRefsPerPage {
			t.Errorf("seed %d parked at most %d locks, want at least %d", seed, mostParked, 2*maxRefsPerPage)
		}
	}
}

func compareTables(t *testing.T, parking, plain *storedTable) {
	t.Helper()
	parked := parking.ParkedCount()
	if err := parking.Check(0, func(sessions.ID) bool { return true }); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(parking.sink.records, plain.sink.records) {
		t.Fatal("the parking table has stored other records than the plain table")
	}
	if got, want := parking.describe(), plain.describe(); !slices.Equal(got, want) {
		t.Fatalf("the parking table reads as\n%q, want\n%q", got, want)
	}
	if parking.ParkedCount() != parked {
		t.Fatalf("%d locks are parked after reading all locks, want %d as before", parking.ParkedCount(), parked)
	}
}

func TestLockIsParkedWheneverItIsQuiet(t *testing.T) {
	s := newStoredTable(0)
	expect := func(when string, want int) {
		t.Helper()
		s.Flush(&s.sink)
		if s.ParkedCount() != want {
			t.Errorf("%s, %d locks are parked, want %d", when, s.ParkedCount(), want)
		}
	}
	s.mustClaim(t, ClaimID{1, 1}, "a")
	expect("after the grant", 1)
	waiter := s.mustClaim(t, ClaimID{2, 1}, "a")
	expect("with a waiter", 0)
	s.Cancel(Step{}, waiter)
	expect("after the waiter has left", 1)
	s.mustClaim(t, ClaimID{2, 2}, "a")
	s.mustClaim(t, ClaimID{2, 3}, "b")
	s.EndSession(Step{}, 1, Closed, math.MaxInt)
	expect("after a handover to an older claim", 2)
	s.restore(t)
	expect("after a restore", 2)
	s.ExtendDelays(2, sessions.Second)
	s.EndSession(Step{}, 2, Ended, math.MaxInt)
	expect("during the lock delay", 0)
	if until := s.Get("a").DelayedUntil(); until != sessions.Second {
		t.Errorf("the extended lock delay ends at %d, want %d", until, sessions.Second)
	}
}

func TestTableParksNothingByDefault(t *testing.T) {
	s := newStoredTable(0)
	s.Table = NewTable(Limits{Claims: 3000, ClaimsOfSession: 3000, Waiters: 1}, &s.token)
	first := s.mustClaim(t, ClaimID{1, 1}, "first")
	for i := sessions.Sequence(2); i < 3000; i++ {
		s.mustClaim(t, ClaimID{1, i}, Name(fmt.Sprint(i)))
	}
	if found := s.Find(first.ID); found != first {
		t.Errorf("Find returned the pointer %p, want %p, which Claim returned", found, first)
	}
}

func TestChangeToParkedLockPanicsWithoutWake(t *testing.T) {
	s := newStoredTable(0)
	s.mustClaim(t, ClaimID{1, 1}, "woken")
	s.mustClaim(t, ClaimID{1, 2}, "parked")
	woken := s.Get("woken")
	s.wake(woken)
	s.markChanged(woken)
	defer func() {
		if got, want := fmt.Sprint(recover()), "locks: a parked lock was changed without wake"; got != want {
			t.Errorf("markChanged of a parked lock panicked with %q, want %q", got, want)
		}
	}()
	s.markChanged(s.Get("parked"))
}
