package zookeeper

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	// stepTimeout is how long a third-party program may take for one step.
	stepTimeout = 5 * time.Minute
	// jarDir is where Debian installs Java libraries.
	jarDir = "/usr/share/java/"
)

var (
	scratchDir string // A temporary directory that all tests share.
	openACL    = zk.WorldACL(zk.PermAll)
)

func TestMain(m *testing.M) {
	testenv.Reset()
	var err error
	scratchDir, err = os.MkdirTemp("", "compat-zookeeper-")
	if err != nil {
		panic(err)
	}
	code := m.Run()
	_ = os.RemoveAll(scratchDir)
	os.Exit(code)
}

var binary = sync.OnceValues(func() (string, error) { return cluster.Build(context.Background(), scratchDir) })

func must[A any](t testing.TB) func(a A, err error) A {
	return func(a A, err error) A {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func timeoutContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	t.Cleanup(cancel)
	return ctx
}

// startConch starts a cluster with the ZooKeeper frontend enabled.
func startConch(t testing.TB, nodes int) *cluster.Cluster {
	t.Helper()
	c := must[*cluster.Cluster](t)(cluster.New(cluster.Config{
		Binary: must[string](t)(binary()), Dir: t.TempDir(), Nodes: nodes, Args: []string{"--zookeeper-cell", "default"},
	}))
	t.Cleanup(c.Close)
	check(t, c.Start(timeoutContext(t)))
	return c
}

func joinEndpoints(c *cluster.Cluster) string { return strings.Join(c.Endpoints(), ",") }

// startZooKeeper starts a ZooKeeper server, and returns its address.
func startZooKeeper(t testing.TB) string {
	t.Helper()
	tier.Require(t, tier.Compat, "runs a ZooKeeper server")
	programs.Require(t, "java", "zookeeper")
	port := must[[]int](t)(cluster.FreePorts(1))[0]
	config := writeFile(t, t.TempDir(), "zoo.cfg",
		"dataDir=%s\nclientPort=%d\nclientPortAddress=127.0.0.1\nmaxClientCnxns=0\nadmin.enableServer=false\n", t.TempDir(), port)
	startBackground(t, exec.Command("java", "-Dzookeeper.extendedTypesEnabled=true", "-cp", jarDir+"zookeeper.jar",
		"org.apache.zookeeper.server.ZooKeeperServerMain", config))
	address := fmt.Sprint("127.0.0.1:", port)
	poll.Eventually(t, "ZooKeeper to serve", func() bool {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return false
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
		_, _ = io.WriteString(conn, "srvr") // A failed write shows in the response.
		said, _ := io.ReadAll(conn)
		return strings.Contains(string(said), "Mode: standalone")
	})
	return address
}

func writeFile(t testing.TB, dir, name, format string, args ...any) string {
	t.Helper()
	path := filepath.Join(dir, name)
	check(t, os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o644))
	return path
}

type silentLogger struct{}

func (silentLogger) Printf(string, ...any) {}

// dialZK connects Go's zk client and waits for its session. If each is not nil, the client calls it for every event.
func dialZK(t testing.TB, addresses string, each zk.EventCallback) *zk.Conn {
	t.Helper()
	c, _, err := zk.Connect(strings.Split(addresses, ","), 30*time.Second, zk.WithLogger(silentLogger{}), zk.WithEventCallback(each))
	check(t, err)
	t.Cleanup(c.Close)
	poll.Eventually(t, "a session", func() bool { return c.State() == zk.StateHasSession })
	return c
}

// runProgram runs a program to completion, and returns its output.
func runProgram(t testing.TB, program string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(timeoutContext(t), program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q failed: %v; its output:\n%s", program, args, err, out)
	}
	return string(out)
}

// process is a program that runs in the background of a test.
type process struct {
	*exec.Cmd
	log  string
	done chan struct{}
}

// startBackground starts a program, which is killed with its children when the test ends.
func startBackground(t testing.TB, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{Cmd: cmd, log: filepath.Join(t.TempDir(), "output"), done: make(chan struct{})}
	log := must[*os.File](t)(os.Create(p.log))
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = cluster.ProcessAttributes()
	check(t, cmd.Start())
	go func() {
		defer close(p.done)
		_ = cmd.Wait() // ProcessState has the result.
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			out := p.output()
			t.Logf("%s has printed:\n%s", cmd.Path, out[max(0, len(out)-4000):])
		}
	})
	return p
}

func (p *process) kill() {
	select {
	case <-p.done:
	default:
		_ = syscall.Kill(-p.Process.Pid, syscall.SIGKILL) // The process may have just exited.
		<-p.done
	}
}

func (p *process) output() string {
	b, _ := os.ReadFile(p.log)
	return string(b)
}

// awaitOutput waits until the program has printed a text.
func (p *process) awaitOutput(t testing.TB, text string) {
	t.Helper()
	poll.Eventually(t, fmt.Sprintf("%s to print %q", p.Path, text), func() bool {
		select {
		case <-p.done:
			assertContains(t, p.output(), text)
			return true
		default:
			return strings.Contains(p.output(), text)
		}
	})
}

func assertContains(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("want %q in the output, got:\n%s", part, text)
		}
	}
}

// javaArgs returns the arguments of java that run a source file in testdata with ZooKeeper's client and Curator.
func javaArgs(name string, args ...string) []string {
	var path []string
	for _, jar := range []string{"slf4j-nop", "zookeeper", "curator-client", "curator-framework", "curator-recipes", "guava"} {
		path = append(path, jarDir+jar+".jar")
	}
	return append([]string{"-XX:TieredStopAtLevel=1", "-cp", strings.Join(path, ":"), filepath.Join("testdata", name)}, args...)
}
