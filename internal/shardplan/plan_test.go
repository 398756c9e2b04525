package shardplan

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// randomState returns workers and shards, of which some have no owner, or an owner that has left.
func randomState(r *rand.Rand) (workers []uint64, shards []Shard) {
	shards = make([]Shard, 1+r.IntN(24))
	for i := range 1 + r.IntN(len(shards)+2) {
		workers = append(workers, uint64(2*i+2))
	}
	for i, token := range r.Perm(len(shards)) {
		shards[i] = Shard{Owner: uint64(r.IntN(2*len(workers) + 2)), Token: uint64(token)}
	}
	return workers, shards
}

// forRandomStates calls check with the same states on each run.
func forRandomStates(check func(r *rand.Rand, workers []uint64, shards []Shard)) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		workers, shards := randomState(r)
		check(r, workers, shards)
	}
}

// settle returns the shards after all moves of the plan.
func settle(workers []uint64, shards []Shard) []Shard {
	settled := slices.Clone(shards)
	for i, owner := range Assign(workers, shards) {
		settled[i].Owner = owner
	}
	return settled
}

func TestShardCountsOfWorkersDifferByAtMostOne(t *testing.T) {
	forRandomStates(func(_ *rand.Rand, workers []uint64, shards []Shard) {
		shares := make([]int, len(workers))
		for _, owner := range Assign(workers, shards) {
			rank := slices.Index(workers, owner)
			if rank < 0 {
				t.Fatalf("workers %v, shards %v: Assign gives a shard to the owner %d, want one of the workers", workers, shards, owner)
			}
			shares[rank]++
		}
		if slices.Max(shares)-slices.Min(shares) > 1 {
			t.Fatalf("workers %v, shards %v: the shard counts are %v, want a difference of at most 1", workers, shards, shares)
		}
	})
}

func TestAssignmentStaysStableWhileShardsMoveInAnyOrder(t *testing.T) {
	forRandomStates(func(r *rand.Rand, workers []uint64, shards []Shard) {
		want := Assign(workers, shards)
		for step, i := range r.Perm(len(shards)) {
			if shards[i].Owner == want[i] {
				continue
			}
			for _, state := range []Shard{{}, {Owner: want[i], Token: uint64(100 + step)}} {
				shards[i] = state
				if got := Assign(workers, shards); !slices.Equal(got, want) {
					t.Fatalf("workers %v, shards %v: during the moves Assign returns the owners %v, want %v as before",
						workers, shards, got, want)
				}
			}
		}
	})
}

func TestShardsMoveOnlyToTheNewWorkerWhenAWorkerJoins(t *testing.T) {
	forRandomStates(func(_ *rand.Rand, workers []uint64, shards []Shard) {
		const joiner = 1000
		shards = settle(workers, shards)
		for i, owner := range Assign(append(workers, joiner), shards) {
			if owner != shards[i].Owner && owner != joiner {
				t.Fatalf("workers %v, shards %v: shard %d moves to worker %d, want it to stay or to move to the new worker %d",
					workers, shards, i, owner, joiner)
			}
		}
	})
}

func TestLeavingWorkerCausesOnlyItsOwnShardsToMove(t *testing.T) {
	forRandomStates(func(r *rand.Rand, workers []uint64, shards []Shard) {
		shards = settle(workers, shards)
		rank := r.IntN(len(workers))
		leaver := workers[rank]
		for i, owner := range Assign(slices.Delete(workers, rank, rank+1), shards) {
			if owner != shards[i].Owner && shards[i].Owner != leaver {
				t.Fatalf("shards %v: when worker %d leaves, shard %d moves to worker %d, want it to stay on worker %d",
					shards, leaver, i, owner, shards[i].Owner)
			}
		}
	})
}

func FuzzParseElectionName(f *testing.F) {
	for _, name := range []string{"a/0", "a/b/1023", "a/1024", "a/01", "a/+1", "a/-1", "/1", "1", "a/workers", ""} {
		f.Add(name)
	}
	group, shard, ok := ParseElectionName("a/b/1023")
	if !ok {
		f.Fatal("ParseElectionName rejected the valid name a/b/1023, want ok = true")
	}
	if group != "a/b" || shard != 1023 {
		f.Fatalf("a/b/1023 is parsed as shard %d of %q, want shard 1023 of a/b", shard, group)
	}
	f.Fuzz(func(t *testing.T, name string) {
		group, shard, ok := ParseElectionName(name)
		if !ok {
			return
		}
		if got := ElectionName(group, shard); got != name {
			t.Errorf("%q is parsed as shard %d of group %q, for which ElectionName = %q, want the original name", name, shard, group, got)
		}
		if group == "" {
			t.Errorf("ParseElectionName accepted %q with an empty group name, want a rejection", name)
		}
		if shard < 0 || shard >= MaxShards {
			t.Errorf("%q is parsed as shard %d, want 0 to %d", name, shard, MaxShards-1)
		}
	})
}
