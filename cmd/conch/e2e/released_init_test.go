//go:build linux

package e2e

import (
	"archive/zip"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/tier"
)

// initSample has the directory that "conch init --dir DIR --ports 17200,17201 127.0.0.1" of version 1.7.0 created, with the data
// directory as an archive. The other files are the output of conch access and conch certs ca. Users keep such files for the life of a
// cluster, so the sample must never change.
const initSample = "testdata/init-1.7.0"

// TestDirectoryFromInitOfVersion170KeepsItsSettingsCAAndURLs starts today's binary as the package's service and as conch init would.
func TestDirectoryFromInitOfVersion170KeepsItsSettingsCAAndURLs(t *testing.T) {
	t.Parallel()
	f := newForegroundNodes(t)
	dir := filepath.Join(f.dir, "node")
	relocate := strings.NewReplacer("DIR", dir, ":17200", fmt.Sprint(":", f.ports[0]), ":17201", fmt.Sprint(":", f.ports[1]))
	archive, err := zip.OpenReader(filepath.Join(initSample, "data.zip"))
	must(t, err)
	defer archive.Close()
	must(t, os.CopyFS(dir, archive))
	for _, name := range []string{"conch.toml", "secret"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(relocate.Replace(fileText(initSample, name))), 0o600))
	}
	run := func(urlFile, words string) commandResult {
		url := strings.TrimSpace(relocate.Replace(fileText(initSample, urlFile)))
		return runConch(timeoutContext(t, time.Minute), "", []string{"CONCH_URL=" + url}, strings.Fields(words)...)
	}
	checkCluster := func() {
		t.Helper()
		f.awaitHealthy("node", 1)
		if got, want := f.on("node", "certs", "ca"), strings.TrimSpace(fileText(initSample, "ca.pem")); got != want {
			t.Fatalf("the secret yields the CA\n%s\nwant the release's CA\n%s", got, want)
		}
		if got := run("client.url", "kv get billing/rate --raw"); got.out != "19" {
			t.Fatalf("with the client's URL, conch kv get printed %q and %q, want the value 19", got.out, got.errors)
		}
		const releasedToken = 66627735991092
		got := run("client.url", "lock billing/x -- printenv CONCH_TOKEN")
		if token, _ := strconv.ParseUint(strings.TrimSpace(got.out), 10, 64); token <= releasedToken {
			t.Errorf("conch lock printed %q and %q, want a token above the release's %d", got.out, got.errors, releasedToken)
		}
		must(t, run("on-call.url", "locks history billing/x").err())
		for urlFile, words := range map[string]string{"client.url": "kv put other/rate 1", "on-call.url": "auth credential create eve"} {
			if got := run(urlFile, words); got.code == 0 || !strings.Contains(got.errors, " may not ") {
				t.Errorf("with %s, conch %s exited with code %d and printed %q, want a denial", urlFile, words, got.code, got.errors)
			}
		}
	}

	service := exec.CommandContext(t.Context(), binary, "serve", "--config", filepath.Join(dir, "conch.toml"))
	service.Stderr = t.Output()
	must(t, service.Start())
	stop := func() {
		_ = service.Process.Kill()
		_ = service.Wait()
	}
	defer stop()
	checkCluster()
	stop()
	f.start("init", "node", "n1", "", "127.0.0.1")
	checkCluster()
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
	run := func(program, variable, words string) string {
		t.Helper()
		cmd := exec.CommandContext(timeoutContext(t, time.Minute), program, strings.Fields(words)...)
		cmd.Dir, cmd.Env, cmd.Stderr = f.dir, append(os.Environ(), variable), t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v failed: %v", cmd, err)
		}
		return strings.TrimSpace(string(out))
	}
	oldURL := run(old, "CONCH_CONFIG=n1/conch.toml", "access old/app --hosts "+strings.Join(withPort(hosts, f.ports[0]), ","))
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
	run(old, "CONCH_URL="+newURL, "lock new/x -- true")
}

func withPort(hosts []string, port int) (addresses []string) {
	for _, host := range hosts {
		addresses = append(addresses, fmt.Sprint(host, ":", port))
	}
	return addresses
}
