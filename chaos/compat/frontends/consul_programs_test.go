package frontends

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestTofuConsulBackendLocksSavesAndChunksState runs OpenTofu's consul backend with authentication: it saves a state, excludes a second
// run, and splits a state that is too large for one transaction.
func TestTofuConsulBackendLocksSavesAndChunksState(t *testing.T) {
	tier.Require(t, tier.Compat, "runs OpenTofu many times")
	programs.Require(t, "tofu")
	c, token := startWithAuth(t, "ann", "consul/team")
	open := func() *terraformDir {
		w := &terraformDir{t: t, dir: t.TempDir(), env: []string{"CONSUL_HTTP_TOKEN=" + token, "TF_INPUT=0", "TF_CLI_ARGS=-no-color"}}
		backend := fmt.Sprintf("backend \"consul\" {\naddress = %q\npath = \"team/prod\"\n}", c.Endpoints()[0])
		w.writeFile("main.tf", strings.Replace(terraformConfig, `backend "http" {}`, backend, 1))
		w.runTofu("init")
		return w
	}
	first, second := open(), open()

	wait := first.startApply("-var", "text=first", "-var", "gate=open")
	first.awaitBegun()
	if out, err := second.tofuCommand("apply", "-auto-approve").CombinedOutput(); err == nil ||
		!strings.Contains(string(out), "Error acquiring the state lock") {
		t.Errorf("a second apply during the first returned the error %v, want a failure to acquire the state lock; output:\n%s", err, out)
	}
	first.writeFile("open", "")
	if out, err := wait(); err != nil {
		t.Fatalf("the first apply failed: %v: %s", err, out)
	}
	if got := second.runTofu("output", "-raw", "text"); got != "first" {
		t.Errorf("the saved output is %q, want %q", got, "first")
	}

	second.writeFile("load", strings.Repeat(rand.Text(), 15_000)) // The state contains this text twice.
	second.runTofu("apply", "-auto-approve", "-var", "text=large")
	chunks, _, err := consulClient(t, c.Endpoints()[0], token).KV().Keys("team/prod/tfstate.", "", nil)
	must(t, err)
	if got := first.runTofu("output", "-raw", "text"); got != "large" || len(chunks) < 2 {
		t.Errorf("the large state has the output %q and is stored in the chunks %q, want %q and at least 2 chunks", got, chunks, "large")
	}
}
