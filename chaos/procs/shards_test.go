//go:build linux

package procs

import (
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
)

func TestShardCheckerDetectsTwoOwnersAndReusedFencingToken(t *testing.T) {
	const s = time.Second
	var l shardLedger
	l.begin(10*s, 0, 3, 5)()
	end := l.begin(11*s, 1, 3, 6)
	if got := l.violations(nil); got != nil {
		t.Fatalf("a correct move gives the violations %q, want none", got)
	}
	l.begin(20*s, 2, 3, 7)()
	end()
	l.begin(40*s, 0, 3, 7)
	want := []string{
		"shards: at 20s, worker 2 started shard 3 with token 7 while worker 1 was running it",
		"shards: at 40s, worker 0 started shard 3 with token 7 after token 7",
	}
	if got := l.violations([]outage{{hostStall: true, from: 19 * s, to: 19*s + s/2}}); !slices.Equal(got, want) {
		t.Errorf("with a short stall the violations are %q, want %q", got, want)
	}
	if got := l.violations([]outage{{hostStall: true, from: 17 * s, to: 19 * s}}); !slices.Equal(got, want[1:]) {
		t.Errorf("with a long stall the violations are %q, want %q", got, want[1:])
	}
}

func TestTwoShardOwnersWithinLockDelayAreAViolationDespiteHostStall(t *testing.T) {
	const s = time.Second
	for after, want := range map[time.Duration]int{shardLockDelay / 2: 1, shardLockDelay: 0} {
		var l shardLedger
		l.begin(10*s, 0, 3, 5)
		l.noteMove(20*s, 3)
		l.begin(20*s+after, 1, 3, 6)
		if got := l.violations([]outage{{hostStall: true, from: 10 * s, to: 30 * s}}); len(got) != want {
			t.Errorf("two owners of a shard %v after the start of its move give the violations %q, want %d violations", after, got, want)
		}
	}
}

func TestShardCheckerDetectsUnevenDistributionAmongWorkers(t *testing.T) {
	for owners, want := range map[string]bool{"00011122": true, "00001122": false, "0001112": false, "00001111": false} {
		var l shardLedger
		for shard, worker := range owners {
			l.begin(0, int(worker-'0'), shard, sdk.Token(1))
		}
		if _, got := l.shares(); got != want {
			t.Errorf("with the shard owners %s (one worker number for each shard) shares returned even = %t, want %t", owners, got, want)
		}
	}
}
