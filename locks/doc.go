// Package locks is the state machine that decides which claims hold a lock and which wait.
//
// A [Claim] is a request for one or several locks, each in a mode: exclusive, shared, or some permits of a semaphore. A claim
// gets all of its locks at once or none of them:
//
//  1. The claim is accepted and appended to the queue of each of its locks.
//     The order of acceptance is the same across the cell, so waiting claims
//     can never block each other in a cycle.
//  2. The claim is granted when it is first in all of its queues, it is
//     compatible with the holders of all of its locks, and no lock delay is
//     running. This happens in the same step as the change that made it
//     possible: a release, the end of a session, the withdrawal of another
//     claim, or the end of a delay.
//  3. The grant gets the next fencing token from the cell-wide counter.
//  4. The grant ends: it is released, cancelled or broken, or its session ends.
//     After a release, the next claim is granted in the same step. Otherwise
//     the grant first keeps its place as a [LostGrant].
//
// A claim can instead request any one of its locks. It then waits in all of their queues, is granted the first lock that is free
// while the claim heads that queue, and leaves the other queues in the same step. If one step frees several locks, they are
// offered in the order in which they were freed.
//
// A try-lock claim is rejected if it cannot be granted at once. If only cached locks block it, it first waits for [CachedLockTryWait], and
// up to [MaxGrace] while the caching clients do not respond.
//
// A claim can ask to cache its lock on the client between uses. It gets a [TokenBlockSize] of tokens instead of one token if its session
// was the last to release the lock and no other claim waits. [Sink.Wanted] reports when the first claim queues behind it.
//
// A claim can list the grants that its caller holds while it waits. It overtakes exactly the waiters that these grants block. It
// is rejected as a deadlock if it would close a cycle of callers that wait for each other's grants.
//
// The waiting claims of a disconnected client are set aside: they are not granted and block nobody, until they return to their places
// (aside.go).
//
// An operator can resize a semaphore ([Table.Resize]). Holders keep their permits, and may therefore exceed a smaller capacity.
// No grant ever does.
//
// Packages built on the table may rank claims ahead of earlier claims, and may choose the next holder of a free lock
// ([Table.Next]). Plain locks use neither feature.
//
// Names have no hierarchy: "a" and "a/b" are independent locks.
//
// The table holds only resizes, and locks that are held, awaited or delayed. The last record of any other lock, which says how its last
// tenure ended, stays in the store until compaction. After [Table.EnableParking], a large table also leaves its quiet locks to the store
// (parking.go).
//
// A queue is a linked list, since most queues are empty. A queue of more than 64 claims also gets an index, so that a claim's
// position is found by binary search. The index is not part of the replicated state.
//
// The package is pure: no clock, randomness, goroutines or I/O. A rejection is a value, and iteration order is deterministic.
//
// # The path of a cached lock
//
//  1. The table reserves a block of tokens for the claim (caching.go).
//  2. The client starts later tenures with those tokens, without a request (sdk/lockcache.go).
//  3. When the first waiter arrives, the holder's node asks the client to give the lock back
//     (coordinator/service/contention.go).
//  4. The client releases the lock immediately, or reports that a tenure is running and releases the lock when the tenure ends.
//  5. If a try-lock is waiting, the node submits that report, and [Table.InUse] fails the try-lock. grace.go defines how long a
//     try-lock waits.
package locks
