package coordinator

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestMetricsPortServesOnlyMetricsAndProbes checks that the metrics port serves metrics and health checks without a credential,
// even with access control enabled, and serves nothing else.
func TestMetricsPortServesOnlyMetricsAndProbes(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		l := testnet.Listen(t, "127.0.0.1:0")
		c := newTestCluster(t, 1, func(cfg *Config) { cfg.MetricsListener = l })
		waitStartup(t, c.nodes[0])
		atNewestLevel(t, c.nodes[0])
		enabled := make(chan machine.Reply, 1)
		s := c.nodes[0].defaultCell
		s.loop.Do(t.Context(), func() {
			changes := append(withIdentity("root", "admin"), rbac.Change{Item: &rbac.Settings{Mode: rbac.On}})
			s.cell.SubmitCommand(s.loop.Now(), machine.Command{Op: &machine.ChangeRights{IsLocal: true, Changes: changes}},
				func(p machine.Reply, _ error) { enabled <- p })
			s.cell.Flush()
		})
		if p := <-enabled; p.Code != machine.OK {
			t.Fatalf("enabling access control failed with code %v (%s), want OK", p.Code, p.Message)
		}
		s.loop.Do(t.Context(), func() {}) // wait, because the gate receives the new permissions after the reply, in the same turn
		for _, x := range []struct {
			address, path string
			status        int
		}{
			{c.addressOf(0), "/metrics", http.StatusForbidden},
			{l.Addr().String(), "/metrics", http.StatusOK},
			{l.Addr().String(), "/healthz", http.StatusOK},
			{l.Addr().String(), "/readyz", http.StatusOK},
			{l.Addr().String(), "/", http.StatusNotFound},
			{l.Addr().String(), "/locks/x/history", http.StatusNotFound},
			{l.Addr().String(), "/conch.v1.Conch/Status", http.StatusNotFound},
		} {
			resp, err := testnet.HTTPClient(t).Get("http://" + x.address + x.path)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if resp.StatusCode != x.status {
				t.Errorf("GET %s%s got %d %.100s, want status %d", x.address, x.path, resp.StatusCode, text, x.status)
			}
		}
		r, err := http.NewRequest(http.MethodGet, "http://"+c.addressOf(0)+"/metrics", http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Prometheus-Scrape-Timeout-Seconds", "10") // Prometheus treats a rejected scrape as an outage
		resp, err := testnet.HTTPClient(t).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatalf("reading the response to Prometheus failed: %v", err)
		}
		if resp.StatusCode != http.StatusOK {
			t.Errorf("Prometheus without a credential got status %d, want 200", resp.StatusCode)
		}
		if !strings.HasSuffix(string(text), "\nconch_scrape_refused 1\n") || strings.Count(string(text), "\n") != 3 {
			t.Errorf("Prometheus without a credential got %q, want 3 lines that end with conch_scrape_refused 1", text)
		}
	})
}
