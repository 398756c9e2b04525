//go:build linux

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// foregroundNodes runs conch init and conch join with --dir. A directory stands for a machine, and 127.0.0.x for its address.
type foregroundNodes struct {
	t     *testing.T
	dir   string
	ports []int
	// program is the binary of the nodes that start from now on.
	program string
}

func newForegroundNodes(t *testing.T) *foregroundNodes {
	ports, err := cluster.FreePorts(2)
	must(t, err)
	return &foregroundNodes{t, t.TempDir(), ports, binary}
}

func (f *foregroundNodes) command(ctx context.Context, verb, machine, name, secret string, hosts []string) *exec.Cmd {
	args := []string{verb, "--dir", machine, "--name", name, "--ports", fmt.Sprintf("%d,%d", f.ports[0], f.ports[1])}
	cmd := exec.CommandContext(ctx, f.program, slices.Concat(args, hosts)...)
	cmd.Dir, cmd.Stdin, cmd.SysProcAttr = f.dir, strings.NewReader(secret), cluster.ProcessAttributes()
	return cmd
}

// start runs a node until the test ends or calls kill.
func (f *foregroundNodes) start(verb, machine, name, secret string, hosts ...string) (kill func()) {
	var output strings.Builder
	cmd := f.command(f.t.Context(), verb, machine, name, secret, hosts)
	cmd.Stdout, cmd.Stderr = &output, &output
	must(f.t, cmd.Start())
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	f.t.Cleanup(func() {
		kill()
		if f.t.Failed() {
			f.t.Logf("conch %s on %s printed:\n%s", verb, machine, &output)
		}
	})
	return kill
}

// checkRefused checks that a command fails with a usage error.
func (f *foregroundNodes) checkRefused(want, verb, machine, name, secret string, hosts ...string) {
	f.t.Helper()
	cmd := f.command(timeoutContext(f.t, 10*time.Second), verb, machine, name, secret, hosts)
	if output, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 64 || !strings.Contains(string(output), want) {
		f.t.Errorf("conch %s on %s ended with %v and %q, want exit code 64 and %q", verb, machine, cmd.ProcessState, output, want)
	}
}

// on runs a command as the owner of a node, and returns its output.
func (f *foregroundNodes) on(machine string, args ...string) (out string) {
	f.t.Helper()
	waitForSuccess(f.t, fmt.Sprint("conch ", args, " on ", machine), func() error {
		got := runConch(timeoutContext(f.t, time.Minute), f.dir, []string{"CONCH_CONFIG=" + machine + "/conch.toml"}, args...)
		out = strings.TrimSpace(got.out)
		return got.err()
	})
	return out
}

func (f *foregroundNodes) awaitHealthy(machine string, nodes int) {
	f.t.Helper()
	waitFor(f.t, "the settings of "+machine, func() bool { return fileText(f.dir, machine, "conch.toml") != "" })
	want := fmt.Sprintf("%d of %[1]d node", nodes)
	waitFor(f.t, want+"s healthy on "+machine, func() bool { return strings.Contains(f.on(machine, "status", "--check"), want) })
}

// awaitRecorded waits until a cluster is healthy, and a node's data directory lists its members.
func (f *foregroundNodes) awaitRecorded(machine string, nodes int) {
	f.t.Helper()
	f.awaitHealthy(machine, nodes)
	f.awaitMembersFile(machine, nodes)
}

// awaitRestoredNode waits until a restored node serves alone. Its cluster is not healthy while the other listed nodes are missing.
func (f *foregroundNodes) awaitRestoredNode(machine string) {
	f.t.Helper()
	waitFor(f.t, "the settings of "+machine, func() bool { return fileText(f.dir, machine, "conch.toml") != "" })
	waitFor(f.t, "the restored node to serve", func() bool { return strings.Contains(f.on(machine, "status"), "1 of 1 node healthy") })
	f.awaitMembersFile(machine, 1)
}

// awaitMembersFile waits until a node's data directory lists the given number of members, which it does within a second.
func (f *foregroundNodes) awaitMembersFile(machine string, nodes int) {
	f.t.Helper()
	waitFor(f.t, "the file of members on "+machine, func() bool {
		return strings.Count(fileText(f.dir, machine+"/data/members"), `"name"`) == nodes
	})
}

func (f *foregroundNodes) secretOf(machine string) string {
	text, err := os.ReadFile(filepath.Join(f.dir, machine, "secret"))
	must(f.t, err)
	return string(text)
}

// lock runs a command under a lock, with nothing but a URL.
func (f *foregroundNodes) lock(url, name string) error {
	return runConch(timeoutContext(f.t, time.Minute), "", []string{"CONCH_URL=" + url}, "lock", name, "--", "true").err()
}

