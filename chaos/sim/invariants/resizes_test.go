package invariants

import (
	"testing"

	"github.com/conch-lock/conch/locks"
)

// TestResizeCheckerAllowsExcessHoldersOnlyAfterSemaphoreShrinks checks that the checker accepts holders that exceed a reduced capacity,
// but no other violation of a capacity.
func TestResizeCheckerAllowsExcessHoldersOnlyAfterSemaphoreShrinks(t *testing.T) {
	var c ResizeChecker
	c.beginEntry()
	c.recordResize(2, 10)
	holder := func(permits uint32, since uint64) locks.Holder {
		return locks.Holder{Mode: locks.Permits, Permits: permits, Capacity: InitialCapacity, Revision: since}
	}
	for name, test := range map[string]struct {
		revision uint64
		record   locks.Record
		valid    bool
	}{
		"before the resize":      {9, locks.Record{Holders: []locks.Holder{holder(4, 9)}}, true},
		"too many before it":     {9, locks.Record{Holders: []locks.Holder{holder(4, 8), holder(1, 9)}}, false},
		"a holder keeps permits": {10, locks.Record{Resized: 2, Holders: []locks.Holder{holder(4, 9)}}, true},
		"a holder loses permits": {10, locks.Record{
			Resized: 2, Holders: []locks.Holder{holder(2, 9)}, Ended: []locks.Tenure{{Token: 1}},
		}, false},
		"a grant above the resize": {11, locks.Record{Resized: 2, Holders: []locks.Holder{holder(2, 9), holder(1, 11)}}, false},
		"the resize is lost":       {11, locks.Record{Holders: []locks.Holder{holder(1, 11)}}, false},
	} {
		if err := c.checkRecord(test.record, test.revision); (err == nil) != test.valid {
			t.Errorf("%s: checkRecord returned the error %v, want %s", name, err, describeVerdict(!test.valid))
		}
	}
	for permits, valid := range map[uint32]bool{2: false, 3: true} {
		if err := c.checkRejection([]locks.Item{{Name: ResizableSemaphore, Permits: permits}}); (err == nil) != valid {
			t.Errorf("checkRejection of %d permits returned the error %v, want %s", permits, err, describeVerdict(!valid))
		}
	}
}
