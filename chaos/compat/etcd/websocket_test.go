package etcd

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"
)

// exchangeMessages sends messages over a new WebSocket, and returns want responses. If want is 0, it reads until the server closes the
// connection.
func exchangeMessages(t *testing.T, endpoint, path string, protocols, messages []string, want int) string {
	t.Helper()
	c, _, err := websocket.Dial(timeoutContext(t), "ws://"+endpoint+path, &websocket.DialOptions{Subprotocols: protocols})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.CloseNow() }()
	if len(protocols) > 0 && c.Subprotocol() != "Bearer" {
		t.Errorf("%s chose the subprotocol %q, want Bearer", endpoint, c.Subprotocol())
	}
	for _, m := range messages {
		if err := c.Write(timeoutContext(t), websocket.MessageText, []byte(m)); err != nil {
			t.Fatal(err)
		}
	}
	var told []string
	for len(told) < want || want == 0 {
		_, m, err := c.Read(timeoutContext(t))
		if err != nil && want == 0 {
			break
		}
		if err != nil {
			t.Fatalf("%s: reading the WebSocket failed with %v after the messages %q, want %d messages", endpoint, err, told, want)
		}
		told = append(told, string(m))
	}
	return strings.Join(told, "\n")
}

// TestWebSocketResponsesMatchEtcd checks that browsers can use the gateway over WebSockets, with the same messages as with etcd.
func TestWebSocketResponsesMatchEtcd(t *testing.T) {
	key := b64("k")
	theirs, ours := startRealEtcd(t), startOwnCluster(t, 1).Endpoints()[0]
	for _, endpoint := range []string{theirs, ours} {
		postJSON(t, endpoint, "/v3/kv/put", `{"key":"`+key+`"}`)
	}
	for _, x := range []struct {
		what, path          string
		protocols, messages []string
		answers             int
	}{
		{"a watch", "/v3/watch", nil, []string{`{"create_request":{"key":"` + key + `"}}`}, 1},
		{"two watches, and the end of one", "/v3/watch", nil, []string{
			`{"create_request":{"key":"` + key + `"}}`, `{"create_request":{"key":"` + b64("l") + `"}}`,
			`{"cancel_request":{"watch_id":1}}`,
		}, 3},
		{"keep-alives", "/v3/lease/keepalive", nil, []string{`{"ID":"5"}`, `{"ID":"6"}`}, 2},
		{"a token", "/v3/watch", []string{"Bearer", "x"}, []string{`{"create_request":{"key":"` + key + `"}}`}, 1},
		{"an older path", "/v3beta/lease/keepalive", nil, []string{`{"ID":"5"}`}, 1},
	} {
		t.Run(x.what, func(t *testing.T) {
			want := exchangeMessages(t, theirs, x.path, x.protocols, x.messages, x.answers)
			got := exchangeMessages(t, ours, x.path, x.protocols, x.messages, x.answers)
			if wrong := diffResponses(want, got); len(wrong) > 0 {
				t.Errorf("Conch's messages differ from etcd's, want them equal: %s\nConch: %s\netcd:  %s",
					strings.Join(wrong, "; "), got, want)
			}
		})
	}
	// Conch responds to a unary method at once, whereas etcd waits until the client closes its side.
	for _, body := range []string{`{"key":"` + key + `"}`, `{}`, `{"key":1}`} {
		_, want := httpCase{path: "/v3/kv/range", body: body}.sendTo(t, ours)
		if got := exchangeMessages(t, ours, "/v3/kv/range", nil, []string{body}, 0); got != strings.TrimSpace(want) {
			t.Errorf("the range %s returned %s over a WebSocket, want %s as over HTTP", body, got, want)
		}
	}
}

// TestCORSHeadersMatchEtcd checks that with --allow-origin '*', Conch sends the same CORS responses as etcd.
func TestCORSHeadersMatchEtcd(t *testing.T) {
	theirs, ours := startRealEtcd(t), startOwnCluster(t, 1, "--allow-origin", "*").Endpoints()[0]
	ask := func(endpoint, method string) (status int, headers []string) {
		t.Helper()
		q := must[*http.Request](t)(http.NewRequestWithContext(timeoutContext(t), method,
			"http://"+endpoint+"/v3/kv/range", strings.NewReader(`{"key":"aw=="}`)))
		q.Header.Set("Origin", "https://app.example")
		r := must[*http.Response](t)(http.DefaultClient.Do(q))
		_ = r.Body.Close()
		for name, values := range r.Header {
			if strings.HasPrefix(name, "Access-Control-") {
				headers = append(headers, name+": "+strings.Join(values, "|"))
			}
		}
		slices.Sort(headers)
		return r.StatusCode, headers
	}
	for _, method := range []string{http.MethodPost, http.MethodOptions} {
		status, want := ask(theirs, method)
		code, got := ask(ours, method)
		if code != status {
			t.Errorf("%s: Conch returned status %d, want %d as from etcd", method, code, status)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: Conch sent the CORS headers %q, want %q as from etcd", method, got, want)
		}
		if len(want) == 0 {
			t.Errorf("%s: etcd sent no CORS headers, want at least one to compare with", method)
		}
	}
}
