package coordinator

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/testnet"
)

func warningsOf(t *testing.T, s *Server, cell string) string {
	t.Helper()
	status, e := callInCell(t, s, cell, &api.StatusRequest{Look: true})
	if e != nil {
		t.Fatalf("the status request in the cell %q failed: %v", cell, e)
	}
	var lines []string
	for _, l := range status.(*api.StatusResponse).GetLooks() {
		lines = append(lines, l.GetWhat()+": "+l.GetText())
	}
	return strings.Join(lines, "\n")
}

// The status, the metrics and the probes agree about a cell that fails, and the nodes stay ready.
func TestStatusMetricsAndProbesAgreeOnFailedCell(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.FrontendCells = "redis-cell=team" })
		s := c.nodes[0]
		expect := func(node int, path string, code int, text string) {
			t.Helper()
			eventually(t, path+" to show "+text, func() bool {
				got, body := httpGet(t, "http://"+c.addressOf(node)+path)
				return got == code && strings.Contains(body, text)
			})
		}
		if got := warningsOf(t, s, ""); !strings.Contains(got, "names the cell team, which does not exist") {
			t.Errorf("the status has the warnings %q, want one that contains %q", got, "names the cell team, which does not exist")
		}
		expect(0, "/metrics", http.StatusOK, `conch_health_problems{kind="frontend"} 1`)
		expect(0, "/readyz?frontend=redis", http.StatusServiceUnavailable, `no cell "team"`)
		expect(0, "/readyz?frontend=consul", http.StatusServiceUnavailable, "disabled")
		expect(0, "/readyz?frontend=memcached", http.StatusBadRequest, "must be one of")

		createCells(t, s, "team", "other")
		eventually(t, "a healthy cluster", func() bool { return warningsOf(t, s, "") == "" })
		expect(0, "/readyz?frontend=redis", http.StatusOK, "ok")
		expect(0, "/metrics", http.StatusOK, `conch_cell_failure_tolerance{cell="team"} 1`)

		for _, n := range c.nodes[1:] {
			n.cells.lookup("team").cfg.host.StopDiverged(7)
		}
		eventually(t, "the loss of quorum", func() bool { return strings.Contains(warningsOf(t, s, ""), "cell team has lost quorum") })
		if got := warningsOf(t, s, "other"); got != "" {
			t.Errorf("the healthy cell \"other\" has the warnings %q, want none", got)
		}
		expect(0, "/metrics", http.StatusOK, `conch_cell_healthy{cell="team"} 0`)
		expect(1, "/cells/team/readyz", http.StatusServiceUnavailable, "no voting replica")
		expect(1, "/readyz?cell=other", http.StatusOK, "ok")
		stopServer(t, s)
		c.startNode(0, nil)
		for i := range c.nodes {
			expect(i, "/readyz", http.StatusOK, "ok")
		}
	})
}

// A restarted node is not ready until its replicas have caught up.
func TestRestartedNodeIsNotReadyUntilItsReplicasHaveLoaded(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		var slow atomic.Bool
		proceed, disks := make(chan struct{}), map[string]*memdisk.Disk{"n1": memdisk.New(), "n2": memdisk.New(), "n3": memdisk.New()}
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.FS = disks[cfg.Name]
			if slow.Load() {
				cfg.FS = slowCellFS{disks[cfg.Name], proceed}
			}
		})
		release := sync.OnceFunc(func() { close(proceed) })
		t.Cleanup(release)
		createCells(t, c.nodes[0], "team")
		eventually(t, "a healthy cluster", func() bool { return warningsOf(t, c.nodes[0], "") == "" })
		c.killNode(2)
		slow.Store(true)
		waitReady(t, c.startNode(2, nil))
		eventually(t, "/readyz to say that the replica is loading", func() bool {
			code, body := httpGet(t, "http://"+c.addressOf(2)+"/readyz")
			if code == http.StatusOK {
				t.Fatal("/readyz returned status 200 before the node's replica had loaded, want the node to be reported as not ready")
			}
			return strings.Contains(body, "cell team: n3 is loading its data")
		})
		release()
		eventually(t, "the node to be ready", func() bool {
			code, _ := httpGet(t, "http://"+c.addressOf(2)+"/readyz")
			return code == http.StatusOK
		})
	})
}

// slowCellFS blocks the start of the cell team until proceed is closed.
type slowCellFS struct {
	*memdisk.Disk
	proceed chan struct{}
}

func (fs slowCellFS) List(dir string) ([]string, error) {
	if strings.Contains(dir, "cells/team/") {
		<-fs.proceed
	}
	return fs.Disk.List(dir)
}
