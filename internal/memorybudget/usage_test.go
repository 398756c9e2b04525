package memorybudget

import (
	"math"
	"testing"
)

const mib = 1 << 20

func TestPressureRisesAtEachThreshold(t *testing.T) {
	for needed, want := range map[uint64]Pressure{
		0: Low, 499: Low, 500: Moderate, 699: Moderate, 700: Tight, 749: Tight, 750: High, 849: High, 850: Short, 899: Short,
		900: Critical, 999: Critical, 1000: Exhausted, 5000: Exhausted,
	} {
		if got := (Usage{needed, 1000}).Pressure(); got != want {
			t.Errorf("with %d of 1000 bytes in use, the pressure is %d, want %d", needed, got, want)
		}
	}
}

func TestNodeWithoutBudgetIsNeverLimited(t *testing.T) {
	u := Usage{Needed: 1 << 40}
	if p := u.Pressure(); p != Low {
		t.Errorf("the pressure is %d, want Low", p)
	}
	if u.IsShort(true, 1000) || !u.Fits(1<<40) {
		t.Errorf("IsShort = %t and Fits = %t, want false and true", u.IsShort(true, 1000), u.Fits(1<<40))
	}
	if got := u.Spare(); got != math.MaxInt32 {
		t.Errorf("Spare = %d, want %d", got, math.MaxInt32)
	}
}

func TestShortageBeginsEarlierWithManyKeysAndEndsBelowHigh(t *testing.T) {
	for _, x := range []struct {
		neededMiB, keys uint64
		wasShort, want  bool
	}{
		{84, 0, false, false}, {85, 0, false, true},
		{81, 10_000, false, false}, {82, 10_000, false, true},
		{76, 65_536, false, false}, {77, 65_536, false, true},
		{75, 0, true, true}, {74, 65_536, true, false},
	} {
		if got := (Usage{x.neededMiB * mib, 100 * mib}).IsShort(x.wasShort, x.keys); got != x.want {
			t.Errorf("%+v: IsShort = %t with a budget of 100 MiB, want %t", x, got, x.want)
		}
	}
}

func TestSpareIsThreeQuartersOfFreeMemoryAndAtLeast8MiB(t *testing.T) {
	for neededMiB, wantMiB := range map[uint64]int{20: 60, 96: 8, 200: 8} {
		if got := (Usage{neededMiB * mib, 100 * mib}).Spare(); got != wantMiB*mib {
			t.Errorf("with %d of 100 MiB in use, %d bytes are spare, want %d MiB", neededMiB, got, wantMiB)
		}
	}
}

func TestCollectedResponseLeavesSpaceForNextMessage(t *testing.T) {
	u := Usage{Needed: 20 << 20, Limit: 230 << 20}
	if parts := int64(u.MaxBufferedBytes()); parts+3<<20 > u.MaxResponseBytes() {
		t.Errorf("the collected parts may take %d of %d bytes, want space for a message of 3 MiB", parts, u.MaxResponseBytes())
	}
}
