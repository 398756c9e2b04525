//go:build unix

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestPythonAndNodeClientsCancelLockRequestOnLostResponse drops the responses to lock requests that the cluster grants. Only a request with
// default options may be sent together with OpenSession. Any other request must be cancelled, or the error must say how long its lock
// may stay held.
func TestPythonAndNodeClientsCancelLockRequestOnLostResponse(t *testing.T) {
	tier.Require(t, tier.Clients, "waits for calls to time out")
	testenv.RequireSpareCPU(t, "the clients have default timeouts and TTLs")
	c := startCluster(t)
	operator := dialCluster(t, c)
	programs := map[string][]string{
		"python": {"python3", "-c", `import conch, json, sys
names = {"ttlMs": "ttl", "atLeastMs": "at_least"}
options = {names.get(k, k): v / 1000 if k in names else v for k, v in json.loads(sys.argv[3]).items()}
try: getattr(conch, sys.argv[1])(sys.argv[2], **options).acquire()
except conch.ConchError as e: print(e)`},
		"node": {"node", "--input-type=module", "-e", `import * as conch from "./node/conch.mjs";
await conch[process.argv[1]](process.argv[2], JSON.parse(process.argv[3])).catch((e) => console.log(e.message));`},
	}
	var running sync.WaitGroup
	defer running.Wait()
	for client, program := range programs {
		for _, row := range []struct {
			name, call, options    string
			withOpen, cancelIsLost bool
		}{
			{"default", "lock", `{}`, true, false},
			{"ttl", "lock", `{"ttlMs":10001}`, false, false},
			{"at-least", "lock", `{"atLeastMs":3600000}`, false, false},
			{"preempt", "elect", `{"preempt":true}`, false, false},
			{"unconfirmed", "lock", `{"atLeastMs":3600000}`, false, true},
		} {
			name := client + "/" + row.name
			running.Go(func() {
				t.Run(name, func(t *testing.T) {
					requireCommand(t, program)
					relay, claimWithOpen := startStreamRelay(t, c.Endpoints()[0]), false
					relay.setFault(failClaims(row.cancelIsLost, &claimWithOpen))
					out := runClientProgram(t, relay.address, slices.Concat(program, []string{row.call, name, row.options}))
					relay.setFault(relayFault{})
					if claimWithOpen != row.withOpen {
						t.Fatalf("the lock request was sent %s OpenSession, want %s; the client printed %q",
							choose(claimWithOpen, "with", "after"), choose(row.withOpen, "with", "after"), out)
					}
					if !strings.Contains(out, "the response was lost") {
						t.Fatalf("the client printed %q, want it to contain \"the response was lost\"", out)
					}
					if strings.Contains(out, name+" may stay held for up to 3615.5 s") != row.cancelIsLost {
						t.Errorf("the client's error is %q, want %s that the lock may stay held for up to 3615.5 s",
							out, choose(row.cancelIsLost, "a warning", "no warning"))
					}
					if row.call != "lock" || row.withOpen {
						return
					}
					session := cluster.MustOpenSession(t, operator)
					if _, err := session.TryLock(t.Context(), name); (err != nil) != row.cancelIsLost {
						t.Errorf("the next caller's TryLock returned error %v, want %s",
							err, choose(row.cancelIsLost, "an error", "no error"))
					}
				})
			})
		}
	}
}

// failClaims returns a fault that replaces the response to each claim with an error, and records whether a claim came with OpenSession.
// If losesCancel is set, CancelClaim does not reach the node.
func failClaims(losesCancel bool, claimWithOpen *bool) relayFault {
	return relayFault{
		request: func(_ *relayedStream, q *api.Request) bool { return !losesCancel || q.GetCancelClaim() == nil },
		response: func(_ *relayedStream, q *api.Request, r *api.Response) bool {
			withOpen := q.GetOpenSession().GetAcquire() != nil || q.GetOpenSession().GetCampaign() != nil
			*claimWithOpen = *claimWithOpen || withOpen
			if withOpen || q.GetAcquire() != nil || q.GetCampaign() != nil {
				r.Result, r.Error = nil, &api.Error{Code: api.Code_INTERNAL, Message: "the response was lost"}
			}
			return true
		},
	}
}

