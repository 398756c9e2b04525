package etcd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conch-lock/conch/testkit/cluster"
)

// httpCase is an HTTP request that is sent to both etcd and Conch.
type httpCase struct {
	what, method, path, body string // An empty method means POST.
	header                   map[string]string
	token                    map[string]string // The access token, by server address.
	lines                    int               // The number of lines to read from an endless stream, or 0 for a normal response.
	differs                  string            // The reason why the responses are expected to differ. Usually empty.
}

// clusterSpecificFields are the JSON fields whose values differ between any two clusters.
var clusterSpecificFields = map[string]bool{"cluster_id": true, "member_id": true, "raft_term": true}

// TestHTTPResponsesMatchEtcd sends the same requests to etcd and to a Conch node. The node must respond with the same status, and with
// every field that etcd sends. Errors must also have the field names that older versions of etcd use.
func TestHTTPResponsesMatchEtcd(t *testing.T) {
	key, value := b64("k"), b64("v")
	theirs, ours := startRealEtcd(t), startOwnCluster(t, 1).Endpoints()[0]
	for _, x := range []httpCase{
		{what: "health", method: "GET", path: "/health"},
		{what: "health without a leader", method: "GET", path: "/health?serializable=true"},
		{what: "health by another method", path: "/health"},
		{what: "alive", method: "GET", path: "/livez"},
		{what: "ready", method: "GET", path: "/readyz"},
		{what: "version by another method", path: "/version"},

		{what: "put", path: "/v3/kv/put", body: `{"key":"` + key + `","value":"` + value + `"}`},
		{what: "range", path: "/v3/kv/range", body: `{"key":"` + key + `"}`},
		{what: "an older path", path: "/v3beta/kv/range", body: `{"key":"` + key + `"}`},
		{what: "a removed path", path: "/v3alpha/kv/range", body: `{}`},
		{what: "names in camel case", path: "/v3/kv/range", body: `{"key":"` + key + `","keysOnly":true}`},
		{what: "unknown fields", path: "/v3/kv/range", body: `{"key":"` + key + `","x":{"y":[1]}}`},
		{what: "an unknown name of an enumeration", path: "/v3/kv/range", body: `{"key":"` + key + `","sort_order":"X"}`},
		{what: "a number of an enumeration", path: "/v3/kv/range", body: `{"key":"` + key + `","sort_order":1}`},
		{what: "an unknown number of an enumeration", path: "/v3/kv/range", body: `{"key":"` + key + `","sort_order":9}`},
		{what: "base64 for URLs", path: "/v3/kv/range", body: `{"key":"_w"}`},
		{what: "two messages", path: "/v3/kv/range", body: `{"key":"` + key + `"}{}`},
		{
			what:   "a form",
			path:   "/v3/kv/range",
			body:   `{"key":"` + key + `"}`,
			header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"},
		},
		{
			what:   "metadata",
			path:   "/v3/kv/range",
			body:   `{"key":"` + key + `"}`,
			header: map[string]string{"Grpc-Metadata-Hasleader": "true"},
		},
		{
			what:   "an expired timeout",
			path:   "/v3/kv/range",
			body:   `{"key":"` + key + `"}`,
			header: map[string]string{"Grpc-Timeout": "1n"},
		},
		{
			what:    "a timeout without a unit",
			path:    "/v3/kv/range",
			body:    `{"key":"` + key + `"}`,
			header:  map[string]string{"Grpc-Timeout": "10"},
			differs: "says what is allowed",
		},

		{what: "no key", path: "/v3/kv/range", body: `{}`},
		{what: "a key that is a number", path: "/v3/kv/range", body: `{"key":1}`, differs: "says what is wrong with it"},
		{what: "a key that is not base64", path: "/v3/kv/range", body: `{"key":"***"}`, differs: "says what is wrong with it"},
		{what: "half a message", path: "/v3/kv/range", body: `{"key":`, differs: "says what is wrong with it"},
		{what: "no message", path: "/v3/kv/range", body: `x`, differs: "says what is wrong with it"},
		{what: "a list", path: "/v3/kv/range", body: `[]`, differs: "says what is wrong with it"},
		{what: "null", path: "/v3/kv/range", body: `null`, differs: "says what is wrong with it"},
		{what: "a field twice", path: "/v3/kv/range", body: `{"key":"","key":""}`, differs: "says what is wrong with it"},
		{what: "a large value", path: "/v3/kv/put", body: `{"key":"` + key + `","value":"` + b64(strings.Repeat("x", 1<<21-1000)) + `"}`},
		{
			what:    "a large request",
			path:    "/v3/kv/put",
			body:    `{"key":"` + key + `","value":"` + b64(strings.Repeat("x", 1<<21)) + `"}`,
			differs: "names the limit",
		},
		{
			what:    "a huge request",
			path:    "/v3/kv/put",
			body:    `{"key":"` + key + `","value":"` + b64(strings.Repeat("x", 1<<23)) + `"}`,
			differs: "names the limit",
		},
		{what: "a future revision", path: "/v3/kv/range", body: `{"key":"` + key + `","revision":"99"}`},
		{what: "an unknown path", path: "/v3/kv/no", body: `{}`},
		{what: "a path with a trailing slash", path: "/v3/kv/range/", body: `{}`},
		{what: "another method", method: "GET", path: "/v3/kv/range"},
		{what: "PUT", method: "PUT", path: "/v3/kv/range", body: `{}`},

		{what: "a lease", path: "/v3/lease/grant", body: `{"TTL":"600","ID":"7777777"}`},
		{what: "a lease twice", path: "/v3/lease/grant", body: `{"TTL":"600","ID":"7777777"}`},
		{what: "a keep-alive", path: "/v3/lease/keepalive", body: `{"ID":"7777777"}`},
		{what: "two keep-alives", path: "/v3/lease/keepalive", body: `{"ID":"7777777"}{"ID":"7777777"}`},
		{what: "a keep-alive of an unknown lease", path: "/v3/lease/keepalive", body: `{"ID":"5"}`},
		{what: "the leases", path: "/v3/lease/leases"},
		{what: "a key of the lease", path: "/v3/kv/put", body: `{"key":"` + b64("l") + `","value":"","lease":7777777}`},
		{what: "the keys of a lease", path: "/v3/kv/lease/timetolive", body: `{"ID":"7777777","keys":true}`},
		{
			what:   "a lock, with a timeout",
			path:   "/v3/lock/lock",
			body:   `{"name":"` + key + `","lease":7777777}`,
			header: map[string]string{"Grpc-Timeout": "20S"},
		},
		{what: "a lock that is held", path: "/v3/lock/lock", body: `{"name":"` + key + `","lease":7777777}`},
		{what: "an election", path: "/v3/election/campaign", body: `{"name":"` + b64("e") + `","lease":7777777,"value":"` + value + `"}`},
		{what: "the leader of an election", path: "/v3/election/leader", body: `{"name":"` + b64("e") + `"}`},
		{what: "changes of the leader", path: "/v3/election/observe", body: `{"name":"` + b64("e") + `"}`, lines: 1},
		{what: "revoking a lease", path: "/v3/kv/lease/revoke", body: `{"ID":"7777777"}`},
		{what: "revoking an unknown lease", path: "/v3/lease/revoke", body: `{"ID":"7777777"}`},

		{
			what: "a transaction",
			path: "/v3/kv/txn",
			body: `{"compare":[{"key":"` + key + `","target":"VALUE","result":"EQUAL","value":"` + value + `"}],
			"success":[{"request_put":{"key":"` + key + `","value":"` + value + `","prev_kv":true}},{"request_range":{"key":"` +
				key + `"}}],
			"failure":[{"request_delete_range":{"key":"` + key + `"}}]}`,
		},
		{what: "a transaction with an empty operation", path: "/v3/kv/txn", body: `{"success":[{}]}`},
		{what: "a compaction of a future revision", path: "/v3/kv/compaction", body: `{"revision":"99"}`},
		{what: "a deletion", path: "/v3/kv/deleterange", body: `{"key":"` + key + `","prev_kv":true}`},

		{what: "a watch", path: "/v3/watch", body: `{"create_request":{"key":"` + key + `"}}`, lines: 1},
		{
			what:  "a watch from an earlier revision",
			path:  "/v3/watch",
			body:  `{"create_request":{"key":"` + key + `","start_revision":"2"}}`,
			lines: 2,
		},
		{
			what:  "a watch from a future revision",
			path:  "/v3/watch",
			body:  `{"create_request":{"key":"` + key + `","start_revision":"99"}}`,
			lines: 1,
		},
		{
			what:  "a watch of an empty range",
			path:  "/v3/watch",
			body:  `{"create_request":{"key":"` + b64("b") + `","range_end":"` + b64("a") + `"}}`,
			lines: 1,
		},

		{what: "an election without a leader", path: "/v3/election/leader", body: `{"name":"` + key + `"}`},
		{what: "a proclamation without a leader key", path: "/v3/election/proclaim", body: `{}`},
		{what: "unlocking a key that is not locked", path: "/v3/lock/unlock", body: `{"key":"` + key + `"}`},
		{what: "a login while authentication is disabled", path: "/v3/auth/authenticate", body: `{"name":"a","password":"b"}`},
		{what: "an unknown user", path: "/v3/auth/user/get", body: `{"name":"nobody"}`},

		{what: "range without a body", path: "/v3/kv/range"},
		{what: "txn without a body", path: "/v3/kv/txn"},
		{what: "leases without a body", path: "/v3/kv/lease/leases"},
		{what: "alarms without a body", path: "/v3/maintenance/alarm"},
		{what: "defragment without a body", path: "/v3/maintenance/defragment"},
		{what: "auth status without a body", path: "/v3/auth/status"},
		{what: "a user without a body", path: "/v3/auth/user/add"},
		{what: "a keep-alive without a body", path: "/v3/lease/keepalive"},
	} {
		t.Run(x.what, func(t *testing.T) { x.compareResponses(t, theirs, ours) })
	}
}

