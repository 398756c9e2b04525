package report

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
)

func TestRecoveryNamesOtherNodesOnlyIfThereAreAny(t *testing.T) {
	for members, want := range map[string]string{"n1": "Next:\n1. This node", "n1 n2 n3": "Next:\n1. Stop n2, n3 permanently"} {
		var out strings.Builder
		b := new(coordinator.Backup)
		b.LongestHold = time.Minute
		if err := New(&out, false).Recovered(coordinator.Restored{Name: "n1"}, b, strings.Fields(members), "d"); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("with the members %s, the steps are %q, want %q in them", members, &out, want)
		}
		if got, want := strings.Contains(out.String(), "other nodes"), members != "n1"; got != want {
			t.Errorf("with the members %s, the steps mention other nodes: got %v, want %v", members, got, want)
		}
	}
}
