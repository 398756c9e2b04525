package coordinator

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testnet"
)

// httpPost calls a method as curl would.
func (n *memNode) httpPost(method, body string) (int, map[string]any) {
	n.t.Helper()
	resp, err := n.httpClient.Post("http://"+memNodeAddress+"/conch.v1.Conch/"+method, "application/x-www-form-urlencoded",
		strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	var out map[string]any
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil {
		n.t.Fatalf("decoding the response of %s failed: %v", method, err)
	}
	return resp.StatusCode, out
}

func httpGet(t *testing.T, url string) (int, string) {
	t.Helper()
	return httpGetWith(t, testnet.HTTPClient(t), url)
}

func httpGetWith(t *testing.T, client *http.Client, url string) (int, string) {
	t.Helper()
	resp, err := client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func TestClientPortServesJSONCallsProbesAndMetricsOverHTTP(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		nonce := base64.StdEncoding.EncodeToString(newNonce())
		code, r := node.httpPost("OpenSession", fmt.Sprintf(`{"nonce":%q,"ttlMs":60000}`, nonce))
		if code != 200 || r["session"] != "1" {
			t.Fatalf("OpenSession got %d %v, want 200 with session 1", code, r)
		}
		code, r = node.httpPost("Acquire", `{"session":"1","sequence":1,"items":[{"name":"x"}]}`)
		if code != 200 {
			t.Fatalf("Acquire got %d %v, want status 200", code, r)
		}
		if r["state"] != "CLAIM_GRANTED" || r["token"] != "1" {
			t.Fatalf("Acquire got %v, want CLAIM_GRANTED with token 1", r)
		}
		code, r = node.httpPost("Acquire", `{"session":"1","sequence":2,"items":[{"name":"x"}],"try":true}`)
		if code != 409 {
			t.Errorf("a try-lock of a held lock got %d %v, want status 409", code, r)
		}
		for field, want := range map[string]any{"code": "HELD", "definite": true, "holder": 1.0, "token": 1.0, "position": 1.0} {
			if r[field] != want {
				t.Errorf("the try-lock's error has %s = %#v, want %#v", field, r[field], want)
			}
		}
		if message := fmt.Sprint(r["message"]); !strings.Contains(message, "held by session 1") {
			t.Errorf("the try-lock's error message is %q, want it to name session 1 as the holder", message)
		}
		code, r = node.httpPost("KeepAlive", `{"sessions":[{"session":1,"number":1},{"session":77,"number":1}]}`)
		if code != 200 {
			t.Errorf("KeepAlive got %d %v, want status 200", code, r)
		} else if len(r["alive"].([]any)) != 1 || len(r["ended"].([]any)) != 1 {
			t.Errorf("KeepAlive got %v, want 1 alive and 1 ended session", r)
		}
		for _, x := range []struct {
			method, body string
			status       int
			code, text   string
		}{
			{"ShowLock", `{"name":"nothing"}`, 404, "LOCK_NOT_FOUND", "nothing"},
			{"ShowLock", `{"name":`, 400, "INVALID_ARGUMENT", "JSON"},
			{"ShowLock", `{"name":"x","cell":"other"}`, 404, "CELL_NOT_FOUND", "other"},
			{"Acquire", `{"session":"1","sequence":3}`, 400, "INVALID_ARGUMENT", "items: got 0 locks"},
			{"Nothing", ``, 404, "INVALID_ARGUMENT", "unknown rpc"},
		} {
			code, r := node.httpPost(x.method, x.body)
			if code != x.status {
				t.Errorf("%s %s: got %d %v, want status %d", x.method, x.body, code, r, x.status)
			}
			if r["code"] != x.code || !strings.Contains(fmt.Sprint(r["message"]), x.text) {
				t.Errorf("%s %s: got the error %v, want %s with %q", x.method, x.body, r, x.code, x.text)
			}
		}
		if code, body := node.httpGet("/healthz"); code != 200 || body != "ok\n" {
			t.Errorf("/healthz got %d %q, want 200 and ok", code, body)
		}
		waitStartup(t, node.Server)
		if code, body := node.httpGet("/readyz"); code != 200 || body != "ok\n" {
			t.Errorf("/readyz got %d %q, want 200 and ok", code, body)
		}
		code, body := node.httpGet("/metrics")
		for _, want := range []string{
			"conch_locks 1", "conch_sessions 1", `conch_raft_role{role="leader"} 1`, "conch_fsync_seconds_count", "conch_state_bytes",
			`conch_requests_total{code="HELD",method="acquire"} 1`, `conch_request_seconds_bucket{method="acquire"`,
			"conch_wal_syncs_total",
			"conch_requests_in_flight 0", "conch_raft_proposals_total",
		} {
			if code != 200 {
				t.Errorf("/metrics got status %d, want 200", code)
			}
			if !strings.Contains(body, want) {
				t.Errorf("the metrics lack %s", want)
			}
		}
	})
}

