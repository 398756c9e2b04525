package frontends

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
)

// binary is the path of the conch binary.
var binary string

func TestMain(m *testing.M) {
	testenv.Reset()
	dir, err := os.MkdirTemp("", "compat-frontends-")
	if err == nil {
		binary, err = cluster.Build(context.Background(), dir)
	}
	code := 1
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// requireNodeModule skips the test unless Node and a package of clients/package.json are installed.
func requireNodeModule(t *testing.T, name string) {
	t.Helper()
	programs.Require(t, "node")
	if _, err := os.Stat(filepath.Join("clients/node_modules", name)); err != nil {
		testenv.SkipMissing(t, "%s is not installed: make compat-clients", name)
	}
}

// isolatedCommand returns a command that is killed when the test ends, ignores the user's settings, and does not check for updates.
func isolatedCommand(t *testing.T, env []string, program string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 5*testenv.Timeout) // Some commands run for a whole test.
	t.Cleanup(cancel)
	c := exec.CommandContext(ctx, program, args...)
	c.SysProcAttr = cluster.ProcessAttributes()
	home := t.TempDir()
	c.Env = slices.Concat(programs.Env(),
		[]string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "TMPDIR=" + home, "PYTHONDONTWRITEBYTECODE=1"}, env)
	return c
}

// testCluster is a cluster with the Redis, Consul and Terraform frontends enabled.
type testCluster struct {
	*cluster.Cluster
	t     *testing.T
	admin string // The file with the administrator's access token. Empty if authentication is disabled.
}

func startCluster(t *testing.T, nodes int) *testCluster {
	t.Helper()
	c, err := cluster.New(cluster.Config{
		Binary: binary,
		Dir:    t.TempDir(),
		Nodes:  nodes,
		Args:   []string{"--redis-cell", "default", "--consul-cell", "default"},
	})
	must(t, err)
	t.Cleanup(func() {
		c.Close()
		for _, n := range c.Nodes() {
			if crashes, err := n.Crashes(); len(crashes) > 0 || err != nil {
				t.Errorf("searching the log of %s found the crashes %v and returned the error %v, want neither", n.Name, crashes, err)
			}
		}
	})
	must(t, c.Start(timeoutContext(t)))
	return &testCluster{Cluster: c, t: t}
}

// runConch runs a conch command with the given input, and returns its output.
func (c *testCluster) runConch(input string, args ...string) string {
	c.t.Helper()
	cmd := isolatedCommand(c.t, []string{"CONCH_ENDPOINTS=" + c.Endpoints()[0], "CONCH_CREDENTIAL_FILE=" + c.admin, "CONCH_TIMEOUT=1m"},
		binary, args...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("conch %v failed: %v; output: %s", args, err, out)
	}
	return string(out)
}

const password = "open-sesame"

// startWithAuth starts a node with authentication enabled. It creates an identity with [password] and the role client under a path,
// and returns an access token of that identity.
func startWithAuth(t *testing.T, identity, under string) (c *testCluster, token string) {
	t.Helper()
	c, dir := startCluster(t, 1), t.TempDir()
	c.runConch("", "auth", "enable", "--now", "--out", filepath.Join(dir, "admin"))
	c.admin = filepath.Join(dir, "admin")
	c.runConch(password, "auth", "password", "set", identity)
	c.runConch("", "auth", "grant", "add", "client", identity, "--under", under)
	c.runConch("", "auth", "credential", "create", identity, "--out", filepath.Join(dir, "token"))
	text, err := os.ReadFile(filepath.Join(dir, "token"))
	must(t, err)
	return c, strings.TrimSpace(string(text))
}
