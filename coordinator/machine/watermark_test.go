package machine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// savedState is a backup.
type savedState struct {
	state       []byte
	index, term uint64
}

func saveState(m *Machine) savedState {
	index, term := m.Applied()
	return savedState{snapshotOf(m), index, term}
}

func (s savedState) loadMachine(t *testing.T) *Machine {
	t.Helper()
	m := New(Limits{})
	t.Cleanup(m.Close)
	if err := m.Restore(bytes.NewReader(s.state), s.index, s.term); err != nil {
		t.Fatal(err)
	}
	return m
}

func lowestCounter(m *Machine) uint64 {
	return min(uint64(m.LastToken()), uint64(m.Sessions().LastID()), m.Store().Revision())
}

// restoreHistory is a cluster with the default cell and at most one other cell. Both cells are backed up and restored at
// random. All clocks are correct.
type restoreHistory struct {
	*directoryDriver // the default cell, and the time
	rng              *rand.Rand
	level            Level    // decides how far blocks of tokens reach
	cell             *Machine // nil if the cluster has no other cell
	backups          []savedState
	highest          uint64 // the highest counter that any cell has used
}

// simulateWork lets time pass, in which the cells count at the maximum rate and may be backed up.
func (h *restoreHistory) simulateWork() {
	elapsed := 1 + h.rng.Int64N([]int64{1, 1000, 100_000, 10_000_000}[h.rng.IntN(4)])
	h.millis += elapsed
	for _, m := range []*Machine{h.m, h.cell} {
		if m == nil {
			continue
		}
		if h.rng.IntN(4) > 0 { // Otherwise the cell is idle, and a new cell has no wall time yet.
			m.lastToken += locks.Token(h.rng.Int64N(elapsed * watermarkRatePerSec / 2000))
			if h.rng.IntN(4) == 0 {
				m.lastToken = max(m.lastToken, cachedTokenCeiling(h.level >= 5, h.millis))
			}
			open := &OpenSession{Nonce: sessions.Nonce{1}, TTL: 1000}
			for i := range open.Nonce {
				open.Nonce[i] = byte(h.rng.Uint32())
			}
			id := applyAt(h.t, m, h.millis, open).Session
			applyAt(h.t, m, h.millis, &Acquire{
				Session: id, Sequence: 1,
				Items: []locks.Item{{Name: locks.Name(fmt.Sprint(id))}},
			})
		}
		h.highest = max(h.highest, m.highestCounter())
		if len(h.backups) == 0 || h.rng.IntN(2) == 0 {
			h.backups = append(h.backups, saveState(m))
		}
	}
	h.millis++
}

func (h *restoreHistory) anyBackup() *Machine {
	return h.backups[max(0, len(h.backups)-1-h.rng.IntN([]int{2, len(h.backups)}[h.rng.IntN(2)]))].loadMachine(h.t)
}

func (h *restoreHistory) checkNoError(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// restoreAsReleased restores the cluster as versions up to 1.0.0 do.
func (h *restoreHistory) restoreAsReleased() {
	h.m = h.anyBackup()
	h.checkNoError(h.m.renewWith(Renewal{CellIncarnation: 1, Millis: h.millis}, func(n uint64) uint64 {
		return max(n+restoreCounterGap, level4Watermark(h.millis))
	}))
}

// restoreCluster restores a backup of the default cell that lists the other cell, with any backup as the state of that cell.
func (h *restoreHistory) restoreCluster(m *Machine) {
	row := m.Directory().Named("c")
	h.m, h.cell = m, h.anyBackup()
	h.checkNoError(m.Renew(Renewal{CellIncarnation: 1, Millis: h.millis}))
	rows, err := m.RestoreCells(someNodes[0],
		[]SavedCell{{Row: row, Backup: 7, Level: h.cell.Level(), Above: h.cell.MinCounterAfterRestore(h.millis)}})
	h.checkNoError(err)
	h.checkNoError(saveState(m).loadMachine(h.t).Check())
	h.checkNoError(h.cell.InitFromBackup(rows[0]))
}

// restoreAtRandom performs one kind of restore, and returns the kind's name and the new state.
func (h *restoreHistory) restoreAtRandom() (string, *Machine) {
	switch h.rng.IntN(5) {
	case 4:
		if m := h.anyBackup(); m.Directory().Named("c") != nil {
			h.restoreCluster(m)
			return "snapshot restore of all cells", h.cell
		}
	case 0:
		h.m, h.cell = h.anyBackup(), nil
		h.checkNoError(h.m.Renew(Renewal{CellIncarnation: 1, Millis: h.millis}))
		return "snapshot restore", h.m
	case 1:
		h.checkNoError(h.m.Renew(Renewal{CellIncarnation: 1, Millis: h.millis, InPlace: true}))
		return "members recover", h.m
	}
	old := h.m.Directory().Named("c")
	if old != nil {
		h.removeCell(old)
	}
	if (old != nil || h.m.LastToken() >= restoreCounterGap) && h.rng.IntN(2) == 0 {
		m, err := InitialState(Limits{}, h.mustChange(&ChangeCell{Change: CreateCell, Name: "c"}))
		h.checkNoError(err)
		h.t.Cleanup(m.Close)
		h.cell = m
		return "cells create", m
	}
	h.cell = h.anyBackup()
	create := &ChangeCell{Change: CreateCell, Name: "c", Backup: 7, Holder: "n1", Above: h.cell.MinCounterAfterRestore(h.millis)}
	h.millis += h.rng.Int64N(2000)
	h.checkNoError(h.cell.InitFromBackup(h.mustChange(create)))
	return "cells create --from", h.cell
}

// TestTokensAndRevisionsNeverGoBackAcrossRandomRestores checks that every restore continues above all counters that were used before,
// whichever backup it takes and however soon it follows another restore. No restore may end up ahead of the watermark.
func TestTokensAndRevisionsNeverGoBackAcrossRandomRestores(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &restoreHistory{directoryDriver: newDirectoryDriver(t), rng: rand.New(rand.NewPCG(seed, 1)), level: 4}
			h.applyOp(&NoteNodes{Nodes: someNodes})
			for range h.rng.IntN(2) * h.rng.IntN(16) {
				h.simulateWork()
				h.restoreAsReleased()
			}
			h.level = Newest
			for step := range 25 {
				h.simulateWork()
				kind, m := h.restoreAtRandom()
				if got := lowestCounter(m); got < h.highest {
					t.Fatalf("step %d, after %q: the lowest of token, session ID and revision is %d, want at least %d, the highest used before",
						step, kind, got, h.highest)
				}
				if got, limit := m.highestCounter(), Watermark(h.millis+1); got >= limit {
					t.Fatalf("step %d, after %q: the highest of token, session ID and revision is %d, want below %d, where a later restore starts",
						step, kind, got, limit)
				}
			}
		})
	}
}