// TestHTTPResponsesMatchEtcdWithAuth is like TestHTTPResponsesMatchEtcd, with authentication enabled.
func TestHTTPResponsesMatchEtcdWithAuth(t *testing.T) {
	key := b64("k")
	theirs, ours := startRealEtcd(t), startOwnCluster(t, 1).Endpoints()[0]
	all := map[string]string{theirs: "", ours: ""} // the token of a user who may read one key
	for endpoint := range all {
		for _, q := range [][2]string{
			{"user/add", `{"name":"root","password":"secret"}`}, {"user/grant", `{"user":"root","role":"root"}`},
			{"user/add", `{"name":"ann","password":"secret"}`}, {"role/add", `{"name":"r"}`},
			{"role/grant", `{"name":"r","perm":{"permType":"READ","key":"` + key + `"}}`},
			{"user/grant", `{"user":"ann","role":"r"}`}, {"enable", `{}`},
		} {
			if code, answer := postJSON(t, endpoint, "/v3/auth/"+q[0], q[1]); code != http.StatusOK {
				t.Fatalf("%s: the auth request %s returned status %d, want 200: %v", endpoint, q, code, answer)
			}
		}
		_, granted := postJSON(t, endpoint, "/v3/auth/authenticate", `{"name":"ann","password":"secret"}`)
		all[endpoint], _ = granted["token"].(string)
	}
	for _, x := range []httpCase{
		{what: "a wrong password", path: "/v3/auth/authenticate", body: `{"name":"root","password":"x"}`},
		{what: "an unknown user", path: "/v3/auth/authenticate", body: `{"name":"x","password":"x"}`},
		{what: "no token", path: "/v3/kv/range", body: `{"key":"` + key + `"}`},
		{what: "a wrong token", path: "/v3/kv/range", body: `{"key":"` + key + `"}`, header: map[string]string{"Authorization": "x"}},
		{what: "a watch without a token", path: "/v3/watch", body: `{"create_request":{"key":"` + key + `"}}`, lines: 1},
		{what: "a lease without a token", path: "/v3/lease/grant", body: `{"TTL":"60"}`},
		{what: "a keep-alive without a token", path: "/v3/lease/keepalive", body: `{"ID":"5"}`},
		{what: "health", method: "GET", path: "/health"},

		{what: "a permitted read", path: "/v3/kv/range", body: `{"key":"` + key + `"}`, token: all},
		{what: "a forbidden write", path: "/v3/kv/put", body: `{"key":"` + key + `"}`, token: all},
		{
			what:  "a forbidden watch",
			path:  "/v3/watch",
			body:  `{"create_request":{"key":"` + b64("x") + `"}}`,
			token: all,
			lines: 1,
		},
		{what: "users", path: "/v3/auth/user/list", token: all},
		{what: "a user reads its own record", path: "/v3/auth/user/get", body: `{"name":"ann"}`, token: all},
	} {
		t.Run(x.what, func(t *testing.T) { x.compareResponses(t, theirs, ours) })
	}
}

