package memorybudget

import "testing"

// The budget is 1,600 MiB, so the node gives way from 1,120 MiB down to 1,040 MiB, and the floor is 100 MiB.
func TestLargestConsumersGiveWayIfThatHelps(t *testing.T) {
	for _, x := range []struct {
		name      string
		neededMiB uint64
		sizesMiB  []uint64
		wantMiB   uint64 // 0 if nothing gives way
	}{
		{"the node has enough memory", 1119, []uint64{1000}, 0},
		{"one history fills the node", 1120, []uint64{1000}, 920},
		{"small histories lose nothing", 1140, []uint64{5, 700, 0, 200}, 600},
		{"large histories share the loss", 1240, []uint64{500, 5, 400}, 350},
		{"the floor stays", 1300, []uint64{200}, 100},
		{"the consumers share the floor", 1300, []uint64{100, 100}, 50},
		{"the history is below the floor", 1300, []uint64{90}, 0},
		{"the step is too small", 1300, []uint64{110}, 0},
		{"the shortage would end", 1400, []uint64{310}, 100},
		{"the shortage would continue", 1400, []uint64{290}, 0},
		{"the budget is far too small", 16_000, []uint64{5000}, 0},
		{"nothing can give way", 1300, nil, 0},
	} {
		var sizes []uint64
		for _, size := range x.sizesMiB {
			sizes = append(sizes, size*mib)
		}
		got, ok := Usage{x.neededMiB * mib, 1600 * mib}.Ceiling(sizes, 0)
		if got != x.wantMiB*mib || ok != (x.wantMiB != 0) {
			t.Errorf("%s: the ceiling is %d bytes with ok = %t, want %d MiB", x.name, got, ok, x.wantMiB)
		}
	}
}

func TestFastGrowthMakesHistoryGiveWayEarlier(t *testing.T) {
	for _, x := range []struct {
		name                                      string
		neededMiB, growthMiB, historyMiB, wantMiB uint64
	}{
		{"the growth fits", 1000, 119, 700, 0},
		{"the growth gets its space", 1000, 200, 700, 540},
		{"no growth counts below half of the budget", 799, 5000, 700, 0},
		{"at most a fifth of the budget is kept free", 800, 5000, 700, 620},
		{"an expected shortage prevents no step", 1300, 300, 200, 100},
	} {
		got, ok := Usage{x.neededMiB * mib, 1600 * mib}.Ceiling([]uint64{x.historyMiB * mib}, x.growthMiB*mib)
		if got != x.wantMiB*mib || ok != (x.wantMiB != 0) {
			t.Errorf("%s: the ceiling is %d bytes with ok = %t, want %d MiB", x.name, got, ok, x.wantMiB)
		}
	}
}

func TestNoConsumerShrinksBelowOneMiB(t *testing.T) {
	sizes := make([]uint64, 20)
	for i := range sizes {
		sizes[i] = 3 * mib / 2
	}
	if got, _ := (Usage{80 * mib, 100 * mib}).Ceiling(sizes, 0); got != mib {
		t.Errorf("the ceiling of 20 small histories is %d bytes, want 1 MiB", got)
	}
}
