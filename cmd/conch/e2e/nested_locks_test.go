//go:build linux

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/tier"
)

// startClusterForScripts starts a cluster, and returns a client and the environment for scripts.
func startClusterForScripts(t *testing.T) (*sdk.Client, []string) {
	c := startCluster(t)
	return dialCluster(t, c), []string{
		"CONCH_ENDPOINTS=" + strings.Join(c.Endpoints(), ","), pathWithConch(t),
		"PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH=" + filepath.Join(absolutePath(t, repository), "clients", "python"),
	}
}

// TestClientsAcquireOneOfSeveralLocksAndReportDeadlocks checks that the command line and the clients can acquire any one of several
// locks, and that a wait that would deadlock is rejected.
func TestClientsAcquireOneOfSeveralLocksAndReportDeadlocks(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	requireShell(t)
	t.Parallel()
	client, env := startClusterForScripts(t)
	s, err := client.NewSession(timeoutContext(t, time.Minute), sdk.WithTTL(5*time.Minute))
	must(t, err)
	_, err = s.Lock(timeoutContext(t, time.Minute), "a-busy")
	must(t, err)

	t.Run("or", func(t *testing.T) {
		mustRunProgram(t, t.TempDir(), env, "sh", "-exc", `
test "$(conch lock a-busy --or gpu2 --or gpu1 -- printenv CONCH_LOCK)" = gpu1
conch lock gpu1 -- conch lock a-busy --or gpu1 --try -- true && exit 1 || test $? = 75`)
	})
	t.Run("python", func(t *testing.T) {
		mustRunProgram(t, t.TempDir(), env, "python3", "-c", `
import conch
with conch.lock("a-busy", or_=["py2", "py1"]) as lock:
    assert lock.name == "py1", lock.name
    lock.put("py", "written")
    try:
        conch.lock("py1", under=[lock]).acquire()
        raise SystemExit("it is held twice")
    except conch.ConchError as e:
        assert e.code == "DEADLOCK" and "held by the caller" in e.message, e
assert conch.get("py") == "written"`)
	})
	t.Run("node", func(t *testing.T) {
		mustRunProgram(t, filepath.Join(repository, "clients", "node"), env, "node", "--input-type=module", "-e", `
import assert from "node:assert";
import * as conch from "./conch.mjs";
await conch.lock("a-busy", { or: ["js2", "js1"] }, async (lock) => {
  assert.equal(lock.name, "js1");
  await lock.put("js", "written");
  await assert.rejects(conch.lock("js1", { under: [lock] }), { code: "DEADLOCK" });
});
await assert.rejects(conch.lock("js1", { or: "js2" }), TypeError);`)
	})
}
