// Package machine is the replicated state machine of a cell. Every node applies the same log entries, and therefore has the same
// sessions, locks, elections, keys, fencing tokens and replies.
//
// An entry is a [Header], which advances cluster time, followed by a batch of commands ([Command]). Applying an entry first
// expires everything that is due: sessions, waits, lock delays and the tenures of preempted leaders. Each expiry gets its own
// revision, and expensive work is deferred to later entries ([Limits]). Then, for each command in order:
//
//  1. If the command's sequence number already has a cached reply, that reply is returned, and nothing else happens.
//  2. The command changes sessions, locks, elections and keys. All its changes to revisioned data share one revision.
//  3. The changed records and rows are written to the store, in one transaction for all entries that are applied together.
//  4. The reply, and any events for other sessions, are returned to the caller in an [Output].
//
// Only headers advance cluster time. Entries also carry a wall time, which is shown to users. No session or lock deadline
// depends on the wall time, and it goes back only when an entry corrects it.
//
// A malformed command changes nothing: all replicas reject and count it in the same way. A malformed header is counted too. An
// entry with a feature [Level] that this binary does not know stops the process, because a node that skipped the entry would
// diverge from the others.
//
// The state lives in a [store.Store]. Everything else that a [Machine] holds in memory is derived from the store, and is rebuilt
// when a snapshot is loaded. Each component owns some tables of rows (listed in shared.go) and its in-memory view of them:
//
//   - grantTables: locks and elections, with their waiting claims and candidates
//   - authState: identities, roles and permissions, and the last use of each access token
//   - quotaUsage: the resource usage of each identity
//   - keyQuotaCounter: the progress of counting the keys under a path with a quota
//   - endingSessions: ended sessions whose locks and keys are still being removed
//   - tenureArchive: the most recent tenures of each lock, which outlive the history
//   - auditLog: operator interventions and configuration changes
//   - directoryState: the other cells of the cluster
//
// Each command is its own type, which defines its encoding, validation and effect.
//
// The package is pure: it uses no clock, randomness, goroutine or I/O.
//
// # Design decisions
//
//   - Fencing tokens come from one counter for the whole cell. A deleted lock therefore needs no record to keep its tokens
//     increasing, and a claim for several locks needs only one token.
//   - Sessions change with every request and keep-alive, so they live in the session table, where snapshots and hashes read them.
//     The store counts only the length of a session's row, for the quota. Deadlines have a fixed length in the row, so that a
//     keep-alive does not touch the store.
//   - The cost of a transaction is limited before it runs, because every node applies it, and applies it again at each restart.
//     The records that it would read, return and delete are counted first.
//
// # The path of breaking a lock
//
//  1. [Break] ends the grant, grants the next claim, and stores the outcome for the former holder.
//  2. The audit log records the intervention.
//  3. The holder's node sends an event to the session's stream, and the client closes the lock's Done channel.
//
// A disconnected holder finds out when it reattaches its session. Ending a session or a leadership takes the same path.
package machine
