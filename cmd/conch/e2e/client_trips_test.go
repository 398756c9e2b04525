//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// loseRequests returns a fault that drops the requests of one operation.
func loseRequests(operation string) relayFault {
	return relayFault{request: func(_ *relayedStream, q *api.Request) bool { return operationOf(q) != operation }}
}

// TestPythonAndNodeClientsAcquireAndReleaseWithOneRequestEach counts the requests that the callers wait for. The drivers of Go and Java
// open and close a session in calls of their own.
func TestPythonAndNodeClientsAcquireAndReleaseWithOneRequestEach(t *testing.T) {
	tier.Require(t, tier.Clients, "runs the clients in other languages")
	testenv.RequireSpareCPU(t, "only a lock with the default TTL takes one request")
	runBehindStreamRelays(t, startCluster(t).Endpoints()[0], pythonAndNodeDrivers(), func(t *testing.T, r *streamRelay, d clientDriver) {
		p, name, release := r.connect(t, d), d.client, driverCall{"do": "release"}
		step := func(claim string, q driverCall, response, want string, ignored ...string) {
			t.Helper()
			p.mustCall(t, claim, q, response)
			if got := r.takeRequests(ignored...); got != want {
				t.Errorf("%v took the requests %q, want %q", q, got, want)
			}
		}
		for _, q := range []driverCall{
			{"do": "lock", "name": name},
			{"do": "lock", "name": name, "and": []string{name + "/b"}, "atMostMs": 600_000, "lockDelayMs": 0},
			{"do": "elect", "name": name + "/election", "value": "value"},
		} {
			step("a", q, "granted", "open_session")
			step("a", release, "released", "close_session")
		}

		// A release waits until temporary keys are deleted.
		step("a", driverCall{"do": "lock", "name": name, "lockDelayMs": 600_000}, "granted", "open_session")
		step("a", driverCall{"do": "put", "key": name, "value": "v", "temporary": true}, "done", "txn")
		step("a", release, "released", "release close_session")
		step("key", driverCall{"do": "get", "key": name}, "none", "range")

		// After a Release or a rejection, the caller does not wait for the end of the empty session.
		r.setFault(loseRequests("close_session"))
		step("a", driverCall{"do": "lock", "name": name, "lockDelayMs": 600_000}, "granted", "open_session")
		must(t, p.callWithinTimeout("b", driverCall{"do": "lock", "name": name, "waitMs": 0}, "NotGranted HELD"))
		step("a", release, "released", "open_session release", "close_session")
		step("a", driverCall{"do": "elect", "name": name + "/election"}, "granted", "open_session", "close_session")
		step("a", driverCall{"do": "setValue", "value": "value"}, "done", "proclaim", "close_session")
		step("a", release, "released", "resign", "close_session")

		// If the node rejects the client's clock, the client stops sending the claim with the session.
		r.setFault(relayFault{request: func(_ *relayedStream, q *api.Request) bool {
			if open := q.GetOpenSession(); open.GetCreatedUnixMs() != 0 {
				open.CreatedUnixMs = 1
			}
			return true
		}})
		step("a", driverCall{"do": "lock", "name": name + "/1"}, "granted", "open_session open_session acquire",
			"close_session", "attach_session")
		step("b", driverCall{"do": "lock", "name": name + "/2"}, "granted", "open_session acquire", "close_session")
	})
}

func TestPythonAndNodeClientsSendFirstLockBehindHello(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	runBehindStreamRelays(t, startCluster(t).Endpoints()[0], pythonAndNodeDrivers(), func(t *testing.T, r *streamRelay, d clientDriver) {
		hasClaim := false
		r.setFault(relayFault{request: func(_ *relayedStream, q *api.Request) bool {
			hasClaim = hasClaim || q.GetOpenSession().GetAcquire() != nil
			return false
		}})
		p := startDriverProcess(t, []string{r.address}, filepath.Join(repository, "clients"), d.client, d.command, d.env)
		must(t, p.sendRequest("a", driverCall{"do": "lock", "name": "first"}))
		r.waitFor(t, "the claim to arrive without a response to the hello", func() bool { return hasClaim })
	})
}

// TestIdleClientsSendOnlyKeepAlivesAndProbes lets holders, waiters, semaphores and watches idle for two keep-alive intervals, while the
// queue of the semaphore changes.
func TestIdleClientsSendOnlyKeepAlivesAndProbes(t *testing.T) {
	tier.Require(t, tier.Clients, "waits for keep-alives")
	testenv.RequireSpareCPU(t, "the sessions have the default TTL")
	const count = 20
	c := startCluster(t)
	suite := &clientSuite{operator: dialCluster(t, c)}
	runBehindStreamRelays(t, c.Endpoints()[0], drivers, func(t *testing.T, r *streamRelay, d clientDriver) {
		t.Parallel()
		p := r.connect(t, d)
		claims := []driverCall{
			{"do": "lock", "name": d.client + "/lock"},
			{"do": "lock", "name": d.client + "/semaphore", "permits": 1, "capacity": 1},
			{"do": "elect", "name": d.client + "/election", "value": "leader"},
		}
		for _, q := range claims {
			p.mustCall(t, fmt.Sprint(q["name"]), q, "granted")
			for i := range count {
				must(t, p.sendRequest(fmt.Sprint(q["name"], i), q))
			}
			waitFor(t, "the waiters", func() bool {
				waiters, _ := suite.countWaiters(t.Context(), q["do"].(string), q["name"].(string))
				return waiters == count
			})
		}
		p.mustCall(t, d.client+"/lock", driverCall{"do": "put", "key": d.client, "value": "leader"}, "done")
		for claim, q := range map[string]driverCall{
			"key": {"do": "watch", "key": d.client}, "leader": {"do": "observe", "name": d.client + "/election"},
		} {
			p.mustCall(t, claim, q, "started")
			waitFor(t, "the watch's value", func() bool { return p.call(t, claim, driverCall{"do": "seen"}) == "connected leader" })
		}

		first, err := suite.holderSession(t.Context(), d.client+"/lock")
		must(t, err)
		renewals, connections := 0, 0
		r.setFault(relayFault{request: func(_ *relayedStream, q *api.Request) bool {
			if slices.ContainsFunc(q.GetKeepAlive().GetSessions(), func(k *api.KeepAlive) bool { return k.GetSession() == uint64(first) }) {
				renewals++
			}
			return true
		}})
		r.waitFor(t, "a keep-alive", func() bool { return renewals >= 1 })
		r.takeRequests()
		r.locked(func() { connections = len(r.streams) })
		passerby := cluster.MustOpenSession(t, suite.operator)
		_, err = passerby.Lock(t.Context(), d.client+"/semaphore", sdk.Permits(1, 1), sdk.WithWait(100*time.Millisecond))
		if !errors.Is(err, sdk.ErrWaitTimedOut) {
			t.Errorf("another waiter for the semaphore got the error %v, want a timeout", err)
		}
		r.waitFor(t, "two more keep-alives", func() bool { return renewals >= 3 })
		if requests := r.takeRequests(); requests != "" {
			t.Errorf("the idle client sent the requests %q, want only %s", requests, strings.Join(routineOperations, ", "))
		}
		r.locked(func() { connections = len(r.streams) - connections })
		if connections > 1 {
			t.Errorf("the idle client opened %d connections, want at most one standby", connections)
		}
	})
}
