// Package shards spreads N leaders evenly over the live workers of a group. Every worker runs the same call:
//
//	err := shards.Lead(ctx, client, "orders", 16, func(ctx context.Context, shard int, token sdk.Token) error {
//		return consume(ctx, shard, token) // until ctx is done
//	})
//
// The shards are the elections orders/0 to orders/15, and the workers are the holders of the semaphore orders/workers. Go workers
// and workers of conch elect --shards can be in one group.
//
// # What is guaranteed
//
//  1. Each shard is an ordinary election, with one leader at a time and increasing fencing tokens.
//  2. While all workers are healthy and none joins or leaves, their shares differ by at most one. Workers beyond the number of shards
//     stand by.
//  3. A join moves only the new worker's share. A crash or a stop moves only the shards of that worker.
//  4. The next owner of a shard starts after the previous owner's function has returned. If the shard was lost, the function has
//     until its deadline and the lock delay have passed, which gives it at least 5 s by default.
//  5. Workers with different numbers of shards do not work at the same time. A worker waits until all workers with another number
//     have left.
//  6. A worker whose function always fails does not keep a shard from the others, and makes way for a standby. Shares are even
//     again within ten minutes after its last failure.
//
// # What is not guaranteed
//
// A paused worker can resume after its shards have moved, as any leader can; see package sdk. The protected resource must check each
// shard's fencing token. A change of the number of shards moves keys between shards, so a token for each shard does not stop a worker
// that was paused across that change. Choose a generous number, and keep it.
package shards
