// With the race detector on a busy machine, the longest random scripts exceed the time limit of a script.
//go:build !race

package redis

import (
	"math/rand/v2"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestRandomLuaScriptsGetSameResultsAsFromRealRedis compares the results of random Lua scripts with those of a real Redis.
func TestRandomLuaScriptsGetSameResultsAsFromRealRedis(t *testing.T) {
	tier.Require(t, tier.Compat, "compares thousands of random scripts with redis-server")
	t.Parallel()
	conch, redis := startBoth(t)
	ours, theirs := conch(), redis()
	scripts, failed := 0, 0
	forSeeds(t, 5000, func(seed uint64, r *rand.Rand) {
		source := randomScript(r)
		eval := [][]string{{"EVAL", source, "1", "missing", "3", "010", "word"}}
		got, want := ours.sendPipeline(t, eval)[0], theirs.sendPipeline(t, eval)[0]
		// A busy machine can pause the node for longer than a script may run. The scripts only read, so they can be repeated.
		for retries := 0; got == scriptTimedOut && retries < 5; retries++ {
			got = ours.sendPipeline(t, eval)[0]
		}
		if got != want {
			t.Fatalf("-seed %d: the result of this script differs from that of Redis:\n%s\nConch: %s\nRedis: %s", seed, source, got, want)
		}
		scripts++
		if want[0] == '-' {
			failed++
		}
	})
	t.Logf("%d of %d scripts ended with an error", failed, scripts)
	if scripts >= 100 && failed > scripts/3 {
		t.Errorf("%d of %d scripts ended with an error, which hides their results, want at most a third", failed, scripts)
	}
}
