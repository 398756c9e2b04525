package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// balancedService records which of its instances receive requests, and which instance was last elected.
type balancedService struct {
	mu        sync.Mutex
	leader    *serviceInstance
	misrouted int // requests that reached an instance while another was the latest leader
}

// serviceInstance is an HTTP server that is always up, with a conch elect process.
type serviceInstance struct {
	name, address, healthAddress string
	sickFile                     string // the health check fails while this file exists
	candidate                    *exec.Cmd
	served                       atomic.Int64
}

func (s *balancedService) newInstance(t *testing.T, name string) *serviceInstance {
	ports, err := cluster.FreePorts(1)
	must(t, err)
	in := &serviceInstance{name: name, healthAddress: fmt.Sprint("127.0.0.1:", ports[0]), sickFile: filepath.Join(t.TempDir(), "sick")}
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		in.served.Add(1)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.leader != in {
			s.misrouted++
		}
	}))
	t.Cleanup(server.Close)
	in.address = server.Listener.Addr().String()
	return in
}

// startCandidate starts the instance's conch elect, and follows its output.
func (s *balancedService) startCandidate(t *testing.T, c *cluster.Cluster, in *serviceInstance) {
	cmd := exec.Command(binary, "elect", "web", endpointsFlag(c), "--listen-health", in.healthAddress,
		"--lock-delay", "3s", "--health-cmd", "test ! -e "+in.sickFile)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	in.candidate = cmd
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			t.Logf("%s: %s", in.name, lines.Text())
			if strings.HasPrefix(lines.Text(), "web leader") {
				s.mu.Lock()
				s.leader = in
				s.mu.Unlock()
			}
		}
	})
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		reading.Wait()
		_ = cmd.Wait()
	})
}

// startHAProxy runs HAProxy with the backend options of docs/elections.md, and returns its URL once it has found the server that
// does not lead.
func startHAProxy(t *testing.T, instances ...*serviceInstance) string {
	page, err := os.ReadFile("../../../docs/elections.md")
	must(t, err)
	backend := regexp.MustCompile(`(?s)backend web\n.*?default-server.*?\n`).Find(page)
	ports, err := cluster.FreePorts(1)
	must(t, err)
	config := fmt.Sprintf("defaults\n  mode http\n  timeout connect 5s\n  timeout client 30s\n  timeout server 30s\n  timeout check 10s\n"+
		"frontend front\n  bind 127.0.0.1:%d\n  default_backend web\n%s", ports[0], backend)
	for _, in := range instances {
		config += fmt.Sprintf("  server %s %s port %s\n", in.name, in.address, strings.TrimPrefix(in.healthAddress, "127.0.0.1:"))
	}
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "haproxy.cfg"), []byte(config), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	defer log.Close()
	cmd := exec.Command("haproxy", "-db", "-f", filepath.Join(dir, "haproxy.cfg"))
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	waitForSuccess(t, "HAProxy's first checks", func() error {
		if text, _ := os.ReadFile(log.Name()); !strings.Contains(string(text), "is DOWN") {
			return fmt.Errorf("HAProxy's log is %q, want it to contain \"is DOWN\"", text)
		}
		return nil
	})
	return fmt.Sprint("http://127.0.0.1:", ports[0])
}

