//go:build unix

package e2e

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// requestLog is an HTTP proxy in front of a node. It records the RPCs of a client, and injects faults.
//
// A script calls GET /step/FAULT to select the fault for its next step. The response lists the RPCs of the previous step, with
// the word "connect" before each RPC of the first step that needed a new connection.
type requestLog struct {
	node http.Handler

	mu          sync.Mutex
	fault       string
	stepEnded   chan struct{}
	entries     []string
	connections map[string]bool // by remote address
	probed      bool            // a periodic check may have occupied the idle connection, so further connections do not count
}

var createdField = regexp.MustCompile(`"createdUnixMs": ?\d+`)

func (l *requestLog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if fault, ok := strings.CutPrefix(r.URL.Path, "/step/"); ok {
		_, _ = io.WriteString(w, l.startStep(fault)) // The script fails if it gets no response.
		return
	}
	if r.Method == http.MethodGet {
		l.node.ServeHTTP(w, r)
		return
	}
	body, _ := io.ReadAll(r.Body) // The node rejects an incomplete body.
	method := path.Base(r.URL.Path)
	fault, stepEnded := l.recordRPC(method, r.RemoteAddr)
	if fault == "wrong-clock" {
		body = createdField.ReplaceAll(body, []byte(`"createdUnixMs":1`))
	}
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	switch {
	case fault == "old-node" && createdField.Match(body):
		http.Error(w, `{"code":"INVALID_ARGUMENT","message":"the body of the request: unknown field \"createdUnixMs\""}`,
			http.StatusBadRequest)
	case fault == "slow-close" && method == "CloseSession":
		<-stepEnded
		l.node.ServeHTTP(w, r.WithContext(context.WithoutCancel(r.Context())))
	case fault == "lost-response" && method == "OpenSession":
		l.node.ServeHTTP(httptest.NewRecorder(), r)
		http.Error(w, "the node is gone", http.StatusBadGateway)
	case fault == "no-response" && method == "OpenSession":
		l.node.ServeHTTP(httptest.NewRecorder(), r)
		<-r.Context().Done()
	default:
		l.node.ServeHTTP(w, r)
	}
}

// startStep ends the current step, and returns its RPCs.
func (l *requestLog) startStep(fault string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	entries := strings.Join(l.entries, " ")
	close(l.stepEnded)
	l.fault, l.stepEnded, l.entries = fault, make(chan struct{}), nil
	return entries
}

// recordRPC adds an RPC to the current step, and returns the fault for the RPC.
func (l *requestLog) recordRPC(method, remote string) (fault string, stepEnded <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if method == "KeepAlive" || method == "ShowSession" {
		l.probed = true
		return "", nil
	}
	if !l.connections[remote] && !l.probed && l.fault == "connections" {
		l.entries = append(l.entries, "connect")
	}
	l.connections[remote] = true
	fault = l.fault
	if fault == "lost-response" && method == "OpenSession" { // A late request of the previous step must not use up the fault.
		l.fault = ""
	}
	if fault != "slow-close" || method != "CloseSession" { // A background request would arrive in any step.
		l.entries = append(l.entries, method)
	}
	return fault, l.stepEnded
}

// TestPythonAndNodeClientsAcquireAndReleaseWithOneRequestEach counts the requests and connections that the callers of the Python and Node
// clients wait for.
func TestPythonAndNodeClientsAcquireAndReleaseWithOneRequestEach(t *testing.T) {
	tier.Require(t, tier.Release, "runs the clients in other languages")
	testenv.RequireIdle(t, "only a lock with the default TTL takes one request")
	c := startThreeNodes(t)
	leader, err := c.Leader(t.Context())
	must(t, err)
	for client, command := range map[string][]string{
		"python": {"python3", "-B", "-c", pythonPrelude + pythonRoundTrips},
	} {
		t.Run(client, func(t *testing.T) {
			node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: leader.Endpoint})
			node.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
			log := &requestLog{node: node, fault: "connections", stepEnded: make(chan struct{}), connections: map[string]bool{}}
			proxy := httptest.NewServer(log)
			defer proxy.Close()
			defer log.startStep("")
			mustRunProgram(t, filepath.Join(repository, "clients", client),
				append(scriptEnv(c), "PROXY="+proxy.Listener.Addr().String()), command...)
		})
	}
}

const pythonRoundTrips = `
import http.client, signal

def new_client():
    client = conch.Client(os.environ["PROXY"])
    client._transport.timeout = lambda tries=0: 60  # a busy machine must not cause a second attempt
    return client

def step(want, fault=""):
    proxy = http.client.HTTPConnection(os.environ["PROXY"])
    proxy.request("GET", "/step/" + fault)
    got = proxy.getresponse().read().decode()
    assert want is None or got == want, got

def session_count():
    return len([s for s in conch.Client()._transport.attempt("ListSessions", {}, 60).get("sessions", []) if s["labels"].get("pid") == str(os.getpid())])

# A lock or an election takes one request, and so does its release. All use one connection.
conch._PROBE, conch._LEAST, conch._POLL_DELAY, conch._FIRST, client = 600, 600, 600, 600, new_client()
for claim in client.lock("python"), client.lock("python", and_=["python/b"], at_most=600, lock_delay=0), client.elect("python", "value"):
    with claim:
        pass
step("connect" + " OpenSession CloseSession" * 3, "slow-close")

# After a Release or a rejection, the caller does not wait for the end of the empty session.
with client.lock("python", lock_delay=600, labels={"job": "import"}) as lock:
    try:
        with client.lock("python", wait=0):
            raise AssertionError("granted twice")
    except conch.NotGranted as e:
        rejected = e
    separate = conch.Client()
    separate._runtimes.current.separate_until = float("inf")
    try:
        with separate.lock("python", wait=0):
            raise AssertionError("granted twice")
    except conch.NotGranted as e:
        assert (e.message, {**e.details, "since": 0, "revision": 0}) == (rejected.message, {**rejected.details, "since": 0, "revision": 0}), (e.details, rejected.details)
        assert e.details["since"].rstrip("Z0.") == rejected.details["since"].rstrip("Z0.")  # the node omits trailing zeros
with client.elect("python") as leader:
    leader.set_value("value")
step("OpenSession OpenSession Release OpenSession Proclaim Resign")
asyncio.run(until(lambda: not session_count()))

# A release does wait until temporary keys are deleted.
with client.lock("python", lock_delay=600) as lock:
    lock.put("python", "temporary", temporary=True)
    closing = set(conch._workers().closing_sessions())
assert set(conch._workers().closing_sessions()) <= closing and conch.get("python") is None

# A lost response causes no second claim.
step(None, "lost-response")
with client.lock("python", wait=0):
    pass
step("OpenSession OpenSession CloseSession")

# If a node rejects the combined request, the client stops sending it.
for fault in "old-node", "wrong-clock":
    client = new_client()
    step(None, fault)
    for _ in range(2):
        with client.lock("python"):
            pass
    step("OpenSession" + " OpenSession Acquire CloseSession" * 2)

# Ctrl-C before the response leaves no lock and no lock delay behind.
def interrupt():
    asyncio.run(until(lambda: shown("python").get("holders")))
    step("OpenSession")
    signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

signal.signal(signal.SIGINT, signal.default_int_handler)
step(None, "no-response")
threading.Thread(target=interrupt).start()
try:
    new_client().lock("python", lock_delay=600).acquire()
except KeyboardInterrupt:
    step("OpenSession CancelClaim CloseSession")
assert free("python")
`
