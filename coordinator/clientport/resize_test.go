package clientport

import "testing"

func TestLoweringConnectionLimitEvictsOnlyIdleConnections(t *testing.T) {
	const before, after = 64, 32
	regularAfter := after - reservedSlotsOf(after)

	idle := newTestLimiter(t, before)
	conns := idle.fill("batch", Idle)
	victims, ok := idle.resize(after, idle.now)
	if !ok || idle.maxConns != after {
		t.Errorf("resize with idle connections returned %v and left the limit %d, want true and %d", ok, idle.maxConns, after)
	}
	if len(victims) != len(conns)-regularAfter || idle.regularSlotsUsed != regularAfter {
		t.Errorf("of %d idle connections, %d were evicted and %d stay, want %d to stay and the rest evicted",
			len(conns), len(victims), idle.regularSlotsUsed, regularAfter)
	}

	busy := newTestLimiter(t, before)
	conns = busy.fill("batch", Idle+1)
	victims, ok = busy.resize(after, busy.now)
	if ok || busy.maxConns != before {
		t.Errorf("resize with busy connections returned %v and left the limit %d, want false and %d", ok, busy.maxConns, before)
	}
	if len(victims) != 0 || busy.regularSlotsUsed != len(conns) {
		t.Errorf("of %d busy connections, %d were evicted and %d stay, want all to stay", len(conns), len(victims), busy.regularSlotsUsed)
	}
}
