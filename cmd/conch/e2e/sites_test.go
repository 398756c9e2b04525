//go:build linux

package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
	"github.com/conch-lock/conch/testkit/wan"
)

// siteCluster is a cluster with one node in each site of an emulated network. Commands reach every site without delay.
type siteCluster struct {
	*multiCellCluster
	network *wan.Network
}

// prepareSites creates the sites and their nodes, of which the first three vote. It starts no node.
func prepareSites(t *testing.T, sites int, link wan.Link) *siteCluster {
	t.Helper()
	network := wan.NewForTest(t, wan.Config{Sites: sites, Link: link, CongestionControl: "cubic"})
	cfg := cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: sites}
	for site := range sites {
		cfg.Hosts = append(cfg.Hosts, cluster.Host{Address: network.Address(site), Enter: network.Enter(site)})
	}
	c, err := cluster.New(cfg)
	must(t, err)
	closeAtCleanup(t, c)
	voters := strings.Join(strings.Split(c.Nodes()[0].Members, ",")[:3], ",")
	for _, n := range c.Nodes() {
		n.Members = voters
	}
	env := []string{"CONCH_ENDPOINTS=" + strings.Join(c.Endpoints()[:3], ","), "CONCH_TIMEOUT=2m"}
	return &siteCluster{&multiCellCluster{Cluster: c, t: t, dir: t.TempDir(), env: env}, network}
}

// setLinksOf sets the links between one site and all others.
func (s *siteCluster) setLinksOf(site int, link wan.Link) {
	for other := range s.Nodes() {
		if other != site {
			s.network.SetLink(site, other, link)
		}
	}
}

// commandAt returns a conch command that runs at a site, with that site's node as its only endpoint and the default timeout.
func (s *siteCluster) commandAt(site int, args ...string) *exec.Cmd {
	args = slices.Concat(s.network.Enter(site), []string{binary}, args)
	cmd := exec.CommandContext(s.t.Context(), args[0], args[1:]...)
	cmd.Dir = s.dir
	cmd.Env = slices.Concat(os.Environ(), s.env, []string{"CONCH_ENDPOINTS=" + s.Nodes()[site].Endpoint, "CONCH_TIMEOUT="})
	cmd.Stderr = &bytes.Buffer{}
	return cmd
}

// startInBackground starts a command that is killed at the end of the test. The channel receives the command's result.
func (s *siteCluster) startInBackground(cmd *exec.Cmd) <-chan error {
	s.t.Helper()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	must(s.t, cmd.Start())
	result, ended := make(chan error, 1), make(chan struct{})
	go func() {
		result <- cmd.Wait()
		close(ended)
	}()
	s.t.Cleanup(func() { <-ended })
	return result
}

// sitesSection returns a section of docs/sites.md.
func sitesSection(t *testing.T, heading string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(repository, "docs", "sites.md"))
	must(t, err)
	_, section, found := strings.Cut(string(page), "\n### "+heading+"\n")
	if !found {
		t.Fatalf("docs/sites.md has no heading %q", heading)
	}
	section, _, _ = strings.Cut(section, "\n##")
	return section
}