// TestHTTPTextPathEncodesKeysAndValuesAsTextOrBase64 checks that keys and values under the /text path are plain text, or base64 if they
// are not valid text.
func TestHTTPTextPathEncodesKeysAndValuesAsTextOrBase64(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		call := func(method, body string, status int) string {
			t.Helper()
			resp, err := node.httpClient.Post("http://"+memNodeAddress+"/text/conch.v1.Conch/"+method,
				"application/json", strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			b, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != status {
				t.Errorf("%s %s got status %d, the body %s and the read error %v, want status %d and no error",
					method, body, resp.StatusCode, b, err, status)
			}
			return string(b)
		}
		call("Txn", `{"success":[{"put":{"key":"a/1","value":"<12 \u00fc>"}},{"put":{"keyBase64":"YS8y","value_base64":"/wA="}}]}`, 200)
		got := call("Range", `{"key":"a/","rangeEnd":"a0"}`, 200)
		for _, want := range []string{`"key":"a/1","value":"<12 ü>"`, `"key":"a/2","valueBase64":"/wA="`} {
			if !strings.Contains(got, want) {
				t.Errorf("Range under /text got %s, want it to contain %s", got, want)
			}
		}
		if _, r := node.httpPost("Range", `{"key":"YS8x"}`); fmt.Sprint(r["kvs"].([]any)[0].(map[string]any)["key"]) != "YS8x" {
			t.Errorf("Range without /text got %v, want the base64 key YS8x", r)
		}
		for body, says := range map[string]string{
			"{\"key\":\"caf\xe9\"}": "key is not valid UTF-8: send it base64-encoded as keyBase64",
			`{"key":"\ud800"}`:      "key is not valid UTF-8", `{"key":7}`: "JSON",
			`{"key":"a"} {}`: "unexpected data after", `{"key":`: "JSON", `{"keyBase64":"?"}`: "JSON",
			`{"key":"a","keyBase64":"YQ=="}`: "JSON", `[]`: "JSON", `7`: "JSON",
		} {
			if got := call("Range", body, 400); !strings.Contains(got, says) {
				t.Errorf("Range with the body %s got %s, want an error with %q", body, got, says)
			}
		}
	})
}

