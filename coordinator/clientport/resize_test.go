package clientport

import "testing"

func TestLowerLimitEvictsOnlyIdleConnections(t *testing.T) {
	const before, after = 64, 32
	regularAfter := after - reservedSlotsOf(after)

	idle := newTestLimiter(t, before)
	conns := idle.fill("batch", Idle)
	victims, ok := idle.resize(after, idle.now)
	if !ok || len(victims) != len(conns)-regularAfter || idle.regularSlotsUsed != regularAfter || idle.maxConns != after {
		t.Errorf("of %d idle connections, %d are evicted and %d stay (%v); want %d to stay",
			len(conns), len(victims), idle.regularSlotsUsed, ok, regularAfter)
	}

	busy := newTestLimiter(t, before)
	conns = busy.fill("batch", Idle+1)
	victims, ok = busy.resize(after, busy.now)
	if ok || len(victims) != 0 || busy.regularSlotsUsed != len(conns) || busy.maxConns != before {
		t.Errorf("of %d busy connections, %d are evicted, and the limit is %d (%v)", len(conns), len(victims), busy.maxConns, ok)
	}
}