// TestPythonAndNodeClientsLeaveNoLockWhenInterruptedBeforeResponse sends SIGINT to a program whose lock the cluster has granted.
// Closing the session without a cancellation would leave the lock delay behind.
func TestPythonAndNodeClientsLeaveNoLockWhenInterruptedBeforeResponse(t *testing.T) {
	tier.Require(t, tier.Clients, "runs the clients in other languages")
	testenv.RequireSpareCPU(t, "the clients have default timeouts and TTLs")
	c := startCluster(t)
	operator := dialCluster(t, c)
	programs := map[string][]string{
		"python": {"python3", "-c", `import conch, signal
signal.signal(signal.SIGINT, signal.default_int_handler)
try: conch.lock("python", lock_delay=600).acquire()
except KeyboardInterrupt: print("interrupted")`},
		"node": {"node", "--input-type=module", "-e", `import * as conch from "./node/conch.mjs";
const stop = new AbortController();
process.once("SIGINT", () => stop.abort());
await conch.lock("node", { lockDelayMs: 600_000, signal: stop.signal }).catch((e) => e.name === "AbortError" && console.log("interrupted"));`},
	}
	runBehindStreamRelays(t, c.Endpoints()[0], pythonAndNodeDrivers(), func(t *testing.T, r *streamRelay, d clientDriver) {
		isGranted := false
		r.setFault(relayFault{response: func(_ *relayedStream, q *api.Request, _ *api.Response) bool {
			hasClaim := q.GetOpenSession().GetAcquire() != nil
			isGranted = isGranted || hasClaim
			return !hasClaim
		}})
		var out strings.Builder
		cmd := newClientProgram(t, r.address, programs[d.client])
		cmd.Stdout, cmd.Stderr = &out, &out
		must(t, cmd.Start())
		r.waitFor(t, "the grant", func() bool { return isGranted })
		must(t, cmd.Process.Signal(os.Interrupt))
		if err := cmd.Wait(); err != nil || out.String() != "interrupted\n" {
			t.Fatalf("the program printed %q and ended with error %v, want \"interrupted\" and no error", &out, err)
		}
		if _, err := cluster.MustOpenSession(t, operator).TryLock(t.Context(), d.client); err != nil {
			t.Errorf("the next caller's TryLock returned error %v, want no error", err)
		}
	})
}

func TestClientsAcquireOnceIfConnectionBreaksBeforeGrantArrives(t *testing.T) {
	tier.Require(t, tier.Clients, "runs the clients in other languages")
	testenv.RequireSpareCPU(t, "only a lock with the default TTL travels with its session")
	runBehindStreamRelays(t, startCluster(t).Endpoints()[0], drivers, func(t *testing.T, r *streamRelay, d clientDriver) {
		p, isBroken := r.connect(t, d), false
		r.setFault(relayFault{response: func(s *relayedStream, _ *api.Request, response *api.Response) bool {
			if !isBroken && (response.GetAcquire() != nil || response.GetOpenSession().GetAcquire() != nil) {
				isBroken = true
				s.close()
			}
			return true
		}})
		p.mustCall(t, "a", driverCall{"do": "lock", "name": d.client, "waitMs": 0}, "granted") // A second claim would find the lock held.
		r.waitFor(t, "the broken connection", func() bool { return isBroken })
		p.mustKeep(t, "a", 0)
	})
}

// TestClientsRetryResizeOnlyAfterDefiniteRejection fails the first resize request. A client repeats it only after a definite rejection,
// because a late copy could undo a later resize.
func TestClientsRetryResizeOnlyAfterDefiniteRejection(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	runBehindStreamRelays(t, startCluster(t).Endpoints()[0], drivers, func(t *testing.T, r *streamRelay, d clientDriver) {
		p := r.connect(t, d, "CONCH_TIMEOUT="+testenv.Timeout.String())
		for _, row := range []struct {
			failure  *api.Error // nil closes the connection
			want     string
			requests int
		}{
			{&api.Error{Code: api.Code_NO_LEADER, Message: "no leader", Definite: true}, "done", 2},
			{&api.Error{Code: api.Code_UNKNOWN_OUTCOME, Message: "lost"}, "ConchError UNKNOWN_OUTCOME", 1},
			{nil, "ConchError UNKNOWN_OUTCOME", 1},
		} {
			requests := 0
			r.setFault(relayFault{request: func(s *relayedStream, q *api.Request) bool {
				if q.GetResizeSemaphore() == nil {
					return true
				}
				requests++
				if requests == 1 && row.failure == nil {
					s.close()
				} else if requests == 1 {
					s.respond(&api.Response{Id: q.GetId(), Error: row.failure})
				}
				return requests > 1
			}})
			got := p.call(t, "resize", driverCall{"do": "resize", "name": d.client, "capacity": 4})
			r.setFault(relayFault{})
			if got != row.want || requests != row.requests {
				t.Errorf("after {%v}, resize ended with %s after %d requests, want %s after %d",
					row.failure, got, requests, row.want, row.requests)
			}
		}
	})
}

func newClientProgram(t *testing.T, endpoint string, command []string) *exec.Cmd {
	cmd := exec.CommandContext(timeoutContext(t, time.Minute), command[0], command[1:]...)
	cmd.Dir = filepath.Join(repository, "clients")
	cmd.Env = append(cmd.Environ(), "CONCH_ENDPOINTS="+endpoint, "PYTHONPATH=python", "PYTHONDONTWRITEBYTECODE=1")
	return cmd
}

func runClientProgram(t *testing.T, endpoint string, command []string) string {
	out, err := newClientProgram(t, endpoint, command).CombinedOutput()
	if err != nil {
		t.Fatalf("the %s program failed: %v: %s", command[0], err, out)
	}
	return string(out)
}
