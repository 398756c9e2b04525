// Package shardworker is one worker of a group of sharded elections. Package sdk/shards and conch elect --shards are built on it, and
// package sdk/shards states the guarantees.
//
// A worker holds its permit and all its shards in one session. It watches the group's semaphore and elections, and after each change it
// computes the plan (package shardplan) and takes these steps for each shard:
//
//  1. It campaigns if the plan gives it the shard. It withdraws if the plan has changed and another worker leads the shard.
//  2. It yields if the plan gives the shard to another worker and a candidate is waiting. It resigns after the work has returned.
//  3. It backs off from a shard whose work has ended by itself. After a failure, the worker is on probation: it does not take that
//     shard from a live owner, and lets other workers rescue it first.
//  4. It rescues a shard that has had neither a leader nor a lock delay for a second, whatever the plan says.
//
// A worker that joins an idle group first waits for others that are starting. A worker that has failed and has no shard left gives its
// permit to a standby.
//
// Mutual exclusion comes from the elections alone, so an outdated plan can only cause an unnecessary move.
package shardworker
