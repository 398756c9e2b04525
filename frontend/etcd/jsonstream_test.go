package etcd

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestJSONWatchStreamAcceptsRequestsAfterResponses checks that a client can send further requests on an HTTP/1.1 stream after it has
// read earlier responses.
func TestJSONWatchStreamAcceptsRequestsAfterResponses(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		s := inproc.Cluster(t, inproc.Configs(t, 1, New))[0]
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		body, requests := io.Pipe()
		defer requests.Close()
		q, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.ClientAddress()+"/v3/watch", body)
		if err != nil {
			t.Fatal(err)
		}
		ask := func(request string) {
			if _, err := io.WriteString(requests, request); err != nil {
				t.Error(err)
			}
		}
		go ask(`{"create_request":{"key":"YQ=="}}`) // The HTTP client's Do call sends this request.
		r, err := testnet.HTTPClient(t).Do(q)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		answers := bufio.NewScanner(r.Body)
		for _, x := range []struct{ want, next string }{
			{`"created":true`, `{"create_request":{"key":"YQ=="}}`},
			{`"watch_id":"1","created":true`, `{"cancel_request":{"watch_id":"1"}}`},
			{`"watch_id":"1","canceled":true`, `{"progress_request":{}}`},
			{`"watch_id":"-1"`, ""},
		} {
			if !answers.Scan() || !strings.Contains(answers.Text(), x.want) {
				t.Fatalf("the next response is %q, read error %v, want a response that contains %s", answers.Text(), answers.Err(), x.want)
			}
			ask(x.next)
		}
	})
}
