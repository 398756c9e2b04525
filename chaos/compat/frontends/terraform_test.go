package frontends

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/internal/testing/poll"
)

// configuration needs no provider. An apply with a gate says that it has begun, and waits until that file exists.
const configuration = `
terraform {
  backend "http" {}
}
variable "text" { default = "none" }
variable "gate" { default = "." }
resource "terraform_data" "thing" {
  triggers_replace = var.text
  provisioner "local-exec" {
    command = "touch begun; until test -e ${var.gate}; do sleep 0.05; done"
  }
}
resource "terraform_data" "load" {
  input = sensitive(fileexists("load") ? file("load") : "")
}
output "text" { value = terraform_data.thing.triggers_replace }
`

// workplace is a folder with the configuration, whose state is in a cell.
type workplace struct {
	t   *testing.T
	dir string
	env []string
}

func newWorkplace(t *testing.T, c *cell, secret string) *workplace {
	t.Helper()
	address := "http://" + c.Endpoints()[0] + "/terraform/team/prod"
	w := &workplace{t: t, dir: t.TempDir(), env: []string{
		"TF_HTTP_ADDRESS=" + address, "TF_HTTP_LOCK_ADDRESS=" + address, "TF_HTTP_UNLOCK_ADDRESS=" + address,
		"TF_HTTP_USERNAME=ann", "TF_HTTP_PASSWORD=" + secret, "TF_INPUT=0", "TF_CLI_ARGS=-no-color",
	}}
	w.write("main.tf", configuration)
	w.run("init")
	return w
}

func (w *workplace) write(file, text string) {
	w.t.Helper()
	must(w.t, os.WriteFile(filepath.Join(w.dir, file), []byte(text), 0o600))
}

func (w *workplace) command(args ...string) *exec.Cmd {
	cmd := foreign(w.t, w.env, "tofu", args...)
	cmd.Dir = w.dir
	return cmd
}

func (w *workplace) run(args ...string) string {
	w.t.Helper()
	out, err := w.command(args...).CombinedOutput()
	if err != nil {
		w.t.Fatalf("tofu %v: %v: %.3000s", args, err, out)
	}
	return string(out)
}

