package zookeeper

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

var (
	// excludedGoTests lists the tests of Go's zk that do not apply to Conch, with the reasons.
	excludedGoTests = map[string]string{
		"IncrementalReconfig": noReconfig,
		"Reconfig":            noReconfig,
		"GetSetACL":           "it sets an ACL of the scheme ip, which is refused",
	}
	// sampledGoTests lists the tests that the suite compat runs. The other tests belong to the suite third-party.
	sampledGoTests = []string{"Lock", "Multi", "Auth", "ChildWatch"}
)

// portsPerTest covers the largest cluster of the suite: three servers with three ports each.
const portsPerTest = 9

// TestGoZKIntegrationSuitePassesAgainstConch runs the integration tests of the Go zk library, each in its own process and with its own
// servers.
func TestGoZKIntegrationSuitePassesAgainstConch(t *testing.T) {
	dir := t.TempDir()
	suite := buildGoSuite(t, dir)
	tests := strings.Fields(runProgram(t, suite, "-test.list", "^TestIntegration_"))
	if len(tests) < 28 {
		t.Fatalf("the suite has %d tests, want at least 28: %q", len(tests), tests)
	}
	for _, test := range tests {
		name := strings.TrimPrefix(test, "TestIntegration_")
		t.Run(name, func(t *testing.T) {
			if reason := excludedGoTests[name]; reason != "" {
				t.Skip("does not apply to Conch: " + reason)
			}
			if !slices.Contains(sampledGoTests, name) {
				tier.Require(t, tier.ThirdParty, "the suite compat runs only a sample")
			}
			t.Parallel()
			ports := strings.Trim(fmt.Sprint(must[[]int](t)(cluster.FreePorts(portsPerTest))), "[]")
			cmd := exec.CommandContext(timeoutContext(t), suite, "-test.run", "^"+test+"$", "-test.timeout", "280s")
			cmd.Env = append(os.Environ(), "ZOOKEEPER_BIN_PATH="+dir, "RESERVED_PORTS="+ports, "CONCH_BINARY="+must[string](t)(binary()))
			p := startBackground(t, cmd)
			<-p.done
			if !cmd.ProcessState.Success() {
				t.Fatalf("%s ended with %v, want exit code 0", test, cmd.ProcessState)
			}
		})
	}
}

// reservedPortSource is appended to the suite's helper, which otherwise picks random ports that may be in use.
const reservedPortSource = `
func reservedPort(i int) (port int) {
	fmt.Sscan(strings.Fields(os.Getenv("RESERVED_PORTS"))[i], &port)
	return port
}
`

// waitThenPauseSource is appended to the suite's helper, and replaces its wait for a stopped server. The pause lets the client
// notice that its connection has closed. DNSHostProviderReconnect writes immediately after a restart, and a write that the client
// sends on the old connection fails with any server.
const waitThenPauseSource = `
func waitThenPause(wait func() error) error {
	defer time.Sleep(100 * time.Millisecond)
	return wait()
}
`

// buildGoSuite builds the suite and the replacement for zkServer.sh into dir, and returns the path of the suite.
// The tests are unchanged; only the helpers that start and stop their servers are patched.
func buildGoSuite(t *testing.T, dir string) string {
	t.Helper()
	testcache.Disable()
	runProgram(t, "go", "build", "-o", filepath.Join(dir, "zkServer.sh"), "./standin")

	source, suite := filepath.Join(dir, "source"), filepath.Join(dir, "zk.test")
	module := strings.TrimSpace(runProgram(t, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/go-zookeeper/zk"))
	check(t, os.CopyFS(source, os.DirFS(module)))
	helper := string(must[[]byte](t)(os.ReadFile(filepath.Join(source, "server_help_test.go"))))
	assertContains(t, helper, "startPort := ", "startPort + ")
	helper = strings.Replace(helper, "startPort := ", "_ = ", 1)
	helper = regexp.MustCompile(`startPort \+ ([^,\n]+)`).ReplaceAllString(helper, "reservedPort($1)")
	writeFile(t, source, "server_help_test.go", "%s", helper+reservedPortSource+waitThenPauseSource)
	server := string(must[[]byte](t)(os.ReadFile(filepath.Join(source, "server_java_test.go"))))
	assertContains(t, server, "srv.cmd.Wait()")
	writeFile(t, source, "server_java_test.go", "%s", strings.Replace(server, "srv.cmd.Wait()", "waitThenPause(srv.cmd.Wait)", 1))
	runProgram(t, "env", "GOWORK=off", "go", "test", "-C", source, "-vet=off", "-c", "-o", suite) // the copy is in no workspace
	return suite
}
