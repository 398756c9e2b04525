//go:build unix

package e2e

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestPythonAndNodeClientsCancelLockRequestOnLostResponse drops the responses to lock requests that the cluster grants. Only a request with
// default options may be sent together with OpenSession. Any other request must be cancelled, or the error must say how long its lock
// may stay held.
func TestPythonAndNodeClientsCancelLockRequestOnLostResponse(t *testing.T) {
	tier.Require(t, tier.Release, "waits for calls to time out")
	testenv.RequireIdle(t, "the clients have default timeouts and TTLs")
	c := startCluster(t)
	operator := dialCluster(t, c)
	programs := map[string][]string{
		"python": {"python3", "-c", `import conch, json, sys
names = {"ttlMs": "ttl", "atLeastMs": "at_least"}
options = {names.get(k, k): v / 1000 if k in names else v for k, v in json.loads(sys.argv[3]).items()}
try: getattr(conch, sys.argv[1])(sys.argv[2], **options).acquire()
except conch.ConchError as e: print(e)`},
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
					proxy := &claimLosingProxy{node: c.Endpoints()[0], losesCancel: row.cancelIsLost}
					server := httptest.NewServer(proxy)
					defer server.Close()
					out := runClientProgram(t, server.Listener.Addr().String(),
						append(program[:len(program):len(program)], row.call, name, row.options))
					server.Close()
					if proxy.claimWithOpen != row.withOpen {
						t.Fatalf("the lock request was sent %s OpenSession, want %s; the client printed %q",
							choose(proxy.claimWithOpen, "with", "after"), choose(row.withOpen, "with", "after"), out)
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

// TestPythonAndNodeClientsRetryResizeOnlyAfterDefiniteRejection fails the first resize request. A client repeats it only after a definite
// rejection, because a late copy could undo a later resize.
func TestPythonAndNodeClientsRetryResizeOnlyAfterDefiniteRejection(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	t.Parallel()
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: startCluster(t).Endpoints()[0]})
	programs := map[string][]string{
		"python": {"python3", "-c", `import conch
try: print(conch.resize("python", 4) or "done")
except conch.ConchError as e: print(e.code)`},
	}
	respond := func(body string) func(http.ResponseWriter) {
		return func(w http.ResponseWriter) { http.Error(w, body, http.StatusServiceUnavailable) }
	}
	for client, program := range programs {
		for _, row := range []struct {
			name     string
			fail     func(http.ResponseWriter)
			want     string
			requests int32
		}{
			{"rejected", respond(`{"code":"NO_LEADER","message":"no leader","definite":true}`), "done", 2},
			{"unknown", respond(`{"code":"UNKNOWN_OUTCOME","message":"lost","definite":false}`), "UNKNOWN_OUTCOME", 1},
			{"proxy", respond("Service Unavailable"), "UNKNOWN_OUTCOME", 1},
			{"closed", func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, "UNKNOWN_OUTCOME", 1},
		} {
			t.Run(client+"/"+row.name, func(t *testing.T) {
				requireCommand(t, program)
				var requests atomic.Int32
				server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if path.Base(r.URL.Path) != "ResizeSemaphore" {
						forward.ServeHTTP(w, r)
					} else if n := requests.Add(1); n == 1 {
						row.fail(w)
					} else {
						forward.ServeHTTP(w, r)
					}
				}))
				defer server.Close()
				got := strings.TrimSpace(runClientProgram(t, server.Listener.Addr().String(), program))
				if got != row.want || requests.Load() != row.requests {
					t.Errorf("resize ended with %s after %d requests, want %s after %d", got, requests.Load(), row.want, row.requests)
				}
			})
		}
	}
}

func runClientProgram(t *testing.T, endpoint string, command []string) string {
	cmd := exec.CommandContext(timeoutContext(t, time.Minute), command[0], command[1:]...)
	cmd.Dir = filepath.Join(repository, "clients")
	cmd.Env = append(cmd.Environ(), "CONCH_ENDPOINTS="+endpoint, "PYTHONPATH=python", "PYTHONDONTWRITEBYTECODE=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the %s program failed: %v: %s", command[0], err, out)
	}
	return string(out)
}

// claimLosingProxy forwards requests to a node, but replaces the response to a claim with an error.
type claimLosingProxy struct {
	node        string
	losesCancel bool // CancelClaim does not reach the node

	mu            sync.Mutex
	claimWithOpen bool
}

func (p *claimLosingProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	var open struct{ Acquire, Campaign any }
	_ = json.Unmarshal(body, &open) // A GET request has no body.
	withOpen, method := open.Acquire != nil || open.Campaign != nil, path.Base(r.URL.Path)
	p.mu.Lock()
	p.claimWithOpen = p.claimWithOpen || withOpen
	p.mu.Unlock()
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.node})
	switch {
	case withOpen || method == "Acquire" || method == "Campaign":
		forward.ServeHTTP(httptest.NewRecorder(), r)
		http.Error(w, `{"code":"INTERNAL","message":"the response was lost","definite":false}`, http.StatusInternalServerError)
	case method == "CancelClaim" && p.losesCancel:
		w.WriteHeader(http.StatusBadGateway)
	default:
		forward.ServeHTTP(w, r)
	}
}
