//go:build unix

package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	// maxRequestsInFlight is the window of the Python and Node clients. Keep-alives and probes do not count.
	maxRequestsInFlight = 1024
	// burstSize exceeds the window.
	burstSize = 1200
)

// sendBurst requests burstSize locks at once. Each lock's claim is its number.
func (p *driverProcess) sendBurst(t *testing.T, ttlMillis int) {
	for i := range burstSize {
		must(t, p.sendRequest(fmt.Sprint(i), driverCall{"do": "lock", "name": fmt.Sprint(p.client, "/", i), "ttlMs": ttlMillis}))
	}
}

// TestPythonAndNodeClientsRenewLocksWhileRequestsFillWindow leaves a burst of requests without responses.
func TestPythonAndNodeClientsRenewLocksWhileRequestsFillWindow(t *testing.T) {
	tier.Require(t, tier.Clients, "starts over a thousand calls, and waits for keep-alives")
	testenv.RequireSpareCPU(t, "the holder has a short TTL")
	runBehindStreamRelays(t, startCluster(t).Endpoints()[0], pythonAndNodeDrivers(), func(t *testing.T, r *streamRelay, d clientDriver) {
		p := r.connect(t, d)
		p.mustCall(t, "held", driverCall{"do": "lock", "name": d.client, "ttlMs": 3000}, "granted")
		inFlight, most, renewals := map[*relayedStream]int{}, 0, 0
		r.setFault(relayFault{request: func(s *relayedStream, q *api.Request) bool {
			if q.GetOpenSession() != nil {
				inFlight[s]++
				most = max(most, inFlight[s])
			} else if q.GetKeepAlive() != nil && most >= maxRequestsInFlight {
				renewals++
			}
			return q.GetOpenSession() == nil
		}})
		p.sendBurst(t, int(sdk.DefaultTTL.Milliseconds()))
		r.waitFor(t, "three keep-alives behind a full window", func() bool { return renewals >= 3 })
		p.mustCall(t, "held", driverCall{"do": "check"}, "held")
		r.setFault(loseRequests("open_session"))
		if most > maxRequestsInFlight {
			t.Errorf("the client had %d requests in flight, want at most %d", most, maxRequestsInFlight)
		}
	})
}

// TestPythonAndNodeClientsRenewBeforeAttachingUnlessClusterIsNew breaks the connection of more holders than the window has room for, and
// leaves their AttachSession without a response. In a recreated cluster, the ID of a session may belong to another client.
func TestPythonAndNodeClientsRenewBeforeAttachingUnlessClusterIsNew(t *testing.T) {
	tier.Require(t, tier.Clients, "takes over a thousand locks")
	testenv.RequireSpareCPU(t, "the locks have a real TTL")
	runBehindStreamRelays(t, startCluster(t).Endpoints()[0], pythonAndNodeDrivers(), func(t *testing.T, r *streamRelay, d clientDriver) {
		p := r.connect(t, d)
		p.sendBurst(t, 20_000)
		for i := range burstSize {
			if response, err := p.readResponse(fmt.Sprint(i)); response != "granted" {
				t.Fatalf("lock %d got the response %q with error %v, want \"granted\"", i, response, err)
			}
		}
		var renewed map[uint64]bool
		attaching := 0
		reconnect := func(lifeChange uint64) {
			r.locked(func() {
				renewed, attaching = map[uint64]bool{}, 0
				old := len(r.streams)
				r.fault.request = func(s *relayedStream, q *api.Request) bool {
					if !slices.Contains(r.streams[old:], s) {
						return false
					}
					for _, k := range q.GetKeepAlive().GetSessions() {
						renewed[k.GetSession()] = true
					}
					if q.GetAttachSession() != nil {
						attaching++
					}
					return q.GetAttachSession() == nil
				}
				r.fault.response = func(_ *relayedStream, _ *api.Request, response *api.Response) bool {
					if hello := response.GetHello(); hello != nil {
						hello.Life += lifeChange
					}
					return true
				}
			})
			r.closeStreams()
		}

		reconnect(0)
		r.waitFor(t, "a keep-alive of each session before any is attached", func() bool { return len(renewed) == burstSize })
		reconnect(1)
		r.waitFor(t, "a full window of AttachSession", func() bool { return attaching >= maxRequestsInFlight })
		r.setFault(relayFault{})
		if len(renewed) > 0 {
			t.Errorf("the client renewed %d sessions in a new cluster before it had attached them, want none", len(renewed))
		}
	})
}
