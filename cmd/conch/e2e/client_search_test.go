//go:build unix

package e2e

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// maxSearchConnections limits the connections that a client keeps open to one address while it searches for a node.
const maxSearchConnections = 12

// searchCases check how the Python and Node clients search for a node. The relay leads to a healthy node.
var searchCases = map[string]func(*testing.T, *streamRelay, clientDriver){
	"call past ten hung connections": callsPastHungConnections,
	"calls share one search":         sharesSearchAmongCalls,
	"overloaded node":                sparesOverloadedNode,
	"six hung endpoints":             keepsLockPastHungEndpoints,
}

func TestPythonAndNodeClientsSearchForNodeWithFewConnections(t *testing.T) {
	tier.Require(t, tier.Failover, "waits for timeouts and TTLs")
	testenv.RequireSpareCPU(t, "the clients have default timeouts and TTLs")
	node := startCluster(t).Endpoints()[0]
	for name, check := range searchCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runBehindStreamRelays(t, node, pythonAndNodeDrivers(), check)
		})
	}
}

// startIdleDriver starts a driver that has not contacted the cluster yet.
func startIdleDriver(t *testing.T, d clientDriver, endpoints ...string) *driverProcess {
	p := startDriverProcess(t, endpoints, filepath.Join(repository, "clients"), d.client, d.command, d.env)
	p.mustCall(t, "ready", driverCall{"do": "ready"}, "ready")
	return p
}

func startHungProxy(t *testing.T, backend string) *faultproxy.Proxy {
	hung := faultproxy.To(t, backend)
	hung.SetMode(faultproxy.Stall)
	return hung
}

func callsPastHungConnections(t *testing.T, r *streamRelay, d clientDriver) {
	hung := startHungProxy(t, r.address)
	balancer := faultproxy.Start(t, faultproxy.Config{Backend: func(connection int) string {
		return choose(connection < 10, hung.Address(), r.address)
	}})
	p := startIdleDriver(t, d, balancer.Address())
	must(t, p.callWithinTimeout("a", driverCall{"do": "lock", "name": t.Name()}, "granted"))
	if got := r.takeRequests("attach_session"); got != "open_session" {
		t.Errorf("the node got the requests %q, want one \"open_session\"", got)
	}
	waitFor(t, "the client to close its hung connections", func() bool {
		open, _ := balancer.CountConns()
		return open <= 2 // The second is the standby.
	})
}

// sharesSearchAmongCalls lets all connections hang, so that the calls fail.
func sharesSearchAmongCalls(t *testing.T, r *streamRelay, d clientDriver) {
	const calls = 20
	hung := startHungProxy(t, r.address)
	p, began := startIdleDriver(t, d, hung.Address()), time.Now()
	for i := range calls {
		must(t, p.sendRequest(fmt.Sprint(i), driverCall{"do": "lock", "name": fmt.Sprint(t.Name(), i)}))
	}
	for i := range calls {
		if response, err := p.readResponse(fmt.Sprint(i)); response != "ConchError UNAVAILABLE" {
			t.Fatalf("call %d got the response %q with error %v, want \"ConchError UNAVAILABLE\"", i, response, err)
		}
	}
	if took := time.Since(began); took >= 2*defaultCallTimeout {
		t.Errorf("the calls failed after %v, want less than a timeout each for the request and its withdrawal", took)
	}
	if dialed := hung.Accepted(); dialed > maxSearchConnections+2 {
		t.Errorf("the client opened %d connections, want at most %d, and then one at a time", dialed, maxSearchConnections)
	}
}

// sparesOverloadedNode rejects a holder's keep-alives and probes for three seconds.
func sparesOverloadedNode(t *testing.T, r *streamRelay, d clientDriver) {
	p := r.connect(t, d)
	p.mustCall(t, "held", driverCall{"do": "lock", "name": t.Name()}, "granted")
	var firstRejection time.Time
	r.setFault(relayFault{request: func(s *relayedStream, q *api.Request) bool {
		if q.GetWhoAmI() == nil && q.GetKeepAlive() == nil {
			return true
		}
		if firstRejection.IsZero() {
			firstRejection = time.Now()
		}
		if time.Since(firstRejection) > 3*time.Second {
			return true
		}
		s.respond(&api.Response{Id: q.GetId(), Error: &api.Error{Code: api.Code_OVERLOADED, Message: "overloaded", Definite: true}})
		return false
	}})
	p.mustKeep(t, "held", sdk.DefaultTTL)
	r.locked(func() {
		if len(r.streams) > 3 { // A standby whose probe is rejected may be replaced.
			t.Errorf("the client opened %d connections to an overloaded node, want at most one and two standbys", len(r.streams))
		}
	})
}

// keepsLockPastHungEndpoints lets a holder's node hang, and with it all endpoints but the last.
func keepsLockPastHungEndpoints(t *testing.T, r *streamRelay, d clientDriver) {
	first := faultproxy.To(t, r.address)
	endpoints := []string{first.Address()}
	for range 5 {
		endpoints = append(endpoints, startHungProxy(t, r.address).Address())
	}
	p := startIdleDriver(t, d, append(endpoints, r.address)...)
	p.mustCall(t, "held", driverCall{"do": "lock", "name": t.Name()}, "granted")
	first.SetMode(faultproxy.Stall)
	p.mustKeep(t, "held", sdk.DefaultTTL)
}
