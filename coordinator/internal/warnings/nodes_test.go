package warnings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
)

func TestAbsentVoterWarningSuggestsRemovalOnlyIfThatProtectsQuorum(t *testing.T) {
	for _, x := range []struct {
		healthy, voters int
		state           string // of the other voters
		want            bool
	}{
		{3, 5, "", true}, {3, 4, "", true}, {2, 3, "", false}, {4, 5, "", false}, {3, 7, "", false}, {3, 5, "catching-up", false},
	} {
		status := &api.StatusResponse{}
		for i := range x.voters {
			status.Nodes = append(status.Nodes, &api.NodeStatus{Name: fmt.Sprint("conch-", i), Healthy: i < x.healthy, State: x.state})
		}
		w := ForNodes(status, 0)[0]
		if got := strings.HasSuffix(w.Text, "conch members remove "+w.Name); got != x.want {
			t.Errorf("%+v: the warning has the text %q, want a removal suggested: %v", x, w.Text, x.want)
		}
	}
}