// TestRestoreWithWrongClockStillAdvancesTokensAndRevisions checks that the counters keep a gap to the backup whenever the clocks do not
// account for them.
func TestRestoreWithWrongClockStillAdvancesTokensAndRevisions(t *testing.T) {
	const hour, year = 3_600_000, 365 * 24 * 3_600_000
	for name, test := range map[string]struct {
		earlier        Renewal // the earlier renewal of the cell that is backed up
		millis         int64
		above          uint64
		risesWithClock bool
	}{
		"always in 1970":         {earlier: Renewal{Millis: hour}, millis: 2 * hour},
		"backup from 1970":       {earlier: Renewal{Millis: hour}, millis: year2027, risesWithClock: true},
		"restore in 1970":        {earlier: Renewal{Millis: year2027}, millis: hour, above: 1},
		"behind the backup":      {earlier: Renewal{Millis: year2027}, millis: year2027 - 30_000},
		"backup from the future": {earlier: Renewal{Millis: year2027 + 50*year}, millis: year2027, above: 1},
		"moved ahead":            {earlier: Renewal{Millis: year2027, Above: 1 << 50}, millis: year2027 + hour, risesWithClock: true},
		"moved ahead to the limit": {
			earlier:        Renewal{Millis: year2027, Above: MaxAbove},
			millis:         year2027 + 200*year,
			risesWithClock: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			lost := newMachine(t)
			test.earlier.CellIncarnation = 1
			if err := lost.Renew(test.earlier); err != nil {
				t.Fatal(err)
			}
			restoreAt := func(millis int64) *Machine {
				m := saveState(lost).loadMachine(t)
				if err := m.Renew(Renewal{CellIncarnation: 2, Millis: millis, Above: test.above}); err != nil {
					t.Fatal(err)
				}
				return m
			}
			m := restoreAt(test.millis)
			if got, least := lowestCounter(m), lowestCounter(lost)+restoreCounterGap; got < least || m.highestCounter() >= 1<<53 {
				t.Errorf("the token, session ID and revision range from %d to %d, want at least %d and less than 2^53",
					got, m.highestCounter(), least)
			}
			if later := restoreAt(test.millis + 1); test.risesWithClock && lowestCounter(later) <= m.highestCounter() {
				t.Errorf("a restore 1 ms later has the lowest token, session ID or revision %d, want more than the first restore's highest, %d",
					lowestCounter(later), m.highestCounter())
			}
		})
	}
}

// TestRequestedTokenFloorAppliesToNewAndRecreatedCell checks that a name that was never used begins above a requested number, and so does
// its successor.
func TestRequestedTokenFloorAppliesToNewAndRecreatedCell(t *testing.T) {
	const above = 1 << 50
	l := newDirectoryDriver(t)
	first := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c", Above: above})
	l.removeCell(first)
	l.millis++
	if second := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c"}); first.Above != above || second.Above <= above {
		t.Errorf("the new cell has the token floor %d and the re-created cell %d, want %d and a higher one",
			first.Above, second.Above, above)
	}
}