// bodyOrEmpty returns the body of a GET request, or "" after an error.
func bodyOrEmpty(ctx context.Context, url string) string {
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

// However the leader changes, HAProxy sends no request to the old leader once the new one leads.
func TestHAProxyRoutesRequestsOnlyToElectionLeader(t *testing.T) {
	tier.Require(t, tier.Failover, "needs HAProxy, and waits for several lock delays")
	testenv.RequireSpareCPU(t, "HAProxy must notice a change within the lock delay")
	programs.Require(t, "haproxy")
	c := startThreeNodes(t)
	client := dialCluster(t, c)
	s := &balancedService{}
	leader, standby := s.newInstance(t, "a"), s.newInstance(t, "b")
	s.startCandidate(t, c, leader)
	waitFor(t, "the first leader", func() bool { return bodyOrEmpty(t.Context(), "http://"+leader.healthAddress+"/leader") == "leader\n" })
	s.startCandidate(t, c, standby)
	waitFor(t, "the standby's probe", func() bool { return bodyOrEmpty(t.Context(), "http://"+standby.healthAddress+"/healthz") == "ok\n" })
	url := startHAProxy(t, leader, standby)
	var load sync.WaitGroup
	t.Cleanup(load.Wait)
	load.Go(func() {
		for sleepContext(t.Context(), 5*time.Millisecond) {
			bodyOrEmpty(t.Context(), url)
		}
	})

	awaitRequests := func(in *serviceInstance) {
		before := in.served.Load()
		waitFor(t, "requests to "+in.name, func() bool { return in.served.Load() > before+50 })
	}
	signal := func(sig syscall.Signal) func(*serviceInstance) {
		return func(in *serviceInstance) { must(t, in.candidate.Process.Signal(sig)) }
	}
	restart := func(in *serviceInstance) { s.startCandidate(t, c, in) }
	for _, step := range []struct {
		name         string
		fail, repair func(*serviceInstance)
	}{
		{"failed health check", func(in *serviceInstance) { must(t, os.WriteFile(in.sickFile, nil, 0o600)) }, func(in *serviceInstance) {
			must(t, os.Remove(in.sickFile))
		}},
		{"SIGTERM", signal(syscall.SIGTERM), restart},
		{"failed health check while Conch's leader is killed", func(in *serviceInstance) {
			must(t, os.WriteFile(in.sickFile, nil, 0o600))
			node, err := c.Leader(timeoutContext(t, time.Minute))
			must(t, err)
			must(t, node.Kill())
		}, func(in *serviceInstance) { must(t, os.Remove(in.sickFile)) }},
		{"removal by an operator", func(*serviceInstance) {
			must(t, runConch(timeoutContext(t, time.Minute), "", nil, "elections", "resign", "web",
				"--reason", "a test", endpointsFlag(c)).err())
		}, func(*serviceInstance) {}},
		{"SIGSTOP", signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
		{"SIGKILL", signal(syscall.SIGKILL), restart},
	} {
		waitFor(t, "a waiting candidate", func() bool {
			info, err := client.ShowElection(t.Context(), "web")
			return err == nil && info.CandidateCount == 1
		})
		awaitRequests(leader)
		step.fail(leader)
		awaitRequests(standby)
		step.repair(leader)
		leader, standby = standby, leader
		s.mu.Lock()
		t.Logf("%s: %d requests so far, %d misrouted", step.name, leader.served.Load()+standby.served.Load(), s.misrouted)
		if s.misrouted > 0 {
			t.Errorf("%s: %d requests reached an instance that was not the leader, want 0", step.name, s.misrouted)
		}
		s.misrouted = 0
		s.mu.Unlock()
	}
	for _, node := range c.Nodes() {
		if node.Running() &&
			!strings.Contains(bodyOrEmpty(t.Context(), "http://"+node.Endpoint+"/metrics"), `conch_election_has_leader{name="web"} 1`) {
			t.Errorf(`the metrics of %s lack the line conch_election_has_leader{name="web"} 1`, node.Name)
		}
	}
}

func TestElectWithoutCommandReportsExitOfParentProcess(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	requireShell(t)
	t.Parallel()
	c := startCluster(t)
	script := `"$0" elect web --ttl 1h --timeout 3m "$1" >state & until grep -qs leader state; do sleep 0.05; done`
	starter := exec.CommandContext(timeoutContext(t, time.Minute), "sh", "-c", script, binary, endpointsFlag(c))
	starter.Dir = t.TempDir()
	said, err := starter.CombinedOutput() // This also waits for conch, which has the same standard error.
	if err != nil || !strings.Contains(string(said), "the process that started conch has exited") {
		t.Errorf("the script printed %q and ended with error %v, want \"the process that started conch has exited\" and no error",
			said, err)
	}
}
