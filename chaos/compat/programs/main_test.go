package programs

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.Reset()
	m.Run()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// conchCluster is a cluster of three nodes with all compatible APIs enabled.
type conchCluster struct {
	*cluster.Cluster
	binary   string
	leader   *cluster.Node
	balancer string // The address of a load balancer, for clients that take only one address.
}

func startConch(t *testing.T) *conchCluster {
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	dir := t.TempDir()
	binary, err := cluster.Build(ctx, dir)
	check(t, err)
	nodes, err := cluster.New(cluster.Config{
		Binary: binary, Dir: dir, Args: []string{"--zookeeper-cell", "default", "--consul-cell", "default"},
	})
	check(t, err)
	t.Cleanup(nodes.Close)
	check(t, nodes.Start(ctx))
	leader, err := nodes.Leader(ctx)
	check(t, err)
	return &conchCluster{nodes, binary, leader, startLoadBalancer(t, append([]string{leader.Endpoint}, nodes.Endpoints()...))}
}

// put writes a key with conch kv put, which waits for a leader.
func (c *conchCluster) put(t *testing.T, key, value string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), c.binary, "kv", "put", key, value)
	cmd.Env = []string{"HOME=" + t.TempDir(), "CONCH_ENDPOINTS=" + strings.Join(c.Endpoints(), ","), "CONCH_TIMEOUT=1m"}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("conch kv put %s failed: %v; output: %s", key, err, out)
	}
}

// startLoadBalancer forwards each connection to the first endpoint that accepts the connection. It returns the balancer's address.
func startLoadBalancer(t *testing.T, endpoints []string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	forward := func(client net.Conn) {
		defer client.Close()
		for _, endpoint := range endpoints {
			if node, err := net.Dial("tcp", endpoint); err == nil {
				go func() {
					_, _ = io.Copy(node, client)
					_ = node.Close()
				}()
				_, _ = io.Copy(client, node)
				return
			}
		}
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go forward(client)
		}
	}()
	return listener.Addr().String()
}

// server is a running program under test.
type server struct {
	*exec.Cmd
	url     string // The base URL of the server's HTTP API.
	logFile string
}

// startServer runs cmd until the test ends, without the user's settings. It prints the end of the log if the test fails.
func startServer(t *testing.T, cmd *exec.Cmd, url string) *server {
	s := &server{cmd, url, filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(s.logFile)
	check(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = slices.Concat(cmd.Env, programs.Env(), []string{"PATH=" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "TMPDIR=" + cmd.Dir})
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // The process may have exited.
		_ = cmd.Wait()
		if text := s.readLog(); t.Failed() {
			t.Logf("%s:\n%s", url, text[max(0, len(text)-4000):])
		}
	})
	return s
}

func (s *server) readLog() string {
	text, _ := os.ReadFile(s.logFile) // An unreadable log fails the checks of its content.
	return string(text)
}

// call sends a request to the server, and returns the response if its status is 2xx. The token is Vault's.
func (s *server) call(method, path, token, body string) (response string, ok bool) {
	q, err := http.NewRequest(method, s.url+path, strings.NewReader(body))
	if err != nil {
		return err.Error(), false
	}
	q.Header.Set("X-Vault-Token", token)
	r, err := (&http.Client{Timeout: poll.Timeout}).Do(q)
	if err != nil {
		return err.Error(), false
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	return string(text), err == nil && r.StatusCode/100 == 2
}

// passesCheck reports whether a health check succeeds.
func (s *server) passesCheck(path string) bool {
	_, ok := s.call(http.MethodGet, path, "", "")
	return ok
}