func TestOneSecretAndOneURLLastThroughGrowthReplacementAndRestore(t *testing.T) {
	tier.Require(t, tier.CI, "waits until the cluster replaces a dead node")
	t.Parallel()
	f, hosts := newForegroundNodes(t), []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}
	killA := f.start("init", "a", "n1", "", hosts[0])
	f.awaitHealthy("a", 1)
	secret, url := f.secretOf("a"), f.on("a", "access", "billing/app")
	must(t, f.lock(url, "billing/x"))
	if f.lock(url, "other/x") == nil {
		t.Error("the URL of billing/app may acquire other/x")
	}

	killB, killC := f.start("join", "b", "n2", secret, hosts...), f.start("join", "c", "n3", secret, hosts...)
	f.awaitHealthy("b", 3)
	report := f.on("b", "auth", "report")
	if !strings.Contains(report, "other/x") {
		t.Errorf("the report on another node is %q, want the denial of other/x", report)
	}
	f.on("b", "members", "ok-to-stop", "n2")
	if after := f.on("b", "auth", "report"); after != report {
		t.Errorf("after a stop check on a node, the report is %q, want no new denial since %q", after, report)
	}
	killC()
	f.on("b", "auth", "report")
	killD := f.start("join", "d", "n3", secret, hosts[0], hosts[1], "127.0.0.5")
	f.awaitHealthy("d", 3)

	f.on("d", "snapshot", "save", "backup")
	killA()
	killB()
	killD()
	f.on("d", "snapshot", "restore", "backup", "--data-dir", "e/data", "--name", "n1", "--peer", fmt.Sprint(hosts[0], ":", f.ports[1]))
	for i, machine := range []string{"e", "f", "g"} {
		f.start("join", machine, fmt.Sprint("n", i+1), secret, hosts...)
	}
	f.awaitHealthy("g", 3)
	must(t, f.lock(url, "billing/x"))
}

func TestInitAndJoinNeverTakeOverOrSplitACluster(t *testing.T) {
	t.Parallel()
	f, hosts := newForegroundNodes(t), []string{"127.0.0.2", "127.0.0.3"}
	kill := f.start("init", "a", "n1", "", hosts[0])
	f.awaitRecorded("a", 1)
	secret := f.secretOf("a")
	f.checkRefused("run conch join with that cluster's secret", "init", "b", "n2", "", hosts...)
	f.checkRefused("has another cluster secret", "join", "b", "n2", certificates.NewSecret(), hosts...)
	f.checkRefused("the cluster secret is missing", "join", "b", "n2", "", hosts...)
	f.checkRefused("--name n2 n1=127.0.0.2 n2=127.0.0.3", "join", "b", "n1", secret, hosts[1], hosts[0])
	if _, err := os.Stat(filepath.Join(f.dir, "b")); err == nil {
		t.Error("a refused command has created its directory")
	}

	kill()
	f.checkRefused("belongs to a cluster with another secret", "join", "a", "n1", certificates.NewSecret(), hosts[0])
	f.checkRefused("this machine has node n1", "join", "a", "n2", secret, hosts[1], hosts[0])
	f.start("init", "a", "n1", "", hosts[0])
	f.awaitHealthy("a", 1)
	if f.secretOf("a") != secret {
		t.Error("a repeated conch init has changed the secret")
	}
}

func TestOwnerOfNodeAdministersItsCellsWithoutCredential(t *testing.T) {
	tier.Require(t, tier.CI, "runs a dozen commands")
	t.Parallel()
	f := newForegroundNodes(t)
	f.start("init", "a", "n1", "", "127.0.0.2")
	f.awaitHealthy("a", 1)
	f.on("a", "cells", "create", "team", "--out", "team.token")
	f.on("a", "--cell", "team", "kv", "put", "k", "value")
	must(t, f.lock(f.on("a", "--cell", "team", "access", "billing/app"), "billing/x"))
	f.on("a", "--cell", "team", "snapshot", "save", "team.backup")
	f.on("a", "cells", "create", "copy", "--from", "team.backup", "--out", "copy.token")
	if got := f.on("a", "--cell", "copy", "kv", "get", "k"); got != "value" {
		t.Errorf("the restored cell has the value %q, want \"value\"", got)
	}
	for _, line := range []string{"locks ls", "hash", "certs ca"} {
		f.on("a", strings.Fields(line)...)
	}
	got := runConch(t.Context(), f.dir, []string{"CONCH_CONFIG=a/conch.toml"}, "lock", "x", "--", "true")
	if got.code == 0 || !strings.Contains(got.errors, "conch access") {
		t.Errorf("conch lock without a URL gives %v, want an error that names conch access", got)
	}
}

