package cli

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestCommandsFindLocalNodeThroughConfigFile checks that commands on a node's machine find the node through its
// configuration file, and that the first administrator is created through the socket in its data directory. A reset must
// find that directory too.
func TestCommandsFindLocalNodeThroughConfigFile(t *testing.T) {
	dir := t.TempDir()
	settings := filepath.Join(dir, "conch.toml")
	endpoint := fmt.Sprint("127.0.0.1:", freePort(t))
	text := fmt.Sprintf("data-dir = %q\nlisten-client = %q\nlisten-peer = \"127.0.0.1:%d\"\nadmin-by-socket = true\n",
		filepath.Join(dir, "data"), endpoint, freePort(t))
	if err := os.WriteFile(settings, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	here := func(args ...string) *exec.Cmd {
		cmd := conchCommand(args...)
		cmd.Env = append(cmd.Env, "CONCH_CONFIG="+settings, "XDG_CONFIG_HOME="+dir, "HOME="+dir)
		return cmd
	}
	must := func(args ...string) string {
		t.Helper()
		got := runToExit(t, here(args...))
		if got.code != 0 {
			t.Fatalf("conch %s: got %v, want exit code 0", strings.Join(args, " "), got)
		}
		return got.out
	}
	serve := func() (stop func()) {
		t.Helper()
		node := here("serve")
		out, err := node.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		if line, err := bufio.NewReader(out).ReadString('\n'); !strings.HasPrefix(line, "ready ") {
			t.Errorf("conch serve printed %q, error %v, want a line that starts with \"ready \"", line, err)
		}
		return func() {
			_ = node.Process.Signal(syscall.SIGTERM)
			if err := node.Wait(); err != nil {
				t.Errorf("conch serve ended with %v after SIGTERM, want exit code 0", err)
			}
		}
	}
	stop := serve()
	if status := must("status"); !strings.Contains(status, "led by n1") {
		t.Errorf("conch status printed %q, want \"led by n1\" in it", status)
	}
	must("cells", "create", "billing")
	must("--cell", "billing", "kv", "put", "card", "4111")
	first, second := filepath.Join(dir, "first"), filepath.Join(dir, "second")
	if got := runToExit(t, here("auth", "enable", "--out", first)); got.code != 0 || !strings.Contains(got.err, "--listen-metrics") {
		t.Fatalf("conch auth enable: got %v, want exit code 0 and %q in stderr", got, "--listen-metrics")
	}
	if who := must("auth", "whoami", "--credential-file", first); !strings.Contains(who, "admin, ") {
		t.Errorf("conch auth whoami printed %q, want the identity admin", who)
	}
	readCard := []string{"--endpoints", endpoint, "--cell", "billing", "kv", "get", "card"}
	if got := runToExit(t, here(readCard...)); got.code != 1 || !strings.Contains(got.err, "anonymous may not") {
		t.Errorf("reading another cell without a credential: got %v, want a denial for anonymous", got)
	}
	must(append(readCard, "--credential-file", first)...)
	lasting := filepath.Join(dir, "lasting")
	must("auth", "credential", "create", "cron", "--out", lasting) // the client of the socket needs no credential
	if who := must("auth", "whoami", "--credential-file", lasting); strings.Contains(who, "expires") {
		t.Errorf("conch auth whoami printed %q, want a token that does not expire", who)
	}
	stop()
	must("auth", "reset", "--out", second)
	stop = serve()
	defer stop()
	waitUntil(t, "the new token is accepted", func() bool {
		return runToExit(t, here("auth", "whoami", "--credential-file", second)).code == 0
	})
	if got := runToExit(t, here("auth", "whoami", "--credential-file", first)); got.code == 0 {
		t.Errorf("auth whoami with the access token from before auth reset: got %v, want a nonzero exit code", got)
	}
}