// TestHealthServiceMatchesEtcd queries the health service of etcd and of Conch, as Kubernetes probes do.
func TestHealthServiceMatchesEtcd(t *testing.T) {
	ask := func(endpoint string) (told []string) {
		conn := must[*grpc.ClientConn](t)(grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials())))
		defer func() { _ = conn.Close() }()
		c := healthpb.NewHealthClient(conn)
		list, err := c.List(timeoutContext(t), &healthpb.HealthListRequest{})
		told = append(told, fmt.Sprint(len(list.GetStatuses()), list.GetStatuses()[""].GetStatus(), err))
		for _, service := range []string{"", "etcdserverpb.KV"} {
			one, err := c.Check(timeoutContext(t), &healthpb.HealthCheckRequest{Service: service})
			told = append(told, fmt.Sprint(one.GetStatus(), err))
			s := must[grpc.ServerStreamingClient[healthpb.HealthCheckResponse]](t)(c.Watch(timeoutContext(t),
				&healthpb.HealthCheckRequest{Service: service}))
			one, err = s.Recv()
			told = append(told, fmt.Sprint(one.GetStatus(), err))
		}
		return told
	}
	_, ours := sharedClient(t)
	if want, got := ask(startRealEtcd(t)), ask(ours); !slices.Equal(want, got) {
		t.Errorf("Conch's health service returned %q, want %q as from etcd", got, want)
	}
}

