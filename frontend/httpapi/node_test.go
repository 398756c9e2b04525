package httpapi

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/testnet"
)

const (
	limit = testenv.Timeout // of what a test waits for
	beat  = 100 * time.Millisecond
)

// newNode starts a cluster of one node, and returns it with its address.
func newNode(t *testing.T) (*inproc.Node, string) {
	t.Helper()
	n := inproc.Cluster(t, clusterConfigs(t, 1))[0]
	return n, "http://" + n.ClientAddress()
}

// clusterConfigs returns the configurations of a new cluster with this frontend.
func clusterConfigs(t *testing.T, size int) []coordinator.Config {
	t.Helper()
	return inproc.Configs(t, size, func(l *coordinator.Local) coordinator.Frontend { return newFrontend(l, beat) })
}

// call sends a request and returns the status and the JSON body of the response.
func call(t *testing.T, method, url, body string, headerPairs ...string) (int, map[string]any) {
	t.Helper()
	q, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headerPairs); i += 2 {
		q.Header.Set(headerPairs[i], headerPairs[i+1])
	}
	r, err := testnet.HTTPClient(t).Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	var answer map[string]any
	if err := json.Unmarshal(b, &answer); err != nil {
		t.Fatalf("%s %s returned %d %s, want a JSON object: %v", method, url, r.StatusCode, b, err)
	}
	return r.StatusCode, answer
}

// following is a stream of events.
type following struct {
	t     *testing.T
	lines *bufio.Scanner
	close func()
}

func follow(t *testing.T, method, url string) *following {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	q, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	q.Header.Set("Accept", "text/event-stream")
	r, err := testnet.HTTPClient(t).Do(q)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Body.Close() })
	if r.StatusCode != http.StatusOK {
		b, _ := io.ReadAll(r.Body)
		t.Fatalf("%s %s returned %d %s, want status 200", method, url, r.StatusCode, b)
	}
	return &following{t: t, lines: bufio.NewScanner(r.Body), close: cancel}
}

// next returns the next event.
func (f *following) next() (event string, data map[string]any) {
	f.t.Helper()
	for f.lines.Scan() {
		name, value, _ := strings.Cut(f.lines.Text(), ": ")
		switch name {
		case "event":
			event = value
		case "data":
			if err := json.Unmarshal([]byte(value), &data); err != nil {
				f.t.Fatal(err)
			}
			return event, data
		}
	}
	f.t.Fatalf("the event stream ended (read error: %v), want another event", f.lines.Err())
	return "", nil
}

// expect waits for an event of a name.
func (f *following) expect(event string) map[string]any {
	f.t.Helper()
	got, data := f.next()
	if got != event {
		f.t.Fatalf("the next server-sent event is %q with the data %v, want the event %q", got, data, event)
	}
	return data
}
