package warnings

import (
	"strings"
	"testing"
)

func TestElectionWithCandidatesGetsNoAdviceToRemoveIt(t *testing.T) {
	for _, failure := range []string{"", "exit code 3"} {
		w := forLeaderlessElection("default", LeaderlessElection{Name: "primary", Waiting: 2, Failure: failure})
		if want := "a candidate takes over"; !strings.Contains(w.Text, want) {
			t.Errorf("after the failure %q, the warning has the text %q, want it to contain %q", failure, w.Text, want)
		}
	}
}
