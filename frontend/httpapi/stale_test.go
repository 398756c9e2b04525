package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestNodeWithoutQuorumEndsLongPollsAndEventStreams(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		nodes := inproc.Cluster(t, clusterConfigs(t, 2))
		node := "http://" + nodes[0].ClientAddress()
		revision := follow(t, "POST", node+"/locks/a?ttlMs=3600000").expect("granted")["revision"]
		follow(t, "POST", node+"/locks/b?ttlMs=3600000").expect("granted")
		session := follow(t, "POST", node+"/sessions?ttlMs=3600000").expect("opened")["session"]
		events := follow(t, "GET", node+"/locks/a")
		events.expect("changed")
		poll, acquire := fmt.Sprintf("%s/locks/a?after=%v", node, revision), fmt.Sprintf("%s/locks/b?session=%v&sequence=1", node, session)

		var wg sync.WaitGroup
		wg.Go(func() {
			if _, e := call(t, "PUT", acquire, ""); e["code"] != "UNKNOWN_OUTCOME" {
				t.Errorf("the waiting acquire returned %v after the quorum was lost, want code UNKNOWN_OUTCOME", e)
			}
		})
		for queued := false; !queued; {
			_, shown := call(t, "POST", node+"/conch.v1.Conch/ShowLock", `{"name":"b"}`)
			queued = strings.Contains(fmt.Sprint(shown), "waiters:[map")
		}

		_ = nodes[1].Close()
		wg.Go(func() {
			if _, e := call(t, "GET", poll, ""); e["code"] != "NO_LEADER" {
				t.Errorf("the open long poll returned %v after the quorum was lost, want code NO_LEADER", e)
			}
		})
		if e := events.expect("over"); e["code"] != "NO_LEADER" {
			t.Errorf("the event stream ended with %v after the quorum was lost, want code NO_LEADER", e)
		}
		wg.Wait()
		if status, e := call(t, "GET", poll, ""); status != http.StatusServiceUnavailable || e["code"] != "NO_LEADER" {
			t.Errorf("a new long poll without a quorum returned %d %v, want 503 with code NO_LEADER", status, e)
		}
	})
}