// compareResponses sends the request to etcd and Conch, and compares the responses.
func (x httpCase) compareResponses(t *testing.T, theirs, ours string) {
	t.Helper()
	status, want := x.sendTo(t, theirs)
	got, found := x.sendTo(t, ours)
	if got != status {
		t.Errorf("Conch returned status %d, want %d as from etcd\nConch: %s\netcd:  %s", got, status, found, want)
		return
	}
	if wrong := diffResponses(want, found); len(wrong) > 0 && x.differs == "" {
		t.Errorf("Conch's response differs from etcd's, want them equal: %s\nConch: %s\netcd:  %s", strings.Join(wrong, "; "), found, want)
	} else if len(wrong) == 0 && x.differs != "" {
		t.Errorf("both servers returned %s, want Conch's response to differ for the listed reason %q", found, x.differs)
	}
}

// sendTo sends the request to a server, and returns the status and body of the response.
func (x httpCase) sendTo(t *testing.T, endpoint string) (status int, text string) {
	t.Helper()
	method := x.method
	if method == "" {
		method = http.MethodPost
	}
	q := must[*http.Request](t)(http.NewRequestWithContext(timeoutContext(t), method, "http://"+endpoint+x.path, strings.NewReader(x.body)))
	for name, value := range x.header {
		q.Header.Set(name, value)
	}
	if token := x.token[endpoint]; token != "" {
		q.Header.Set("Authorization", token)
	}
	r := must[*http.Response](t)(http.DefaultClient.Do(q))
	defer func() { _ = r.Body.Close() }()
	if x.lines == 0 {
		return r.StatusCode, string(must[[]byte](t)(io.ReadAll(r.Body)))
	}
	values := json.NewDecoder(r.Body)
	var out bytes.Buffer
	for range x.lines {
		var line json.RawMessage
		if err := values.Decode(&line); err != nil {
			t.Fatalf("%s: reading the stream failed with %v after the lines %q, want %d lines", endpoint, err, out.String(), x.lines)
		}
		_, _ = fmt.Fprintln(&out, string(line))
	}
	return r.StatusCode, out.String()
}

