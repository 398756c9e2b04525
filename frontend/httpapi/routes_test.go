package httpapi

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestNonStreamingRoutesReturnExpectedStatusAndBody calls each non-streaming route in turn.
func TestNonStreamingRoutesReturnExpectedStatusAndBody(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		owner := follow(t, "POST", node+"/sessions?labels=app=x")
		session := owner.expect("opened")["session"]
		for _, x := range []struct {
			method, path, body string
			status             int
			text               string // expected in the response, as Go prints it
		}{
			{"PUT", "/locks/a%2Fb?session=S&sequence=1", "", 200, "state:CLAIM_GRANTED"},
			{"PUT", "/locks/a%2Fb?session=S&sequence=1", "", 200, "token:1"},
			{"GET", "/locks?prefix=a/", "", 200, "name:a/b"},
			{"GET", "/locks/a%2Fb/history", "", 200, "tenures:["},
			{"DELETE", "/locks/a%2Fb?session=S&sequence=2&token=9", "", 409, "NOT_HOLDER"},
			{"DELETE", "/locks/a%2Fb?session=S&sequence=3&token=1", "", 200, "revision:"},
			{"PUT", "/locks/c?session=S&sequence=4", "", 200, "token:2"},
			{"POST", "/locks/c/break?token=2&reason=test", "", 200, "revision:"},
			{"PUT", "/elections/e?session=S&sequence=5&value=here", "", 200, "term:1"},
			{"GET", "/elections", "", 200, "name:e"},
			{"GET", "/elections/e", "", 200, "value:here"},
			{"GET", "/elections/e/history", "", 200, "tenures:["},
			{"DELETE", "/elections/e?session=S&sequence=6&token=3", "", 200, "revision:"},
			{"PUT", "/locks/pool?session=S&sequence=7&mode=permits&permits=1&capacity=2", "", 200, "state:CLAIM_GRANTED"},
			{"POST", "/locks/pool/resize?capacity=5", "", 200, "previousCapacity:2"},
			{"GET", "/locks/pool", "", 200, "capacity:5"},
			{"GET", "/keys/config%2Flimit", "", 404, "revision:"},
			{"PUT", "/keys/config%2Flimit?session=S", "12 & more", 200, "succeeded:true"},
			{"GET", "/keys/config%2Flimit", "", 200, "value:12 & more"},
			{"GET", "/keys?prefix=config/&keysOnly", "", 200, "count:1"},
			{"GET", "/keys?prefix=d", "", 200, "revision:"},
			{"GET", "/keys", "", 200, "value:12 & more"},
			{"GET", "/keys/config/limit", "", 400, "write %2F for a slash"},
			{"PATCH", "/locks/c", "", 400, "no route PATCH /locks/c"},
			{"GET", "/sessions/S", "", 200, "keys:[config/limit]"},
			{"GET", "/sessions", "", 200, "labels:map[app:x]"},
			{"DELETE", "/keys/config%2Flimit", "", 200, "deleted:1"},
			{"PUT", "/keys/large", strings.Repeat("x", store.MaxValue+1), 400, "at most"},
			{"DELETE", "/sessions/S", "", 200, "revision:"},
		} {
			path := strings.Replace(x.path, "S", fmt.Sprint(session), 1)
			status, answer := call(t, x.method, node+path, x.body)
			if status != x.status || !strings.Contains(fmt.Sprint(answer), x.text) {
				t.Errorf("%s %s returned %d %v, want %d and a body that contains %q", x.method, path, status, answer, x.status, x.text)
			}
		}
		if broken := owner.expect("claim"); !strings.Contains(fmt.Sprint(broken), "CLAIM_BROKEN") {
			t.Errorf("the claim event after the break is %v, want CLAIM_BROKEN", broken)
		}
		if lost := owner.expect("lost"); lost["code"] != "SESSION_OVER" {
			t.Errorf("the lost event of the closed session is %v, want code SESSION_OVER", lost)
		}
	})
}

// TestLongPollsAndEventStreamsReportChanges checks that a client misses no change if it long-polls after the revision of each response.
func TestLongPollsAndEventStreamsReportChanges(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		_, none := call(t, "GET", node+"/locks/a", "")
		changes := follow(t, "GET", node+"/locks/a")
		changes.expect("gone")
		key := follow(t, "GET", node+"/keys/k")
		key.expect("gone")
		holder := follow(t, "POST", node+"/locks/a")
		holder.expect("granted")
		status, held := call(t, "GET", fmt.Sprintf("%s/locks/a?after=%.0f", node, none["revision"]), "")
		if status != http.StatusOK || !strings.Contains(fmt.Sprint(held), "token:1") {
			t.Errorf("the long poll after revision %v returned %d %v, want 200 with token 1", none["revision"], status, held)
		}
		if lock := changes.expect("changed"); !strings.Contains(fmt.Sprint(lock), "token:1") {
			t.Errorf("the lock's changed event is %v, want token 1", lock)
		}
		holder.close()
		if status, free := call(t, "GET", fmt.Sprintf("%s/locks/a?after=%s", node, held["revision"]), ""); status != http.StatusNotFound {
			t.Errorf("the long poll after revision %v returned %d %v, want 404 for the released lock", held["revision"], status, free)
		}
		changes.expect("gone")
		call(t, "PUT", node+"/keys/k", "v")
		if shown := key.expect("changed"); !strings.Contains(fmt.Sprint(shown), "value:v") {
			t.Errorf("the key's changed event is %v, want value v", shown)
		}
		if status, e := call(t, "GET", node+"/locks/a?after=soon", ""); status != http.StatusBadRequest ||
			e["code"] != api.Code_INVALID_ARGUMENT.String() {
			t.Errorf("a long poll with after=soon returned %d %v, want 400 with code INVALID_ARGUMENT", status, e)
		}
		leader := follow(t, "POST", node+"/elections/e?value=one")
		if leads := leader.expect("granted"); leads["term"] != "1" {
			t.Errorf("the leader's granted event is %v, want term 1", leads)
		}
	})
}

