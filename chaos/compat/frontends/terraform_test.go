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

	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// terraformConfig is a configuration that needs no provider. An apply creates the file "begun", and then waits until the file named by
// the variable gate exists.
const terraformConfig = `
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

// terraformDir is a working directory with terraformConfig, whose state is stored in Conch.
type terraformDir struct {
	t   *testing.T
	dir string
	env []string
}

func newTerraformDir(t *testing.T, c *testCluster, secret string) *terraformDir {
	t.Helper()
	address := "http://" + c.Endpoints()[0] + "/terraform/team/prod"
	w := &terraformDir{t: t, dir: t.TempDir(), env: []string{
		"TF_HTTP_ADDRESS=" + address, "TF_HTTP_LOCK_ADDRESS=" + address, "TF_HTTP_UNLOCK_ADDRESS=" + address,
		"TF_HTTP_USERNAME=ann", "TF_HTTP_PASSWORD=" + secret, "TF_INPUT=0", "TF_CLI_ARGS=-no-color",
	}}
	w.writeFile("main.tf", terraformConfig)
	w.runTofu("init")
	return w
}

func (w *terraformDir) writeFile(file, text string) {
	w.t.Helper()
	must(w.t, os.WriteFile(filepath.Join(w.dir, file), []byte(text), 0o600))
}

func (w *terraformDir) tofuCommand(args ...string) *exec.Cmd {
	cmd := isolatedCommand(w.t, w.env, "tofu", args...)
	cmd.Dir = w.dir
	return cmd
}

func (w *terraformDir) runTofu(args ...string) string {
	w.t.Helper()
	out, err := w.tofuCommand(args...).CombinedOutput()
	if err != nil {
		w.t.Fatalf("tofu %v failed: %v; output: %.3000s", args, err, out)
	}
	return string(out)
}

// startApply starts an apply. The returned function waits for the apply to finish, and returns its output.
func (w *terraformDir) startApply(args ...string) (wait func() (string, error)) {
	w.t.Helper()
	var out bytes.Buffer
	cmd := w.tofuCommand(append([]string{"apply", "-auto-approve"}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // Kill the provisioner too.
	must(w.t, cmd.Start())
	return func() (string, error) {
		err := cmd.Wait()
		return out.String(), err
	}
}

func (w *terraformDir) awaitBegun() {
	w.t.Helper()
	poll.Eventually(w.t, "the provisioner to start", func() bool { return os.Remove(filepath.Join(w.dir, "begun")) == nil })
}

// blockingLockID checks that a plan fails because the state is locked, and returns the ID of the lock.
func (w *terraformDir) blockingLockID() string {
	w.t.Helper()
	out, err := w.tofuCommand("plan").CombinedOutput()
	id := regexp.MustCompile(`already locked:\s+ID=(\S+)`).FindSubmatch(out)
	if err == nil || id == nil {
		w.t.Fatalf("a plan during an apply returned the error %v, want a failure that names the ID of the lock; output:\n%s", err, out)
	}
	return string(id[1])
}

func TestConcurrentTofuRunsAreSerialized(t *testing.T) {
	tier.Require(t, tier.Compat, "runs OpenTofu")
	programs.Require(t, "tofu")
	c, token := startWithAuth(t, "ann", "terraform/team")
	a, b := newTerraformDir(t, c, password), newTerraformDir(t, c, token)
	first := a.startApply("-var", "text=first", "-var", "gate=open")
	a.awaitBegun()
	if id, shown := b.blockingLockID(), c.runConch("", "locks", "show", "terraform/team/prod", "-o", "json"); !strings.Contains(shown, id) {
		t.Errorf("conch locks show lacks the lock ID %s:\n%s", id, shown)
	}
	second := b.startApply("-var", "text=second", "-lock-timeout=3m")
	a.writeFile("open", "")
	if out, err := first(); err != nil {
		t.Fatalf("the first apply failed: %v: %s", err, out)
	}
	if out, err := second(); err != nil || !strings.Contains(out, `"first" -> "second"`) {
		t.Fatalf("the second apply returned the error %v, want no error and %s in its output:\n%s", err, `"first" -> "second"`, out)
	}
	if got := c.runConch("", "kv", "get", "terraform/team/prod"); !strings.Contains(got, `"second"`) {
		t.Errorf("the stored state lacks the output of the second apply:\n%s", got)
	}
}

func TestTofuForceUnlockFreesLockAndFormerHolderCannotSaveState(t *testing.T) {
	tier.Require(t, tier.Compat, "runs OpenTofu many times")
	programs.Require(t, "tofu")
	c := startCluster(t, 1)
	a, b := newTerraformDir(t, c, password), newTerraformDir(t, c, password)
	hanging := a.startApply("-var", "text=stale", "-var", "gate=open")
	a.awaitBegun()
	id := b.blockingLockID()
	if out, err := b.tofuCommand("force-unlock", "-force", "another-id").CombinedOutput(); err == nil {
		t.Errorf("force-unlock with a wrong lock ID succeeded, want an error:\n%s", out)
	}
	b.runTofu("force-unlock", "-force", id)
	b.runTofu("apply", "-auto-approve", "-var", "text=fresh")
	a.writeFile("open", "")
	if out, err := hanging(); err == nil || !strings.Contains(out, "errored.tfstate") {
		t.Errorf("the apply that lost its lock returned the error %v, want a failure that names errored.tfstate; output:\n%s", err, out)
	}
	got, audit := b.runTofu("output", "-raw", "text"), c.runConch("", "audit")
	if got != "fresh" || !strings.Contains(audit, "force-unlock of "+id) {
		t.Errorf("the saved output is %q, want %q; the audit log is as follows, want it to contain %q:\n%s",
			got, "fresh", "force-unlock of "+id, audit)
	}
}

// TestLargeTofuStateSurvivesNodeKillAndBackendMigration applies a large state while a node is killed, and then migrates the state to a
// local backend and back.
func TestLargeTofuStateSurvivesNodeKillAndBackendMigration(t *testing.T) {
	tier.Require(t, tier.Compat, "stores a very large state")
	programs.Require(t, "tofu")
	c := startCluster(t, 3)
	w := newTerraformDir(t, c, password)
	noise := make([]byte, 2<<20)
	_, _ = rand.Read(noise) // never fails
	load := hex.EncodeToString(noise)
	w.writeFile("load", load)
	wait := w.startApply("-var", "text=large", "-var", "gate=open")
	w.awaitBegun()
	must(t, c.Nodes()[0].Kill())
	must(t, c.Launch(timeoutContext(t)))
	w.writeFile("open", "")
	if out, err := wait(); err != nil {
		t.Fatalf("the apply failed after a node was restarted: %v: %.3000s", err, out)
	}
	if !strings.HasPrefix(c.runConch("", "kv", "get", "terraform/team/prod"), "conch: gzip") {
		t.Errorf("the key of the large state lacks the prefix %q, which marks a state that is stored in parts", "conch: gzip")
	}
	w.writeFile("main.tf", strings.Replace(terraformConfig, `"http"`, `"local"`, 1))
	w.runTofu("init", "-migrate-state", "-force-copy")
	c.runConch("", "kv", "del", "terraform/team/prod")
	w.writeFile("main.tf", terraformConfig)
	w.runTofu("init", "-migrate-state", "-force-copy")
	if !strings.Contains(newTerraformDir(t, c, password).runTofu("state", "pull"), load) {
		t.Error("the state lacks its large value after the migration to a local backend and back")
	}
}

// TestTerraformStateOver100MiBCanBeReplacedAndDeleted replaces and deletes a state that has more parts than one transaction may delete.
func TestTerraformStateOver100MiBCanBeReplacedAndDeleted(t *testing.T) {
	tier.Require(t, tier.Compat, "stores a very large state")
	c := startCluster(t, 1)
	noise := make([]byte, 95<<20)
	_, _ = rand.Read(noise) // never fails
	state := `{"noise":"` + base64.StdEncoding.EncodeToString(noise) + `"}`
	for _, step := range []struct{ method, body, want string }{
		{"POST", state, ""}, {"POST", state + " ", ""}, {"GET", "", state + " "}, {"DELETE", "", ""},
	} {
		q, err := http.NewRequestWithContext(timeoutContext(t), step.method, "http://"+c.Endpoints()[0]+"/terraform/large",
			strings.NewReader(step.body))
		must(t, err)
		r, err := http.DefaultClient.Do(q)
		must(t, err)
		got, err := io.ReadAll(r.Body)
		_ = r.Body.Close()
		if err != nil {
			t.Fatalf("reading the response to %s: %v", step.method, err)
		}
		if r.StatusCode != http.StatusOK {
			t.Fatalf("%s returned status %s, want 200: %.300s", step.method, r.Status, got)
		}
		if string(got) != step.want {
			t.Fatalf("%s returned %d bytes (%.300q), want %d bytes (%.300q)", step.method, len(got), got, len(step.want), step.want)
		}
	}
	if left := c.runConch("", "kv", "get", "terraform/", "--prefix", "--keys-only"); strings.Contains(left, "terraform/") {
		t.Errorf("the keys that remain after the deletion are %q, want none", left)
	}
}
