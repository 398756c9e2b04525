//go:build unix

package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClientsRenewBeforeAttachingUnlessClusterIsNew breaks a holder's connection. A keep-alive that waited for the attach would cost a
// distant holder a round trip just before its deadline. In a recreated cluster, the ID of the session may belong to another client.
func TestClientsRenewBeforeAttachingUnlessClusterIsNew(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	runBehindStreamRelays(t, startCluster(t).Endpoints()[0], drivers, func(t *testing.T, r *streamRelay, d clientDriver) {
		p := r.connect(t, d, "CONCH_TIMEOUT="+testenv.Timeout.String())
		p.mustCall(t, "held", driverCall{"do": "lock", "name": d.client, "ttlMs": time.Hour.Milliseconds()}, "granted")
		for _, row := range []struct {
			lifeChange uint64
			want       string
		}{{0, "keep_alive"}, {1, "attach_session"}} {
			first := ""
			r.locked(func() {
				old := slices.Clone(r.streams)
				r.fault.request = func(s *relayedStream, q *api.Request) bool {
					if first == "" && !slices.Contains(old, s) && (q.GetKeepAlive() != nil || q.GetAttachSession() != nil) {
						first = operationOf(q)
					}
					return true
				}
				r.fault.response = func(_ *relayedStream, _ *api.Request, response *api.Response) bool {
					if hello := response.GetHello(); hello != nil {
						hello.Life += row.lifeChange
					}
					return true
				}
				for _, s := range old {
					s.close()
				}
			})
			r.waitFor(t, "the session's first request on a new connection", func() bool { return first != "" })
			if first != row.want {
				t.Errorf("with the cluster's life changed by %d, the session first sent %s, want %s", row.lifeChange, first, row.want)
			}
			p.mustKeep(t, "held", 0)
		}
	})
}

// TestClientsHoldResizeBackWhileSearchingForNode lets a node reject all requests, and the nodes of further connections too, for
// a while. If one of them replaced the first connection during a resize, the outcome would be unknown.
func TestClientsHoldResizeBackWhileSearchingForNode(t *testing.T) {
	tier.Require(t, tier.Failover, "waits for searches")
	testenv.RequireSpareCPU(t, "a search ends after a timeout")
	runBehindStreamRelays(t, startCluster(t).Endpoints()[0], drivers, func(t *testing.T, r *streamRelay, d clientDriver) {
		p := r.connect(t, d, "CONCH_TIMEOUT="+testenv.Timeout.String())
		var stale []*relayedStream
		var searchBegan time.Time
		resizes := 0
		r.locked(func() { stale = slices.Clone(r.streams) })
		r.setFault(relayFault{request: func(s *relayedStream, q *api.Request) bool {
			if !slices.Contains(stale, s) && searchBegan.IsZero() {
				searchBegan = time.Now()
			}
			isOver := !searchBegan.IsZero() && time.Since(searchBegan) > 2*time.Second
			if q.GetHello() != nil || q.GetCancelWatch() != nil || (isOver && !slices.Contains(stale, s)) {
				return true
			}
			if q.GetResizeSemaphore() != nil && !searchBegan.IsZero() {
				resizes++
			}
			s.respond(&api.Response{Id: q.GetId(), Error: &api.Error{Code: api.Code_NO_LEADER, Message: "no leader", Definite: true}})
			return false
		}})
		p.mustCall(t, "resize", driverCall{"do": "resize", "name": d.client, "capacity": 4}, "done")
		r.setFault(relayFault{})
		if resizes > 1 {
			t.Errorf("the node without a leader got %d resizes during the search, want at most the one that was on its way", resizes)
		}
	})
}
