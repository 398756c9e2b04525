//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/tier"
)

// storedInit describes the directory that conch init of a release has created.
type storedInit struct {
	Dir       string // the path of the directory in its settings
	Ports     []int  // the client port and the peer port in the settings and the URLs
	CA        string // the output of conch certs ca
	ClientURL string // for the names under billing/
	OnCallURL string
	Token     uint64 // a fencing token that the release has granted
}

// recordInit stores the directory of conch init as node, with its settings, its secret and a key.
func recordInit(r *recording) any {
	t, f := r.t, newForegroundNodes(r.t)
	f.dir, f.program = r.dir, r.program
	kill := f.start("init", "node", "n1", "", "127.0.0.1")
	defer kill()
	f.awaitHealthy("node", 1)
	const admin = "CONCH_CONFIG=node/conch.toml"
	expected := storedInit{
		Dir: r.path("node"), Ports: f.ports, CA: f.runProgram(r.program, admin, "certs ca"),
		ClientURL: f.runProgram(r.program, admin, "access billing/app"),
		OnCallURL: f.runProgram(r.program, admin, "access ann --role on-call"),
	}
	f.runProgram(r.program, "CONCH_URL="+expected.ClientURL, "kv put billing/rate 19")
	_, err := fmt.Sscan(f.runProgram(r.program, "CONCH_URL="+expected.ClientURL, "lock billing/x -- printenv CONCH_TOKEN"), &expected.Token)
	must(t, err)
	return expected
}

// runProgram runs a binary with one more environment variable, and returns its output. The command must succeed.
func (f *foregroundNodes) runProgram(program, variable, words string) string {
	f.t.Helper()
	cmd := exec.CommandContext(timeoutContext(f.t, time.Minute), program, strings.Fields(words)...)
	cmd.Dir, cmd.Env, cmd.Stderr = f.dir, append(os.Environ(), "CONCH_TIMEOUT=1m", "CONCH_TTL=1m", variable), f.t.Output()
	out, err := cmd.Output()
	if err != nil {
		f.t.Fatalf("%v failed: %v", cmd, err)
	}
	return strings.TrimSpace(string(out))
}

// TestDirectoryFromInitOfReleaseKeepsItsSettingsCAAndURLs starts today's binary as the package's service and as conch init would.
func TestDirectoryFromInitOfReleaseKeepsItsSettingsCAAndURLs(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node on the data of each release")
	t.Parallel()
	forEachStoredRelease(t, "init", func(s *storedData, want storedInit) {
		t, f := s.t, newForegroundNodes(s.t)
		f.dir = s.dir
		relocate := strings.NewReplacer(want.Dir, s.path("node"),
			fmt.Sprint(":", want.Ports[0]), fmt.Sprint(":", f.ports[0]), fmt.Sprint(":", want.Ports[1]), fmt.Sprint(":", f.ports[1]))
		settings := s.path("node/conch.toml")
		must(t, os.WriteFile(settings, []byte(relocate.Replace(fileText(settings))), 0o600))
		want.ClientURL, want.OnCallURL = relocate.Replace(want.ClientURL), relocate.Replace(want.OnCallURL)

		service := exec.CommandContext(t.Context(), binary, "serve", "--config", settings)
		service.Stderr = t.Output()
		must(t, service.Start())
		stop := func() {
			_ = service.Process.Kill()
			_ = service.Wait()
		}
		defer stop()
		want.check(f)
		stop()
		f.start("init", "node", "n1", "", "127.0.0.1")
		want.check(f)
	})
}

func (want storedInit) check(f *foregroundNodes) {
	t := f.t
	t.Helper()
	f.awaitHealthy("node", 1)
	if got := f.on("node", "certs", "ca"); got != want.CA {
		t.Fatalf("the secret yields the CA\n%s\nwant the release's CA\n%s", got, want.CA)
	}
	if got := f.runProgram(binary, "CONCH_URL="+want.ClientURL, "kv get billing/rate --raw"); got != "19" {
		t.Fatalf("with the client's URL, conch kv get printed %q, want the value 19", got)
	}
	got := f.runProgram(binary, "CONCH_URL="+want.ClientURL, "lock billing/x -- printenv CONCH_TOKEN")
	if token, _ := strconv.ParseUint(got, 10, 64); token <= want.Token {
		t.Errorf("conch lock printed %q, want a token above the release's %d", got, want.Token)
	}
	f.runProgram(binary, "CONCH_URL="+want.OnCallURL, "locks history billing/x")
	for url, words := range map[string]string{want.ClientURL: "kv put other/rate 1", want.OnCallURL: "auth credential create eve"} {
		got := runConch(timeoutContext(t, time.Minute), "", []string{"CONCH_URL=" + url, "CONCH_TIMEOUT=1m"}, strings.Fields(words)...)
		if got.code == 0 || !strings.Contains(got.errors, " may not ") {
			t.Errorf("conch %s exited with code %d and printed %q, want a denial", words, got.code, got.errors)
		}
	}
}

// TestClusterWithSecretSurvivesRollingUpgradeAndRollback has the newest release create a cluster. Nodes of both versions must accept
// each other, also when they join, and each version must accept the other's URLs.
func TestClusterWithSecretSurvivesRollingUpgradeAndRollback(t *testing.T) {
	tier.Require(t, tier.CI, "restarts the nodes of a cluster")
	t.Parallel()
	old := released.Newest().NeedProgram(t)
	f, hosts := newForegroundNodes(t), []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}
	f.program = old
	kill := map[string]func(){"n1": f.start("init", "n1", "n1", "", hosts[0])}
	f.awaitHealthy("n1", 1)
	secret := f.secretOf("n1")
	oldURL := f.runProgram(old, "CONCH_CONFIG=n1/conch.toml", "access old/app --hosts "+strings.Join(withPort(hosts, f.ports[0]), ","))
	start := func(name, program string, members int) {
		t.Helper()
		if kill[name] != nil {
			kill[name]()
		}
		f.program = program
		kill[name] = f.start("join", name, name, secret, hosts[:members]...)
		f.awaitHealthy(name, members)
		f.on(name, "leader", "transfer", name)
		must(t, f.lock(oldURL, "old/x"))
	}
	start("n2", binary, 2) // A leader of the release admits a current node,
	start("n3", old, 3)    // and a current leader admits a node of the release.
	start("n1", binary, 3)
	newURL := f.on("n1", "access", "new/app")
	start("n1", old, 3)
	f.runProgram(old, "CONCH_URL="+newURL, "lock new/x -- true")
}

func withPort(hosts []string, port int) (addresses []string) {
	for _, host := range hosts {
		addresses = append(addresses, fmt.Sprint(host, ":", port))
	}
	return addresses
}
