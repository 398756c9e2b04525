package report

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/sdk"
)

func TestElectionMentionsAgingOnlyIfCandidateHasPriority(t *testing.T) {
	for priority, want := range map[int]bool{0: false, 5: true} {
		var out strings.Builder
		candidates := []sdk.Candidate{{Position: 1, Priority: priority, Effective: priority}, {Position: 2, Effective: 3}}
		if err := New(&out, false).Election(sdk.ElectionInfo{Name: "primary", Candidates: candidates}); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(out.String(), "0 (3 with aging)"); got != want {
			t.Errorf("beside the priority %d, the report mentions aging: %t, want %t\n%s", priority, got, want, &out)
		}
	}
}
