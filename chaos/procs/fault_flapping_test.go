//go:build linux

package procs

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/poll"
)

// TestFlappingLeaderExcusesOnlyCutOffFollowers checks which session losses are excused while the link of the leader n1 flaps.
// The run "chaos procs -nodes 5 -power -seed 1798557640001" has such a fault.
func TestFlappingLeaderExcusesOnlyCutOffFollowers(t *testing.T) {
	const ready, unready = http.StatusOK, http.StatusServiceUnavailable
	for name, c := range map[string]struct {
		statuses []int
		excused  []string // the nodes whose pinned clients may lose their sessions, besides n1
	}{
		"all followers are ready": {[]int{ready, ready, ready}, nil},
		"one follower is cut off": {[]int{ready, unready, ready}, []string{"n2"}},
		"no follower is ready":    {[]int{ready, unready, unready}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			nodes, err := cluster.New(cluster.Config{Binary: "conch", Dir: t.TempDir(), Nodes: 3})
			if err != nil {
				t.Fatal(err)
			}
			for i, n := range nodes.Nodes() {
				respond := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(c.statuses[i]) }
				server := httptest.NewServer(http.HandlerFunc(respond))
				defer server.Close()
				n.Endpoint = server.Listener.Addr().String()
			}
			fs := &faultFactory{nodeSet: &nodeSet{cluster: nodes}, ctx: t.Context(), outages: &outageLog{}}
			poll.Eventually(t, "the records of the cut links", func() bool { // A probe may time out on a busy host.
				fs.recordCutOffFollowers(0)
				return len(fs.outages.listOutages()) >= len(c.excused)
			})
			for _, pinned := range []string{"", "n2", "n3"} {
				loss := recorder.Loss{Client: "c", TTL: 4 * time.Second, At: now(), Pinned: pinned}
				if got, want := isLossExcused(loss, fs.outages.listOutages(), 3), slices.Contains(c.excused, pinned); got != want {
					t.Errorf("client pinned to %q: excused is %v, want %v", pinned, got, want)
				}
			}
		})
	}
}
