package machine

import "testing"

// TestRestoreAfterClockIsSetBackStillIssuesHigherTokens checks that a cell whose wall time was temporarily years ahead can be
// restored with a correct clock, and that its counters exceed the counters of a cell that was restored while the time was wrong.
func TestRestoreAfterClockIsSetBackStillIssuesHigherTokens(t *testing.T) {
	const year = 365 * 24 * 3_600_000
	m := newMachine(t)
	step := func(millis int64) {
		m.Begin()
		index, term := m.Applied()
		h := Header{Level: Newest, Millis: millis, Corrects: true}
		if err := m.Apply(index+1, term, h.Append(nil)); err != nil {
			t.Fatal(err)
		}
		m.Commit()
	}
	restored := func(m *Machine, millis int64) uint64 {
		if err := m.Renew(Renewal{CellIncarnation: 1, Millis: millis}); err != nil {
			t.Fatal(err)
		}
		if m.WallMillis() != millis {
			t.Errorf("after a restore the cell's wall time is %d ms, want %d", m.WallMillis(), millis)
		}
		return uint64(m.LastToken())
	}
	step(year2027)
	step(year2027 + 2*year)
	wrong := newMachine(t)
	first := restored(wrong, year2027+2*year)
	step(year2027 + 1000)
	if second := restored(m, year2027+3_600_000); second <= first {
		t.Errorf("tokens continue at %d, want more than the %d of a cell that was restored while the time was wrong", second, first)
	}
}