// TestIdleStreamsSendHeartbeats checks that idle streams and long polls send heartbeats, so that proxies keep the connection. After a
// heartbeat, the status is 200 even if the final result is an error.
func TestIdleStreamsSendHeartbeats(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		holder := follow(t, "POST", node+"/locks/a?ttlMs=3600000")
		revision := holder.expect("granted")["revision"]
		seen := follow(t, "GET", node+"/locks/a")
		seen.expect("changed")
		for _, s := range []*following{holder, seen} {
			for range 2 {
				for s.lines.Scan() && !strings.HasPrefix(s.lines.Text(), ":") {
				}
			}
			if s.lines.Err() != nil {
				t.Fatalf("reading the heartbeats of an idle stream: %v", s.lines.Err())
			}
		}
		r, err := testnet.HTTPClient(t).Get(fmt.Sprintf("%s/locks/a?after=%v", node, revision))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		begin := make([]byte, 3)
		if _, err := io.ReadFull(r.Body, begin); err != nil || string(begin) != "   " {
			t.Fatalf("an idle long poll starts with %q, error %v, want three spaces as heartbeats and no error", begin, err)
		}
		holder.close()
		var e map[string]any
		err = json.NewDecoder(r.Body).Decode(&e)
		if err != nil {
			t.Fatalf("decoding the long poll's response: %v", err)
		}
		if r.StatusCode != http.StatusOK {
			t.Errorf("the long poll has status %d after its heartbeats, want 200", r.StatusCode)
		}
		if e["code"] != "LOCK_NOT_FOUND" || e["revision"] == nil {
			t.Errorf("the long poll returned %v after the release, want code LOCK_NOT_FOUND and a revision", e)
		}
	})
}

// TestEventStreamOpensWithoutLeader checks that an event stream responds with status 200 even without a leader, because a browser stops
// reconnecting after any other status.
func TestEventStreamOpensWithoutLeader(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		configs := clusterConfigs(t, 2)
		node := inproc.Run(t, configs[0])
		url := "http://" + node.ClientAddress() + "/locks/a"
		if e := follow(t, "GET", url).expect("over"); e["code"] != "NO_LEADER" {
			t.Errorf("the stream's last event without a leader is %v, want code NO_LEADER", e)
		}
		inproc.Run(t, configs[1])
		if err := node.AwaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		follow(t, "GET", url).expect("gone")
	})
}

// TestRequestSentBeforeClusterBootstrapSucceedsAfterIt checks that a request waits until the nodes have bootstrapped their cell.
func TestRequestSentBeforeClusterBootstrapSucceedsAfterIt(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		configs := clusterConfigs(t, 2)
		url := "http://" + inproc.Run(t, configs[0]).ClientAddress() + "/locks"
		asked, answered := make(chan bool), make(chan bool)
		go func() {
			defer close(answered)
			trace := &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { close(asked) }}
			q, err := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), trace), "GET", url, nil)
			if err != nil {
				t.Error(err)
				return
			}
			r, err := testnet.HTTPClient(t).Do(q)
			if err != nil {
				t.Error(err)
				return
			}
			defer r.Body.Close()
			if r.StatusCode != http.StatusOK {
				t.Errorf("a request that was sent before the bootstrap returned %s, want 200", r.Status)
			}
		}()
		<-asked
		inproc.Run(t, configs[1])
		<-answered
	})
}

func TestHeaderReplacesOnlyStatusOfMissingResource(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		call(t, "PUT", node+"/keys/gone", "v")
		call(t, "DELETE", node+"/keys/gone", "")
		for path, want := range map[string]string{
			"/locks/a":            "200 LOCK_NOT_FOUND",
			"/elections/a":        "200 NOT_FOUND",
			"/keys/gone?after=1":  "200 NOT_FOUND",
			"/sessions/99":        "404 SESSION_NOT_FOUND",
			"/locks/a?after=soon": "400 INVALID_ARGUMENT",
		} {
			if status, e := call(t, "GET", node+path, "", "Conch-Missing-Status", "200"); fmt.Sprint(status, " ", e["code"]) != want {
				t.Errorf("GET %s returned %d %v, want %s", path, status, e, want)
			}
		}
	})
}