// diffResponses lists the differences between etcd's response and Conch's response.
func diffResponses(want, got string) []string {
	theirs, ours := decodeJSONValues(want), decodeJSONValues(got)
	if len(theirs) != len(ours) {
		return []string{fmt.Sprintf("%d messages instead of %d", len(ours), len(theirs))}
	}
	var list []string
	for i := range theirs {
		list = append(list, compareValues("", theirs[i], ours[i])...)
	}
	return list
}

// decodeJSONValues returns the JSON values in a text, or the text itself if it is not JSON.
func decodeJSONValues(text string) (list []any) {
	d := json.NewDecoder(strings.NewReader(text))
	for {
		var v any
		switch err := d.Decode(&v); err {
		case nil:
			list = append(list, v)
		case io.EOF:
			return list
		default:
			return []any{strings.TrimSpace(text)}
		}
	}
}

// legacyErrorFields are the additional fields that Conch's errors have for clients of older etcd versions.
var legacyErrorFields = map[string]bool{
	".error": true, ".message": true, ".code": true, ".error.grpc_code": true, ".error.http_code": true, ".error.http_status": true,
}

func compareValues(path string, want, got any) (list []string) {
	theirs, ok := want.(map[string]any)
	ours, both := got.(map[string]any)
	if !ok || !both {
		if !reflect.DeepEqual(want, got) {
			list = append(list, fmt.Sprintf("%s is %v instead of %v", path, got, want))
		}
		return list
	}
	for name, value := range theirs {
		switch found, ok := ours[name]; {
		case !ok:
			list = append(list, path+"."+name+" is missing")
		case !clusterSpecificFields[name]:
			list = append(list, compareValues(path+"."+name, value, found)...)
		}
	}
	for name, value := range ours {
		if _, ok := theirs[name]; !ok && ((ours["error"] == nil && ours["grpc_code"] == nil) || !legacyErrorFields[path+"."+name]) {
			list = append(list, fmt.Sprintf("%s.%s is %v, and etcd has none", path, name, value))
		}
	}
	return list
}

// TestClusterIDSurvivesRestartAndChangesWhenClusterIsRecreated checks that a recreated cluster gets a new ID, and that a restart keeps the
// ID. Patroni and other clients leave a node whose term is lower than a term that they have seen for the same cluster ID.
func TestClusterIDSurvivesRestartAndChangesWhenClusterIsRecreated(t *testing.T) {
	id := func(c *cluster.Cluster) any {
		t.Helper()
		_, answer := postJSON(t, c.Endpoints()[0], "/v3/kv/range", `{"key":"aw=="}`)
		header, _ := answer["header"].(map[string]any)
		return header["cluster_id"]
	}
	first := startOwnCluster(t, 1)
	before := id(first)
	if err := errors.Join(first.KillAll(), first.Start(timeoutContext(t))); err != nil {
		t.Fatal(err)
	}
	if after := id(first); after != before {
		t.Errorf("the cluster ID after a restart is %v, want %v as before", after, before)
	}
	if err := errors.Join(first.KillAll(), os.RemoveAll(first.Nodes()[0].Data), first.Start(timeoutContext(t))); err != nil {
		t.Fatal(err)
	}
	if anew := id(first); anew == nil || anew == before {
		t.Errorf("the ID of the recreated cluster is %v, want an ID other than %v", anew, before)
	}
}
