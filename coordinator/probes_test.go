package coordinator

import (
	"bufio"
	"fmt"
	"net/http"
	"testing"

	"github.com/conch-lock/conch/testkit/testnet"
)

// TestProbesAnswerHTTPOptionsLikeGet sends HAProxy's default check, which must fail like a GET even where CORS allows all origins.
func TestProbesAnswerHTTPOptionsLikeGet(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		metrics := testnet.Listen(t, "127.0.0.1:0")
		n := newTestCluster(t, 1, func(c *Config) { c.AllowOrigins, c.MetricsListener = []string{"*"}, metrics }).nodes[0]
		waitStartup(t, n)
		status := func(address, request string) int {
			t.Helper()
			conn, err := testnet.Dial(t, address)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			go func() { _, _ = fmt.Fprint(conn, request) }() // a failure shows as a missing response
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatalf("reading the response to %q failed: %v", request, err)
			}
			return response.StatusCode
		}
		for _, address := range []string{n.ClientAddress(), metrics.Addr().String()} {
			for path, want := range map[string]int{
				"/readyz": http.StatusOK, "/healthz": http.StatusOK, "/cells/default/readyz": http.StatusOK,
				"/readyz?cell=none": http.StatusServiceUnavailable, "/cells/none/readyz": http.StatusServiceUnavailable,
			} {
				if got := status(address, "OPTIONS "+path+" HTTP/1.0\r\n\r\n"); got != want {
					t.Errorf("OPTIONS %s at %s: status %d, want %d", path, address, got, want)
				}
			}
		}
		const preflight = "OPTIONS /readyz?cell=none HTTP/1.0\r\nOrigin: https://site.test\r\nAccess-Control-Request-Method: GET\r\n\r\n"
		if got := status(n.ClientAddress(), preflight); got != http.StatusOK {
			t.Errorf("a CORS preflight request got status %d, want 200", got)
		}
	})
}