// startLayout starts the voters of a layout in docs/sites.md with the documented flags, and creates a second cell. The nodes have a
// round trip of 2 ms, except for the node in farSite, if there is such a site.
func startLayout(t *testing.T, heading string, farSite int) *siteCluster {
	t.Helper()
	tier.Require(t, tier.CI, "loses whole sites")
	rows := regexp.MustCompile("(?m)^\\| n\\d \\| [^|]+ \\| `(.+)` \\|$").FindAllStringSubmatch(sitesSection(t, heading), -1)
	if len(rows) < 3 {
		t.Fatalf("the section %q of docs/sites.md lists %d nodes, want at least 3", heading, len(rows))
	}
	s := prepareSites(t, len(rows), wan.Link{Latency: time.Millisecond})
	t.Parallel()
	if farSite < len(rows) {
		s.setLinksOf(farSite, wan.Link{Latency: 75 * time.Millisecond, BitsPerSecond: 10e6})
	}
	for i, n := range s.Nodes() {
		for _, flag := range strings.Split(rows[i][1], "--")[1:] {
			name, value, hasValue := strings.Cut(strings.TrimSpace(flag), " ")
			if !hasValue {
				value = "true"
			}
			n.Env = append(n.Env, "CONCH_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+value)
		}
	}
	s.startNodes(s.Nodes()[:3]...)
	s.retryUntilAccepted("status --check")
	s.mustRun("cells create team --quota 16MiB")
	return s
}

// loseEachSite cuts off the sites of the voters in turn, and checks that both cells grant locks at the other sites. It calls healed
// before each cut, and at the end.
func (s *siteCluster) loseEachSite(healed func(), link func(a, b int) wan.Link) {
	s.t.Helper()
	for lost := range 3 {
		s.retryUntilAccepted("status --check")
		healed()
		s.setLinksOf(lost, wan.Link{Loss: 1})
		for _, site := range []int{(lost + 1) % 3, (lost + 2) % 3} {
			for _, cell := range []string{"default", "team"} {
				cmd := s.commandAt(site, "--cell", cell, "--timeout", "1m", "lock", "job", "--", "true")
				if err := cmd.Run(); err != nil {
					s.t.Fatalf("without site %d, a lock in cell %s at site %d failed: %v: %s", lost, cell, site, err, cmd.Stderr)
				}
			}
		}
		for other := range 3 {
			if other != lost {
				s.network.SetLink(lost, other, link(lost, other))
			}
		}
	}
	s.retryUntilAccepted("status --check")
	healed()
}

func TestThreeZoneClusterSurvivesLossOfAnyOneZone(t *testing.T) {
	s := startLayout(t, "Three zones of a region", 3)
	s.loseEachSite(func() {}, func(int, int) wan.Link { return wan.Link{Latency: time.Millisecond} })
}

func TestTwoSitesWithTieBreakerSurviveLossOfEitherSite(t *testing.T) {
	const far = 2
	s := startLayout(t, "Two sites and a distant tie-breaker", far)
	leadersReturn := func() {
		s.waitUntil("both leaders in the main site", func() bool {
			cells := s.listCells()
			return cells["default"].Leader == "n1" && cells["team"].Leader == "n1"
		})
	}
	s.loseEachSite(leadersReturn, func(a, b int) wan.Link {
		if a == far || b == far {
			return wan.Link{Latency: 75 * time.Millisecond, BitsPerSecond: 10e6}
		}
		return wan.Link{Latency: time.Millisecond}
	})
}

func TestClusterIsRecoveredAtRecoverySiteAfterRegionLoss(t *testing.T) {
	const heading, recovery = "A recovery site", 3
	s := startLayout(t, heading, recovery)
	n4 := s.Nodes()[recovery]
	commands := regexp.MustCompile(`(?m)^conch ([^#\n]+)`).FindAllStringSubmatch(sitesSection(t, heading), -1)
	if len(commands) != 2 {
		t.Fatalf("the section %q of docs/sites.md has the commands %q, want two: one to add the learner and one to save backups",
			heading, commands)
	}
	n4.Members = ""
	must(t, n4.Start())
	s.retryUntilAccepted("%s", strings.ReplaceAll(commands[0][1], "10.0.0.4:7754", n4.Peer))
	s.retryUntilAccepted("status --check")
	s.mustRun("cells create late --quota 16MiB")
	if nodes := s.listCells()["late"].Nodes; slices.Contains(nodes, "n4") {
		t.Errorf("a new cell is on the nodes %v, want no replica on n4 at the recovery site", nodes)
	}
	s.mustRun("--cell team kv put before backup")
	backups := t.TempDir()
	s.startInBackground(s.commandAt(recovery, strings.Fields(strings.ReplaceAll(commands[1][1], "/backup", backups))...))
	s.waitUntil("the first backup", func() bool { return s.runCommand("snapshot verify %s", backups).code == 0 })
	s.mustRun("kv put after backup")
	s.waitUntil("the write on the learner", func() bool {
		return strings.Contains(s.runCommand("kv get after --endpoints %s", n4.Endpoint).out, "backup")
	})
	must(t, s.KillAll())
	s.env = append(s.env, "CONCH_ENDPOINTS="+n4.Endpoint)
	checkValue := func(cell, key string) {
		t.Helper()
		s.startNodes(n4)
		if got := strings.TrimSpace(s.mustRun("--cell %s kv get %s", cell, key)); got != "backup" {
			t.Errorf("cell %s has the value %q for the key %q, want \"backup\"", cell, got, key)
		}
		s.mustRun("--cell %s lock job -- true", cell)
		must(t, n4.Kill())
	}

	s.mustRun("members recover --data-dir %s", n4.Data)
	checkValue("default", "after")

	n4.Data = filepath.Join(t.TempDir(), "restored")
	s.mustRun("snapshot restore %s --data-dir %s --name n4 --peer %s", backups, n4.Data, n4.Peer)
	checkValue("team", "before")
}
