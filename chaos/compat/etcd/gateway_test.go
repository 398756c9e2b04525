package etcd

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
)

// postJSON sends a JSON request, as clients in other languages do, and returns the response.
func postJSON(t *testing.T, endpoint, path, body string) (code int, answer map[string]any) {
	t.Helper()
	r, err := http.Post("http://"+endpoint+path, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Body.Close() }()
	text, err := io.ReadAll(r.Body)
	if err == nil {
		err = json.Unmarshal(text, &answer)
	}
	if err != nil {
		t.Fatalf("reading the JSON response of %s: %v: %s", path, err, text)
	}
	return r.StatusCode, answer
}

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func TestJSONGatewayUsesEtcdFieldNamesEncodingsAndErrors(t *testing.T) {
	_, endpoint := sharedClient(t)
	key, value := b64("gateway/a"), b64("v")
	// 1. Numbers are strings, bytes are base64, and field names are the names in the protobuf definitions.
	code, granted := postJSON(t, endpoint, "/v3/lease/grant", `{"TTL": 60}`)
	id, _ := granted["ID"].(string)
	if code != 200 {
		t.Fatalf("the lease grant returned status %d, want 200: %v", code, granted)
	}
	if id == "" || granted["TTL"] != "60" {
		t.Fatalf(`the lease grant returned %v, want an ID and the TTL "60" as strings`, granted)
	}
	code, put := postJSON(t, endpoint, "/v3/kv/put", `{"key": "`+key+`", "value": "`+value+`", "lease": "`+id+`", "unknown": 1}`)
	header, _ := put["header"].(map[string]any)
	revision, _ := header["revision"].(string)
	if code != 200 {
		t.Errorf("the put returned status %d, want 200: %v", code, put)
	}
	if revision == "" {
		t.Errorf("the header of the put is %v, want a revision as a string", header)
	}
	for _, field := range []string{"cluster_id", "raft_term"} {
		if value, _ := header[field].(string); value == "" {
			t.Errorf("the header of the put is %v, want %s as a string", header, field)
		}
	}
	_, found := postJSON(t, endpoint, "/v3/kv/range", `{"key": "`+key+`"}`)
	kvs, _ := found["kvs"].([]any)
	if len(kvs) != 1 {
		t.Fatalf("the range returned %d keys, want 1: %v", len(kvs), found)
	}
	if found["count"] != "1" || found["more"] != nil {
		t.Fatalf(`the range returned the fields count = %#v and more = %#v, want count = "1" and more absent`,
			found["count"], found["more"])
	}
	kv := kvs[0].(map[string]any)
	for field, want := range map[string]any{"key": key, "value": value, "lease": id, "create_revision": header["revision"]} {
		if kv[field] != want {
			t.Errorf("the field %s of the key that the range returned is %#v, want %#v", field, kv[field], want)
		}
	}
	// 2. A transaction can use the names of enum values.
	_, txn := postJSON(t, endpoint, "/v3/kv/txn", `{
		"compare": [{"target": "CREATE", "result": "GREATER", "key": "`+key+`", "create_revision": "0"}],
		"success": [{"request_delete_range": {"key": "`+key+`"}}]}`)
	if txn["succeeded"] != true {
		t.Errorf("the transaction returned %v, want succeeded to be true", txn)
	}
	if _, older := postJSON(t, endpoint, "/v3beta/kv/range", `{"key": "`+key+`"}`); older["header"] == nil {
		t.Errorf("a range at /v3beta returned %v, want a response with a header", older)
	}
	// 3. An older URL path works, and an error has all the fields that clients look for.
	postJSON(t, endpoint, "/v3/kv/lease/revoke", `{"ID": "`+id+`"}`)
	code, refused := postJSON(t, endpoint, "/v3/lease/revoke", `{"ID": "`+id+`"}`)
	text := "etcdserver: requested lease not found"
	if code != 404 {
		t.Errorf("revoking a revoked lease returned status %d, want 404", code)
	}
	for field, want := range map[string]any{"error": text, "message": text, "code": 5.0} {
		if refused[field] != want {
			t.Errorf("the field %s of the error response is %#v, want %#v", field, refused[field], want)
		}
	}
	if code, _ := postJSON(t, endpoint, "/v3/kv/range", `{"key": 1}`); code != 400 {
		t.Errorf("a range with a number as its key returned status %d, want 400", code)
	}
}

// TestGatewayWatchOutlivesRequestBody checks that a watch continues after the request body has ended.
func TestGatewayWatchOutlivesRequestBody(t *testing.T) {
	_, endpoint := sharedClient(t)
	r, err := http.Post("http://"+endpoint+"/v3/watch", "application/json",
		strings.NewReader(`{"create_request": {"key": "`+b64("gateway/w")+`"}}`))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Body.Close() }()
	lines := bufio.NewScanner(r.Body)
	line := func() (got struct {
		Result struct {
			Created bool
			Events  []struct{ Kv struct{ Value string } }
		}
	}) {
		t.Helper()
		if !lines.Scan() {
			t.Fatalf("the watch response ended (read error: %v), want another line", lines.Err())
		}
		if err := json.Unmarshal(lines.Bytes(), &got); err != nil {
			t.Fatalf("a line of the watch is not valid JSON: %v: %s", err, lines.Bytes())
		}
		return got
	}
	if !line().Result.Created {
		t.Error("the first line of the watch response has created = false, want true")
	}
	for _, value := range []string{b64("1"), b64("2")} {
		postJSON(t, endpoint, "/v3/kv/put", `{"key": "`+b64("gateway/w")+`", "value": "`+value+`"}`)
		if got := line().Result.Events; len(got) != 1 || got[0].Kv.Value != value {
			t.Errorf("the watch delivered the events %+v, want one with the value %s", got, value)
		}
	}
}
