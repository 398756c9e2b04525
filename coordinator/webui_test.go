package coordinator

import (
	"bufio"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testnet"
)

// TestWebUIIsServedAndItsEventStreamReportsLocksAndWaiters checks that a node serves the web UI and its event stream, which reports locks
// and queues and ends when the node stops.
func TestWebUIIsServedAndItsEventStreamReportsLocksAndWaiters(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		if code, body := httpGet(t, "http://"+c.addressOf(0)+"/"); code != 200 || !strings.Contains(body, "/page/main.js") {
			t.Errorf("GET / got %d %s, want 200 and a page that loads /page/main.js", code, body)
		}
		resp, err := testnet.HTTPClient(t).Post("http://"+c.addressOf(0)+"/page/stream", "application/json",
			strings.NewReader(`{"view":"locks"}`))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		lines := make(chan string, 1000)
		go func() {
			defer close(lines)
			for in := bufio.NewScanner(resp.Body); in.Scan(); {
				lines <- in.Text()
			}
		}()
		sees := func(what string) {
			t.Helper()
			for late := time.After(waitTimeout); ; {
				select {
				case line, open := <-lines:
					if !open {
						t.Fatalf("the web UI's event stream ended, want a line with %s first", what)
					}
					if strings.Contains(line, what) {
						return
					}
				case <-late:
					t.Fatalf("the web UI's event stream has no line with %s after %v", what, waitTimeout)
				}
			}
		}
		sees(`"leader":"n`)
		a := connectClient(t, c.addressOf(1))
		holder, waiter := a.openSession(time.Minute), a.openSession(time.Minute)
		a.mustAcquire(holder, 1, "deploy")
		sees(`"deploy":{"name":"deploy","mode":"exclusive","holders":1`)
		a.callAcquire(acquireRequest(waiter, 1, "deploy"))
		sees(`"waiting":1`)

		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		if err := c.nodes[0].Stop(ctx); err != nil {
			t.Error(err)
		}
		c.nodes[0] = nil
		for range lines { // until the stream has ended
		}
	})
}
