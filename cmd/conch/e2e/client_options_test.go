//go:build unix

package e2e

import (
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// TestClientsWorkWithOldServersAndReportMissingFeatures runs the clients against the oldest release that supports the text form of JSON.
// The clients must use the features of that release, and name the features that it lacks.
func TestClientsWorkWithOldServersAndReportMissingFeatures(t *testing.T) {
	tier.Require(t, tier.Release, "builds a release")
	testenv.RequireIdle(t, "the clients have the default TTL")
	c := prepareCluster(t)
	for _, n := range c.Nodes() {
		n.Binary = released.All[1].NeedProgram(t)
	}
	startAll(t, c)
	t.Run("python", func(t *testing.T) { runPython(t, c, pythonOldNodes) })
	t.Run("node", func(t *testing.T) { runNode(t, c, nodeOldNodes) })
}

const pythonOldNodes = `
with conch.lock("python/outer", and_=["python/other"], lock_delay=600, at_most=600) as outer, conch.lock("python/inner", capacity=2):
    raises("NOT_ENABLED", lambda: outer.set_value("value"))
    raises("NOT_ENABLED", lambda: conch.resize("python/inner", 3))
assert free("python/outer")
with conch.elect("python/primary", "value", lock_delay=600) as leader:
    assert leader.term == 1
raises("NOT_ENABLED", conch.lock("python/outer", or_=["python/other"]).acquire)
assert [conch.once("python/job", lambda *_: None, every=366 * 86400).ran for _ in range(2)] == [True, False]
`

const nodeOldNodes = `
await conch.lock("node/outer", { and: ["node/other"], lockDelayMs: 600_000, atMostMs: 600_000 }, async (outer) => {
  await assert.rejects(outer.setValue("value"), { code: "NOT_ENABLED" });
  await assert.rejects(conch.resize("node/inner", 3), { code: "NOT_ENABLED" });
});
await conch.lock("node/outer", { waitMs: 0 }, () => {});
assert.equal(await conch.elect("node/primary", { value: "value", lockDelayMs: 600_000 }, (leader) => leader.term), 1);
await assert.rejects(conch.lock("node/outer", { or: ["node/other"] }), { code: "NOT_ENABLED" });
for (const ran of [true, false]) assert.equal((await conch.once("node/job", { everyMs: 366 * 86_400_000 }, () => {})).ran, ran);
`
