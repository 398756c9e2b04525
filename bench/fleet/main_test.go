//go:build linux

package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestBadFlagsAreRejected(t *testing.T) {
	for line, want := range map[string]string{
		"-clients 10,20 -millicores 0 -faults kill,hang -systems etcd,node -standbys": "<nil>",
		"-clients 10,0":    `-clients: "0" must be a number`,
		"-millicores 5":    "must be 0 or at least 10",
		"-faults cut":      `-faults: "cut" must be kill or hang or restart`,
		"-systems conch,x": `-systems: "x" must be conch or etcd`,
		"fast":             "unexpected argument",
	} {
		if _, err := parseOptions(strings.Fields(line)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("parseOptions(%q) returned the error %q, want %q in it (<nil> means no error)", line, fmt.Sprint(err), want)
		}
	}
}

func TestSearchEndsAtFirstFleetThatLosesLock(t *testing.T) {
	for capacity, want := range map[int]string{
		5: "fewer than 10 after [10]", 15: "10 after [10 20]", 30: "30, the largest tried after [10 20 30]",
	} {
		var tried []int
		largest, err := findLargestFleet(io.Discard, "", []int{10, 20, 30}, func(clients int) (result, error) {
			tried = append(tried, clients)
			return result{lost: max(0, clients-capacity)}, nil
		})
		if got := fmt.Sprint(largest, " after ", tried); err != nil || got != want {
			t.Errorf("with a capacity of %d, the search found %q with error %v, want %q", capacity, got, err, want)
		}
	}
}

func TestRollingRestartCountsNewConnectionsOfEveryHolder(t *testing.T) {
	tier.Require(t, tier.Full, "runs a cluster for about a minute")
	binary, err := cluster.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	newService := func(d *deployment) service { return &conchService{deployment: d} }
	r, err := trial{conchBinary: binary, newService: newService, fault: faultRestart, withStandbys: true}.run(t.Context(), 10)
	if err != nil {
		t.Fatal(err)
	}
	if r.lost > 0 {
		t.Errorf("%d of 10 clients lost their locks or places, want none", r.lost)
	}
	if r.meanConnections < 1 {
		t.Errorf("a holder opened %v connections on average, want at least 1, because every node was restarted", r.meanConnections)
	}
}
