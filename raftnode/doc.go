// Package raftnode runs Raft groups: several processes apply the same entries in the same order, and keep them through crashes.
// The package does not interpret the entries; a [Machine], the replicated state machine, does.
//
// # Guarantees
//
//   - An entry passed to Machine.Apply is on the disks of a majority of the voters, which need not include this replica. Every
//     replica applies the same entry at that index, after any number of restarts.
//   - A state machine learns that it is no longer the leader (StepDown) before it applies any entry that another leader committed.
//   - A read confirmed by ReadIndex sees everything that was applied anywhere before the read was requested.
//   - A replica that cannot write or sync stops immediately and permanently, with an error. It never retries a failed sync.
//   - A message that no correct peer would send is rejected and counted. It never crashes the process.
//   - Every queue has a limit.
//
// There is no guarantee that a proposal enters the log, or that its outcome is known: a proposal is applied, handed back
// (ProposalDropped), or of unknown outcome (StepDown). The nodes of a cluster trust each other. A group stops making progress when
// a majority of its voters have lost their disks.
//
// # Components
//
// A [Replica] is one member's copy of a group. It combines go.etcd.io/raft (RawNode, without goroutines), the write-ahead log
// (raftnode/wal), the snapshots (raftnode/snapshot) and the state machine. A [Group] drives a replica on its own goroutine; one
// iteration of that loop is called a turn. A [Host] owns the data directory, the connections to the other nodes
// (raftnode/transport) and the groups.
//
// A host's first group defines the cluster. Every further group is a managed group: the first group decides on which nodes it
// runs, and each placement of a replica on a node is an incarnation with its own member ID (incarnations.go).
//
// Each component of a replica owns its fields, and has one file:
//
//	raftLog        log.go                entries and hard state, in memory
//	diskLog        writer.go             entries and hard state on disk, and the write in progress
//	appliedState   machine.go            the state machine and the membership, as of the applied index
//	leadership     leadership.go         role, leader and transfers; election.go has early elections, and slow_disk.go slow disks
//	memberChanges  member_changes.go     membership changes
//	snapshotStore  snapshots.go          snapshot files, and the snapshot being written
//	snapshotSends  snapshot_transfer.go  outgoing snapshots; the file also receives and installs snapshots
//	reserveGuard   reserve.go            what a leader may propose while disks are full
//	readQueue      reads.go              linearizable reads
//
// # A turn
//
// If a log write has finished since the last turn, the turn first sends the votes and acknowledgements that waited for the
// write. A leader's own disk counts toward the majority only from then on. Then:
//
//  1. Messages from peers are validated and passed to Raft, before time advances. A queued heartbeat must count before the ticks
//     that elapsed meanwhile, or a paused node would start an election because of its own pause.
//  2. Lost connections are handled. A follower that lost the connection to its leader forgets that leader and, after a short
//     random delay, starts a pre-vote.
//  3. Time advances, by at most two ticks at once.
//  4. Snapshots from a leader, which are already on disk and verified, are installed.
//  5. Reads, leadership transfers and membership changes are started.
//  6. A leader pulls proposals from the state machine, unless uncommitted entries are in a large batch or behind a log write.
//  7. Raft's Readies are processed, as described below.
//  8. Reads and requests whose outcome is known are completed.
//  9. The next snapshot chunk is written, if one is due.
//  10. After a second without writes, an empty frame records in the log that the last frame is durable.
//  11. Delayed commit notifications that are due are sent, and so are the state machine's messages.
//  12. The turn blocks on a log write that began more than a tick ago. A replica whose disk hangs thus stops sending, and the
//     other replicas continue without it.
//
// Each Ready is processed in this order:
//
//  1. The state machine is told if leadership was lost.
//  2. Messages that do not depend on the local sync are sent, above all the leader's appends, so that the followers write in
//     parallel. If no client waits for it, a message that only carries a commit index is delayed, and usually superseded by the
//     next append.
//  3. The hard state and entries go to the log, which writes them as one frame and syncs once, in the background. Votes and
//     acknowledgements wait for that sync. The turn blocks for a new term or vote and for a snapshot marker, and writes inline
//     while the disk is fast.
//  4. Committed entries are applied, even if the local write is still running. Only a membership change, and the entries after
//     it, wait for the local sync. A leader with nothing to write applies before step 2.
//  5. The state machine becomes leader once it has applied an entry of the current term.
//
// # Snapshots
//
// A snapshot is a view of the state at the applied index, and is written in chunks between turns. When the file and the log up to
// that index are durable, a marker is written to the log, the in-memory log is compacted except for some trailing entries, and
// everything before the second newest snapshot is removed. If the newest snapshot is corrupt, the previous snapshot and the log still
// yield the whole state. A leader that cannot read its snapshot for a follower writes a new one. Entries that every member has leave
// memory without waiting for a snapshot (log_replicated.go).
//
// A follower that needs compacted entries gets a snapshot on a separate connection, and Raft sees the message only when the file
// is durable on the follower. Until that follower resumes replication, the leader keeps the log after that snapshot; otherwise a
// busy group could compact faster than a follower restores. Raft rejects a snapshot on a node that the snapshot does not list as
// a member, so the leader takes a new snapshot for a member that was added after the newest snapshot.
//
// # Membership
//
// The initial members start from the same snapshot at index 1. Before that, each probes all others for existing data, so that no
// second group is bootstrapped next to an existing group; bootstrap.go has the rules and the safety argument. A node that is
// added later starts empty, as a learner, and waits for a snapshot. Members change one at a time through joint consensus. The
// only record of the membership is the log, as of the applied index, and every snapshot stores that membership.
//
// A change is reported as complete when a majority of the new members knows that it is committed. A member that does not know
// still needs votes from the old configuration, and the removed node may be shut down by then. For the same reason, a
// voter that is being removed gets later entries only after a majority of the new members has them, and proposes none as leader,
// except to complete the change after a failed leadership transfer.
//
// The ID of a removed node is rejected permanently. A node that lost its disk has also lost its votes and acknowledgements, and
// must come back with a new ID. To enforce this, every data directory has a random ID, which nodes exchange when they connect,
// and store. A node that comes back with a different directory ID is rejected, and stops. See peer_registry.go.
//
// On a restart, the replica loads the newest snapshot that has a marker in the log, and the entries after it. A snapshot without
// a marker was not finished, and is removed.
//
// # Design reasons
//
//   - A replica is a step function. It has no goroutine, clock or randomness of its own, so a simulation runs the production
//     code, and a seed repeats a run exactly.
//   - Batches are pulled. Once per turn the replica takes all pending proposals from the state machine, so batches grow with the
//     load, without a timer and without a delay on an idle group.
//   - A broken connection is a hint, not a proof. The connection breaks as soon as the leader's process dies, so an immediate
//     pre-vote replaces a dead leader within a few hundred milliseconds. After a false alarm the other nodes reject the
//     pre-vote, because they still hear from the leader.
//   - A timer may repeat a request, but never discards its response. A distant node therefore works, only more slowly.
//   - Measured round trips decide only what would otherwise be arbitrary: who campaigns first, who gives way in a split vote, and
//     who succeeds a leader that stops. They cannot tell where the clients are, so they never move a leader by themselves.
//   - An entry waits for the disks of a majority, and for no particular disk. After a crash, a leader may therefore lack entries
//     that it has applied. It is then like a follower that lags: the majority that has the entries denies it their votes.
//   - A leader whose writes take longer than a tick transfers leadership, because its turns block on them. As a follower, the
//     node slows down only its own clients. See slow_disk.go.
//   - A replica accepts no entry for which its disk has no space. It stays up, reserves the rest of its log for votes, and
//     receives the entry later. An entry that Raft has accepted and the disk rejects would stop the process. See writer.go.
//   - Snapshots are written slowly: in small chunks with pauses, and synced every MiB in the background. At full speed, a
//     snapshot uses a CPU core for seconds, and one large sync delays the log on the same disk.
//
// Three mechanisms only improve performance: a large batch delays the next batch until it is committed; a commit index is sent
// with the next append; and the group's goroutine yields before it collects requests.
package raftnode
