package invariants

import (
	"testing"

	"github.com/conch-lock/conch/locks"
)

func TestCheckerDetectsHoldersWithConflictingModesOrPermits(t *testing.T) {
	h := func(mode locks.Mode, permits, of uint32) locks.Holder {
		return locks.Holder{Mode: mode, Permits: permits, Capacity: of}
	}
	for _, x := range []struct {
		what   string
		holds  []locks.Holder
		broken bool
	}{
		{"one exclusive holder", []locks.Holder{h(locks.Exclusive, 0, 0)}, false},
		{"two exclusive holders", []locks.Holder{h(locks.Exclusive, 0, 0), h(locks.Exclusive, 0, 0)}, true},
		{"readers", []locks.Holder{h(locks.Shared, 0, 0), h(locks.Shared, 0, 0)}, false},
		{"a reader and a writer", []locks.Holder{h(locks.Shared, 0, 0), h(locks.Exclusive, 0, 0)}, true},
		{"permits", []locks.Holder{h(locks.Permits, 2, 4), h(locks.Permits, 2, 4)}, false},
		{"too many permits", []locks.Holder{h(locks.Permits, 2, 4), h(locks.Permits, 3, 4)}, true},
		{"two capacities", []locks.Holder{h(locks.Permits, 1, 4), h(locks.Permits, 1, 5)}, true},
	} {
		if err := checkCompatible(locks.Record{Holders: x.holds}); (err != nil) != x.broken {
			t.Errorf("%s: checkCompatible returned the error %v, want %s", x.what, err, describeVerdict(x.broken))
		}
	}
}
