// Package run runs a command while this process holds a lock or leads an election. It implements conch lock, conch elect and
// conch once, after package cli has parsed their flags.
//
// Lock, Elect and Once take the same steps:
//
//  1. A waiter connects, opens a session and listens for signals (waiter.go).
//  2. The waiter queues for the lock, rejoins the queue after an outage, and reports on a long wait (wait.go).
//  3. A holder runs the command, and stops it in time if the lock is lost (holder.go, supervise.go). With --fence, the
//     holder first advances the fence in PostgreSQL (fence.go).
//  4. The waiter releases the lock and closes the session. The returned error carries the exit code (status.go).
//
// Package child starts and stops the processes.
package run