// TestBrowserRequestsWithUnlistedOriginOrHostAreRejected checks that a web page in a browser cannot call the API, neither from another
// origin nor through DNS rebinding. Clients other than browsers may use any host name.
func TestBrowserRequestsWithUnlistedOriginOrHostAreRejected(t *testing.T) {
	node := newMemNode(t, func(cfg *Config) {
		cfg.AllowHosts, cfg.AllowOrigins = []string{"Locks.example", "conch.*.svc"}, []string{"https://App.example"}
	})
	waitStartup(t, node.Server)
	_, port, err := net.SplitHostPort(memNodeAddress)
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		what, method, path, host string
		header                   http.Header
		status                   int
		says                     string
	}{
		{
			"a page of another site", "POST", "", "127.0.0.1", http.Header{"Origin": {"http://elsewhere.example"}},
			403, "cross-origin request detected",
		},
		{"a page with a null origin", "POST", "", "127.0.0.1", http.Header{"Origin": {"null"}}, 403, "cross-origin request detected"},
		{
			"a page of another port", "POST", "", "localhost", http.Header{"Origin": {"http://localhost:3000"}},
			403, "cross-origin request detected",
		},
		{"DNS rebinding", "POST", "", "rebound.example", http.Header{
			"Origin": {"http://rebound.example:" + port},
		}, 403, "--allow-host rebound.example"},
		{
			"DNS rebinding with Sec-Fetch-Site", "POST", "", "rebound.example", http.Header{"Sec-Fetch-Site": {"same-origin"}},
			403, "--allow-host rebound.example",
		},
		{"a name that begins like an address", "POST", "", "127.0.0.1.rebound.example", http.Header{
			"Origin": {"http://127.0.0.1.rebound.example:" + port},
		}, 403, "--allow-host"},
		{
			"a name that ends with localhost", "POST", "", "notlocalhost",
			http.Header{"Origin": {"http://notlocalhost:" + port}}, 403, "--allow-host",
		},

		{"a name with a label too many", "POST", "", "conch.x.prod.svc", http.Header{
			"Origin": {"http://conch.x.prod.svc:" + port},
		}, 403, "--allow-host"},
		{"a name that begins like one that is allowed", "POST", "", "conch.prod.svc.example", http.Header{
			"Origin": {"http://conch.prod.svc.example:" + port},
		}, 403, "--allow-host"},

		{"a WebSocket of another site", "GET", "/readyz", "127.0.0.1", http.Header{
			"Origin": {"http://elsewhere.example"}, "Upgrade": {"websocket"},
		}, 403, "cross-origin request detected"},
		{"an allowed site without TLS", "POST", "", "127.0.0.1", http.Header{"Origin": {"http://app.example"}}, 403, "--allow-origin"},

		{"a page of an allowed site", "POST", "", "conch.example", http.Header{
			"Origin": {"https://app.example"}, "Sec-Fetch-Site": {"cross-site"},
		}, 200, "default"},
		{
			"a page by a name in any namespace", "POST", "", "conch.prod.svc",
			http.Header{"Origin": {"http://conch.prod.svc:" + port}}, 200, "default",
		},
		{"a page by address", "POST", "", "127.0.0.1", http.Header{"Origin": {"http://127.0.0.1:" + port}}, 200, "default"},
		{"a page at localhost", "POST", "", "localhost", http.Header{"Origin": {"http://localhost:" + port}}, 200, "default"},
		{
			"a page by a name that is allowed", "POST", "", "locks.example", http.Header{"Origin": {"http://locks.example:" + port}},
			200, "default",
		},
		{"a program with any host name", "POST", "", "conch-0.conch.prod.svc", nil, 200, "default"},
		{"a program with a form", "POST", "", "conch.example", http.Header{
			"Content-Type": {"application/x-www-form-urlencoded"},
		}, 200, "default"},
		{"a probe", "GET", "/readyz", "conch.example", nil, 200, "ok"},
		{"a scraper", "GET", "/metrics", "conch-0.conch.prod.svc", nil, 200, "conch_locks"},
	} {
		t.Run(x.what, func(t *testing.T) {
			path := x.path
			if path == "" {
				path = "/conch.v1.Conch/Status"
			}
			req, err := http.NewRequest(x.method, "http://"+memNodeAddress+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = net.JoinHostPort(x.host, port)
			maps.Copy(req.Header, x.header)
			resp, err := node.httpClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if err != nil {
				t.Errorf("reading the response failed: %v", err)
			}
			if resp.StatusCode != x.status || !strings.Contains(string(body), x.says) {
				t.Errorf("%s %s got status %d and the body %s\nwant status %d and %q in the body",
					x.method, path, resp.StatusCode, body, x.status, x.says)
			}
		})
	}
}
