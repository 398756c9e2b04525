package warnings

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
)

func TestIncompleteJobOrElectionMonitoringRaisesWarning(t *testing.T) {
	if list := Find(State{Jobs: ForUnmonitoredJobs(&jobindex.Snapshot{}), ElectionCount: MaxMonitoredElections}); len(list) != 0 {
		t.Errorf("within the limits, got the warnings %+v, want none", list)
	}
	for want, s := range map[string]State{
		"only the first 20000 jobs":      {Jobs: ForUnmonitoredJobs(&jobindex.Snapshot{Truncated: true})},
		"have not been checked yet (7)":  {Jobs: ForUnmonitoredJobs(&jobindex.Snapshot{Unparsed: 7})},
		"too busy":                       {Jobs: ForUnmonitoredJobs(&jobindex.Snapshot{Stale: true})},
		"only the first 20000 elections": {ElectionCount: MaxMonitoredElections + 1},
	} {
		if list := Find(s); len(list) != 1 || !strings.Contains(list[0].Text, want) {
			t.Errorf("got the warnings %+v, want exactly one, with %q", list, want)
		}
	}
}