// begin starts an apply, and returns a function that waits for its end and returns its output.
func (w *workplace) begin(args ...string) (wait func() (string, error)) {
	w.t.Helper()
	var out bytes.Buffer
	cmd := w.command(append([]string{"apply", "-auto-approve"}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // with its provisioner
	must(w.t, cmd.Start())
	return func() (string, error) { err := cmd.Wait(); return out.String(), err }
}

func (w *workplace) awaitBegun() {
	w.t.Helper()
	poll.Eventually(w.t, "the provisioner", func() bool { return os.Remove(filepath.Join(w.dir, "begun")) == nil })
}

// refused returns the id of the lock that keeps a plan from running.
func (w *workplace) refused() string {
	w.t.Helper()
	out, err := w.command("plan").CombinedOutput()
	id := regexp.MustCompile(`already locked:\s+ID=(\S+)`).FindSubmatch(out)
	if err == nil || id == nil {
		w.t.Fatalf("a plan beside an apply: %v: %s", err, out)
	}
	return string(id[1])
}

func TestTofuRunsAtOnce(t *testing.T) {
	need(t, "tofu")
	c, token := guarded(t, "ann", "terraform/team")
	a, b := newWorkplace(t, c, password), newWorkplace(t, c, token)
	first := a.begin("-var", "text=first", "-var", "gate=open")
	a.awaitBegun()
	if id, shown := b.refused(), c.conch("", "locks", "show", "terraform/team/prod", "-o", "json"); !strings.Contains(shown, id) {
		t.Errorf("the lock %s is not shown: %s", id, shown)
	}
	second := b.begin("-var", "text=second", "-lock-timeout=3m")
	a.write("open", "")
	if out, err := first(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := second(); err != nil || !strings.Contains(out, `"first" -> "second"`) {
		t.Fatalf("the second run has not begun with the state of the first: %v: %s", err, out)
	}
	if got := c.conch("", "kv", "get", "terraform/team/prod"); !strings.Contains(got, `"second"`) {
		t.Errorf("the state: %s", got)
	}
}

func TestTofuForceUnlock(t *testing.T) {
	long(t)
	need(t, "tofu")
	c := start(t, 1)
	a, b := newWorkplace(t, c, password), newWorkplace(t, c, password)
	hanging := a.begin("-var", "text=stale", "-var", "gate=open")
	a.awaitBegun()
	id := b.refused()
	if out, err := b.command("force-unlock", "-force", "another-id").CombinedOutput(); err == nil {
		t.Errorf("unlocked with another id: %s", out)
	}
	b.run("force-unlock", "-force", id)
	b.run("apply", "-auto-approve", "-var", "text=fresh")
	a.write("open", "")
	if out, err := hanging(); err == nil || !strings.Contains(out, "errored.tfstate") {
		t.Errorf("the run that has lost its lock: %v: %s", err, out)
	}
	if got, audit := b.run("output", "-raw", "text"), c.conch("", "audit"); got != "fresh" || !strings.Contains(audit, "force-unlock of "+id) {
		t.Errorf("the state has %q, and the audit %s", got, audit)
	}
}

// TestTofuLargeState also takes the state there and back, and over a killed node.
func TestTofuLargeState(t *testing.T) {
	long(t)
	need(t, "tofu")
	c := start(t, 3)
	w := newWorkplace(t, c, password)
	noise := make([]byte, 2<<20)
	_, _ = rand.Read(noise) // never fails
	load := hex.EncodeToString(noise)
	w.write("load", load)
	wait := w.begin("-var", "text=large", "-var", "gate=open")
	w.awaitBegun()
	must(t, c.Nodes()[0].Kill())
	must(t, c.Start(within(t)))
	w.write("open", "")
	if out, err := wait(); err != nil {
		t.Fatalf("%v: %.3000s", err, out)
	}
	if !strings.HasPrefix(c.conch("", "kv", "get", "terraform/team/prod"), "conch: gzip") {
		t.Error("the state is not in parts")
	}
	w.write("main.tf", strings.Replace(configuration, `"http"`, `"local"`, 1))
	w.run("init", "-migrate-state", "-force-copy")
	c.conch("", "kv", "del", "terraform/team/prod")
	w.write("main.tf", configuration)
	w.run("init", "-migrate-state", "-force-copy")
	if !strings.Contains(newWorkplace(t, c, password).run("state", "pull"), load) {
		t.Error("the state has changed on its way")
	}
}

// TestLargestState replaces and deletes a state whose parts are more than one transaction may delete.
func TestLargestState(t *testing.T) {
	long(t)
	c := start(t, 1)
	noise := make([]byte, 95<<20)
	_, _ = rand.Read(noise) // never fails
	state := `{"noise":"` + base64.StdEncoding.EncodeToString(noise) + `"}`
	for _, step := range []struct{ method, body, want string }{
		{"POST", state, ""}, {"POST", state + " ", ""}, {"GET", "", state + " "}, {"DELETE", "", ""},
	} {
		q, err := http.NewRequestWithContext(within(t), step.method, "http://"+c.Endpoints()[0]+"/terraform/large", strings.NewReader(step.body))
		must(t, err)
		r, err := http.DefaultClient.Do(q)
		must(t, err)
		got, err := io.ReadAll(r.Body)
		if _ = r.Body.Close(); err != nil || r.StatusCode != http.StatusOK || string(got) != step.want {
			t.Fatalf("%s: %s, %v: %.300s", step.method, r.Status, err, got)
		}
	}
	if left := c.conch("", "kv", "get", "terraform/", "--prefix", "--keys-only"); strings.Contains(left, "terraform/") {
		t.Errorf("left: %s", left)
	}
}
