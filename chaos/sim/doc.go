// Package sim is a deterministic simulation of one cell. It runs the production Raft replica, log, snapshots, state machine,
// cell and service of several nodes in one goroutine and in virtual time. Disks lose unsynced data, clocks drift, and the
// network delays, drops, duplicates and reorders messages. Simulated clients behave like the SDK, and use the real protocol
// messages in streams and unary calls. They acquire all kinds of locks, campaign in elections, and read, write and watch keys.
//
// # A run
//
//  1. The seed determines the settings, which [Config] can override: the kinds and frequency of faults, the
//     clients' workloads, and size limits that are small enough to cause frequent snapshots, compactions and new segments.
//  2. The seed determines the fault schedule. Each component has its own random source, so that removing
//     one fault changes the rest of the run as little as possible.
//  3. Faults occur for one minute. Then all faults heal, and the cell must recover: it has a leader, every client
//     gets a lock, all nodes have the same state, and no session is orphaned.
//
// The same seed reproduces a run exactly, which a hash of the trace confirms.
//
// # Faults
//
// One or all nodes crash: at any file operation, between write, fsync, send and apply, during a snapshot, or in a joint
// configuration. Any subset of the unsynced writes survives a crash. Nodes are paused while their input queues up. Links are cut
// in one or both directions, flap, and partition the cell. Disks are slow or full, or fail to write or sync. The leader's
// disk falls behind the commits, and then fails or loses power, alone or with all others (degradeLeaderDisk). While a node is
// down, its disk is lost or corrupted (bits, sectors, file ends or whole files). Clocks drift and jump. Leadership is
// transferred. Members are added, promoted, removed and replaced. Clients pause, vanish and retry requests. They are killed,
// with and without a report of their death, and waiters lose their streams for a moment. They open a new
// stream, to the same or another node, while the old stream is still being read. One fault connects all clients to the leader
// and then isolates or pauses the leader, while two clients keep reading from it. [Fault] lists the faults, and [Situation]
// lists the cases that a long run must cover.
//
// Operators break locks, end sessions, and end or transfer leaderships, with and without force. A client that loses a grant works
// on for a while. It then confirms its stop, confirms it again later, only closes its session, or does nothing.
//
// Some runs have a special focus:
//
//   - One run in 25 tests corruption ([Corruption]). All nodes stop, one node's files are corrupted, and that node
//     restarts with a bare quorum, so that the other nodes cannot repair its loss.
//   - One run in 25 enables access control ([Auth]). While clients work, they gain and lose roles, are blocked,
//     and have their quotas changed. All permissions are restored when the faults heal.
//   - In those runs and a third of the others, clients read ranges and watch keys ([Watching]). They sometimes stop
//     reading for seconds, so that their watches fall behind the compacted history.
//   - In one run in 5, clients cache locks ([Caching]). They take tokens from reserved blocks, and respond to recalls
//     late or never. Most of their multi-lock claims ask for any one of the locks.
//   - In half of the runs without older versions and cached locks, tokens and session IDs start at the watermark.
//   - In one run in 16, replica IDs include an incarnation, as in every cell except default ([Incarnations]). Membership
//     changes more often. Most new members are former members, which return with a new incarnation and no files
//     while messages of their earlier incarnation still arrive. Package placementsim tests replica placement.
//   - In one run in 8, the nodes are in three sites ([Distant]). Each directed link has a latency of up to 150 ms and a
//     bandwidth for the whole run, and a first-in, first-out queue for its main and its bulk connection (geography).
//     Clients are near every node. After the cell has recovered, such a run continues without faults for 14 s.
//
// At most a minority of the voters ever loses its data. The last batch of a log is never corrupted, because package wal cannot
// distinguish that from a write torn by a crash.
//
// # Versions
//
// Each node runs the released version, the current version, or the current version pinned to the release's feature level
// ([VersionMix]). Nodes are upgraded in any order, and may be rolled back whenever their process has ended. The released version
// is simulated by current code that exits on an entry or state above its level. Data directories are
// opened as in production: if a directory rejects the older version, the current version is started instead. When the faults
// heal, all nodes are upgraded, and the cell must reach the newest level.
//
// # Properties
//
// A witness, which is an additional state machine, applies each entry when the first node does. Each [Property] has its own
// checker, named in parentheses, and a test that violates the property. The capitalized checkers examine applied
// entries, and are in package invariants:
//
//   - Every node applies the same bytes at the same index, and has the same checksum over all entries (logCheck).
//   - In a build with the released state machine (package released/witness), that machine has the same output and
//     state until the cell's level rises (matchRelease).
//   - No member meets an entry or state that its version does not support. The level never falls, is the same on all
//     nodes at each entry, and rises soon after all members support it. A level change loses no session or claim,
//     and no command needs a higher level than the cell has (levelCheck, LevelChecker).
//   - A term has one leader, which has all committed entries. A removed node never returns. No node makes a promise
//     in an earlier term than before, or votes twice in a term (raftCheck, checkLeaderCompleteness).
//   - A leader does not credit a returned node with entries that only its earlier incarnation had (checkFollowerProgress).
//   - Snapshots at the same index are identical on all nodes, and restore the same state (snapshotCheck).
//   - The invariants of sessions, locks, elections and the store hold, and a lock's holders have compatible modes
//     (StateChecker, HolderChecker).
//   - Fencing tokens increase, including those of cached locks, and a claim never has two tokens (TokenChecker).
//   - Locks are granted in FIFO order, except that a claim passes exactly the disconnected waiters, and the waiters that its
//     caller's grants block. Callers that follow one lock order never get a deadlock error (FIFOChecker). No connected claim
//     keeps waiting when it could be granted (WakeupChecker).
//   - A session is marked as disconnected from a node's report until the next contrary report or keep-alive. Its waiting claims
//     and candidates are not granted meanwhile (PresenceChecker).
//   - A grant names the last tenure of its primary lock that was not cancelled (PredecessorChecker).
//   - A try-lock waits for a cached lock until the caching client responds, and at most for the grace period (WaitChecker).
//   - A claim waits as long as it requested. No claim waits behind a cached lock whose holder was not notified
//     (WaitChecker, RecallChecker).
//   - A retried request gets the same response from every node, and no value is put twice (RetryChecker). A different
//     request with the same sequence number is rejected (SequenceChecker).
//   - A session expires only after its client's deadline for every applied keep-alive, and soon after its TTL in a
//     healthy cell (lifetimeCheck).
//   - A grant that its holder did not release keeps its place until the holder confirms its stop, or until its
//     deadline and lock delay have passed (LossChecker).
//   - Only one client at a time works under a lock or leadership, unless an operator has forced the handover
//     (checkNoOverlap).
//   - An election has one leader at a time, its terms increase by one, and each leader learns its predecessor.
//     A leader's new value is stored, and a leader that resigned or handed over no longer leads (ElectionChecker).
//   - Every transaction follows the specification of the key-value store. Only the end of a session changes keys
//     outside a transaction, and no key outlives its session (KeyChecker).
//   - A response, including that of a read, is at least as new as any revision that a client had seen when the request
//     was sent. A read is correct for its revision (realTimeCheck, KeyChecker).
//   - Soon after the faults heal, the cell has a leader and acknowledges writes (checkRecoveryTime).
//   - With round trips of up to 150 ms, at least 10 Mbit/s and no faults, a read and a write on every node finish within four
//     round trips, the time for the queued bytes and one second. The term stays the same, and no session with a TTL of 10 s
//     or more is lost, even during a write of 1.4 MB (distanceCheck).
//   - With one node down or slow, or while a session with many locks ends, other clients wait at most three times as
//     long as before (checkSlowdown). Ending that session causes no leader change and ends no other session (largeSession).
//   - A tenant whose requests are as large as the limits allow ends no other session, and barely delays others (noisyTenant).
//   - While permissions change, no command takes effect and no claim is granted without permission. A node shows an
//     identity only what the permissions at its last applied entry allow. A linearizable read respects every permission
//     change that was acknowledged before the read began. A permitted request is not denied (AuthChecker, which has its
//     own implementation of the permission rules).
//   - Ranges are complete. A watch delivers every change in its range once and in order, with the previous record on
//     request, also after it resumes at another node (watchedRange).
//   - A session's events go to the newest stream that the session was attached to (checkEventRouting).
//   - A node that has been missing an applied entry for 8 s has ended its watches, session streams and waiting unary
//     claims (lagCheck).
//   - The cell's usage counters match the actual sessions, locks, waiters and keys. No quota is exceeded, and no quota
//     rejects a request that releases something (QuotaChecker).
//   - A job runs exactly once per period while machines request it, even if the clocks of some machines and of a minority
//     of the nodes are wrong (jobs).
//   - An entry is synced on a quorum before any node applies it, and a membership change also on the node that applies it
//     (durabilityCheck). Entries that the applying node has synced itself are only sampled.
//   - Corruption is either repaired or reported with the file's name (checkNoSilentLoss). After a failed write or sync, a node
//     makes no further promises (failedFile).
package sim
