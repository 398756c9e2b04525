package e2e

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/sdk"
)

// binary is the conch program under test.
var binary string

// testBinary is the path of this test binary, which some tests start as a client.
var testBinary, _ = os.Executable()

func TestMain(m *testing.M) {
	if os.Getenv(asWriter) != "" {
		os.Exit(writer()) // this program is the child of a conch lock, see paused_holder_test.go
	}
	if os.Getenv(asClient) != "" {
		os.Exit(goClient()) // it plays the part of the Go client, see clients_test.go
	}
	testenv.Reset()
	if err := buildAndRun(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// minParallel is the lowest default of -parallel. The tests mostly wait, so the number of CPUs is too low a default.
const minParallel = 6

// buildAndRun builds conch and runs the tests. The build has no timeout: its duration depends on the build cache.
func buildAndRun(m *testing.M) error {
	// The command line is parsed later, and overrides this value.
	if err := flag.Set("test.parallel", strconv.Itoa(max(minParallel, runtime.GOMAXPROCS(0)))); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "conch-e2e-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if binary, err = cluster.Build(context.Background(), dir); err != nil {
		return err
	}
	if binary, err = filepath.Abs(binary); err != nil { // Tests run it in other directories.
		return err
	}
	m.Run() // The test binary exits with this result when TestMain returns.
	return nil
}

// start starts three nodes that are killed at the end of the test. What they
// logged is shown when it failed.
func start(t *testing.T) *cluster.Cluster {
	t.Helper()
	c := prepare(t)
	startAll(t, c)
	return c
}

// prepare makes a cluster of which nothing runs yet.
func prepare(t *testing.T) *cluster.Cluster {
	t.Helper()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	closing(t, c)
	return c
}

// closing kills what runs of a cluster at the end of the test, which fails when a
// node has panicked or raced, whether anybody noticed or not.
func closing(t *testing.T, c *cluster.Cluster) {
	t.Cleanup(func() {
		c.Close()
		judge(t, c.Nodes())
	})
}

// judge fails the test when a node has crashed, and shows the logs when the test failed.
func judge(t *testing.T, nodes []*cluster.Node) {
	for _, n := range nodes {
		found, err := n.Crashes()
		if err != nil {
			t.Error(err)
		}
		for _, crash := range found {
			t.Errorf("%s has crashed:\n%s", n.Name, crash)
		}
	}
	if !t.Failed() {
		return
	}
	for _, n := range nodes {
		log, _ := os.ReadFile(n.LogFile)
		if len(log) > 8<<10 {
			log = log[len(log)-8<<10:]
		}
		t.Logf("the log of %s ends with:\n%s", n.Name, log)
	}
}

func startAll(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	if err := c.Start(within(t, time.Minute)); err != nil {
		t.Fatal(err)
	}
	if err := c.Healthy(within(t, time.Minute)); err != nil {
		t.Fatal(err)
	}
}

// within is a context that ends with the test, or earlier. An idle machine does within d
// what it is for.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.ScaleTimeout(d))
	t.Cleanup(cancel)
	return ctx
}

// dial is a client of the cluster that is closed at the end of the test.
func dial(t *testing.T, c *cluster.Cluster) *sdk.Client {
	t.Helper()
	client, err := sdk.Dial(within(t, 10*time.Second), sdk.Config{Endpoints: c.Endpoints(), Name: "e2e"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// shellStatus is the exit status that a script sees: 128+n after a death by signal n.
func shellStatus(p *os.ProcessState) int {
	if status, ok := p.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return p.ExitCode()
}

// outcome is how a conch command ended.
type outcome struct {
	code        int
	out, errors string
}

// err returns nil if the command succeeded, and otherwise its exit code and error output.
func (o outcome) err() error {
	if o.code != 0 {
		return fmt.Errorf("exit code %d: %s", o.code, o.errors)
	}
	return nil
}

// conch runs the program to its end.
func conch(ctx context.Context, dir string, env []string, args ...string) outcome {
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	var out, complaints bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaints
	err := cmd.Run()
	if cmd.ProcessState == nil {
		return outcome{code: -1, errors: err.Error()} // it did not start: the time was over, say
	}
	o := outcome{code: shellStatus(cmd.ProcessState), out: out.String(), errors: complaints.String()}
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		o.code, o.errors = -1, err.Error()
	}
	return o
}

// endpoints are the flag that names the nodes.
func endpoints(c *cluster.Cluster) string { return "--endpoints=" + strings.Join(c.Endpoints(), ",") }

// sameState waits until every node has told its hash and fails unless all are
// the same.
func sameState(t *testing.T, c *cluster.Cluster, client *sdk.Client) {
	t.Helper()
	ctx := within(t, 30*time.Second)
	if err := c.Healthy(ctx); err != nil {
		t.Fatal(err)
	}
	for {
		h, err := client.Hash(ctx)
		complete := err == nil
		for _, n := range h.Nodes {
			complete = complete && n.Error == ""
		}
		switch {
		case complete && h.Equal:
			return
		case complete:
			t.Fatalf("the nodes have different states: %+v", h.Nodes)
		}
		select {
		case <-ctx.Done():
			t.Fatalf("not every node told its hash: %+v: %v", h.Nodes, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// said checks what a node wrote to standard error.
func said(t *testing.T, n *cluster.Node, wants ...string) {
	t.Helper()
	last, err := n.LastPlainMessage()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range wants {
		if !strings.Contains(last, want) {
			t.Errorf("%s does not say %q: %s", n.Name, want, last)
		}
	}
}