func TestInitRefusesANodeThatWouldBeOpen(t *testing.T) {
	t.Parallel()
	f := newForegroundNodes(t)
	f.checkRefused("unset CONCH_INSECURE", "init", "a", "n1", "", "--insecure", "127.0.0.2")
	must(t, os.WriteFile(filepath.Join(f.dir, "conch.toml"), []byte("insecure = true\n"), 0o600))
	f.checkRefused("remove insecure from", "init", ".", "n1", "", "127.0.0.2")
}

func TestNodeRefusesASecretThatAllUsersCanRead(t *testing.T) {
	t.Parallel()
	f := newForegroundNodes(t)
	file := filepath.Join(f.dir, "secret")
	must(t, os.WriteFile(file, []byte(certificates.NewSecret()), 0o600))
	kill := f.start("join", ".", "n1", "", "127.0.0.2")
	f.awaitHealthy(".", 1)
	kill()
	must(t, os.Chmod(file, 0o644))
	f.checkRefused("chmod 600", "join", ".", "n1", "", "127.0.0.2")
	got := runConch(timeoutContext(t, 10*time.Second), f.dir, nil, "serve", "--config", "conch.toml")
	if got.code != 64 || !strings.Contains(got.errors, "chmod 600") {
		t.Errorf("conch serve gives %v, want exit code 64 and the advice chmod 600", got)
	}
}

func TestInterruptedPromptRestoresEcho(t *testing.T) {
	t.Parallel()
	_, terminal := openPseudoTerminal(t)
	defer terminal.Close()
	echoes := func() bool {
		settings, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
		must(t, err)
		return settings.Lflag&unix.ECHO != 0
	}
	cmd := newForegroundNodes(t).command(timeoutContext(t, time.Minute), "join", "a", "n1", "", []string{"127.0.0.2"})
	cmd.Stdin = terminal
	must(t, cmd.Start())
	waitFor(t, "the prompt to turn off echo", func() bool { return !echoes() })
	must(t, cmd.Process.Signal(os.Interrupt))
	if err := cmd.Wait(); err == nil {
		t.Error("the interrupted command has succeeded, want a failure")
	}
	if !echoes() {
		t.Error("the terminal has no echo after the interrupted command, want echo")
	}
}

func TestErrorOnNodeSaysHowToAdministerIt(t *testing.T) {
	tier.Require(t, tier.CI, "waits for a timeout")
	t.Parallel()
	f, hosts, secret := newForegroundNodes(t), []string{"127.0.0.2", "127.0.0.3"}, certificates.NewSecret()
	f.start("join", "a", "n1", secret, hosts...)
	f.start("join", "b", "n2", secret, hosts...)
	f.awaitHealthy("a", 2)
	f.on("a", "cells", "create", "far", "--on", "n2", "--out", "far.token")
	got := runConch(t.Context(), f.dir, []string{"CONCH_CONFIG=a/conch.toml"}, "--cell", "far", "access", "team/app")
	if want := "on a node that hosts it"; !strings.Contains(got.errors, want) {
		t.Errorf("conch access for a cell on another node gives %v, want the advice %q", got, want)
	}

	testenv.RequireRoot(t, "it runs a command as another user")
	must(t, os.Chmod(filepath.Dir(f.dir), 0o755))
	program, err := os.Open(binary) // Only root can enter the binary's directory.
	must(t, err)
	defer program.Close()
	cmd := exec.CommandContext(t.Context(), "/proc/self/fd/3", "access", "team/app", "--timeout=1s")
	cmd.Dir, cmd.Env, cmd.ExtraFiles = f.dir, []string{"CONCH_CONFIG=a/conch.toml"}, []*os.File{program}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 12345, Gid: 12345}}
	if output, err := cmd.CombinedOutput(); !strings.Contains(string(output), "use sudo") {
		t.Errorf("conch access as another user ends with %v and %q, want the advice to use sudo", err, output)
	}
}

// The package asks the new binary before an upgrade restarts the node.
func TestExposureCheckNamesEveryOpenCell(t *testing.T) {
	tier.Require(t, tier.CI, "runs a dozen commands")
	t.Parallel()
	c := startCluster(t)
	n, dir := c.Nodes()[0], t.TempDir()
	run := func(args ...string) commandResult {
		return runConch(t.Context(), dir, []string{"CONCH_DATA_DIR=" + n.Data}, args...)
	}
	must(t, run("certs", "create", "--dir", ".", "--node", "n1=127.0.0.1").err())
	must(t, run("cells", "create", "team").err())
	check := strings.Fields("serve --check-exposure --listen-client 192.0.2.1:7654 " +
		"--cert n1.pem --key n1.key --cacert nodes-ca.pem")
	if got := run(check...); got.code != 64 || !strings.Contains(got.errors, "default, team") {
		t.Errorf("with two open cells, the check gives %v, want exit code 64 and both names", got)
	}
	must(t, run(append(check, "--insecure")...).err())
	must(t, run("auth", "enable", "--now", "--out", "admin.token").err())
	must(t, run(check...).err())
}
