// Package shardplan defines how a group of sharded elections is named, and which worker should own each shard. It is pure, so that
// workers and servers can share it.
//
// A group NAME with N shards consists of the elections NAME/0 to NAME/N-1, and of the semaphore NAME/workers with a capacity of N.
// Each holder of the semaphore is a worker, and the fencing token of its permit is the worker's ID.
package shardplan

import (
	"cmp"
	"slices"
)

// Shard is the state of one shard's election.
type Shard struct {
	Owner uint64 // the leader's worker ID; 0 if there is no leader, or the leader is not a worker
	Token uint64 // the leader's fencing token
}

// Assign returns the worker that should own each shard. workers must be in ascending order. Without workers, each result is 0.
//
// The shares differ by at most one, and as few shards as possible move. Completing the moves in any order does not change the result, so
// workers agree although they read the state at different times.
func Assign(workers []uint64, shards []Shard) []uint64 {
	plan := make([]uint64, len(shards))
	owned := make([][]int, len(workers)) // by the rank of the owner
	var unassigned []int
	for i, s := range shards {
		if rank, isWorker := slices.BinarySearch(workers, s.Owner); isWorker {
			owned[rank] = append(owned[rank], i)
		} else {
			unassigned = append(unassigned, i)
		}
	}
	// 1. Older workers get the larger shares, so that neither a join nor a departure moves a shard between two other workers.
	share := func(rank int) int { return (len(shards) + len(workers) - 1 - rank) / len(workers) }

	// 2. Each worker keeps the shards that it has had for the longest time.
	for rank, own := range owned {
		slices.SortStableFunc(own, func(a, b int) int { return cmp.Compare(shards[a].Token, shards[b].Token) })
		kept := min(len(own), share(rank))
		for _, i := range own[:kept] {
			plan[i] = workers[rank]
		}
		unassigned = append(unassigned, own[kept:]...)
	}

	// 3. The other shards fill the remaining shares.
	slices.Sort(unassigned)
	for rank, worker := range workers {
		missing := max(share(rank)-len(owned[rank]), 0)
		for _, i := range unassigned[:missing] {
			plan[i] = worker
		}
		unassigned = unassigned[missing:]
	}
	return plan
}
