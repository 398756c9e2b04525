// Package locks decides which claims hold a lock and which wait.
//
// A [Claim] asks for one or several locks as a whole, each in a mode:
// exclusive, shared, or some permits of a capacity. It is granted as a whole or
// waits as a whole:
//
//  1. It is accepted and takes its place at the end of the queue of each of its
//     locks. The order of acceptance is one order for the whole cell, so
//     waiting claims can never block each other in a circle.
//  2. It is granted when it is first in all of its queues, all of its locks
//     admit it beside their holders, and no delay is running. This is decided
//     in the same step as the change that made it possible: a release, the end
//     of a session, the withdrawal of another claim, the end of a delay.
//  3. It gets the next token of the cell's one counter.
//  4. It ends: released, cancelled, broken, or with its session. The next claim
//     is granted in the same step.
//
// A claim can also be for any of its locks. It then stands in all their queues, is granted the
// first lock that is free when it is first in that queue, and leaves the others in the same step.
// If one step frees several, they are offered in the order in which it freed them.
//
// A claim that does not want to wait is refused when it cannot be granted at once. If only kept locks
// are in its way, it first waits for [Yield], and up to [MaxGrace] while their clients do not respond.
//
// A claim can ask to keep its lock between uses. It gets a [Block] of tokens instead of one if its session
// released the lock last and no other claim waits. [Sink.Wanted] reports the first claim that waits behind it.
//
// A claim can name the grants that its caller keeps while it waits. It passes the waiters that these grants
// block, and no others. It is refused if it would close a cycle of callers that wait for each other's grants.
//
// Packages built on the table may rank claims, so that some stand before others
// that were accepted earlier, and may choose which one is next when a lock is
// free ([Table.Next]); locks do neither.
//
// Names are unrelated to each other: "a" and "a/b" are two locks.
//
// The table knows waiting and held locks. A lock without holders and waiters is
// forgotten here; its last record, with how the last tenure ended, stays in the
// store until compaction.
//
// A queue is a linked list, since most are empty. For a queue of more than 64
// claims, blocks of its parts are kept beside it, so that a claim's position is
// found by searching. They are not part of the state.
//
// The package is pure: no clock, no randomness, no goroutine, no I/O. A refusal
// is a value; iteration is in a stated order.
package locks
