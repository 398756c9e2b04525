// Package raftnode hosts replicated groups: several processes apply the same entries in the same order, and keep them
// through crashes. It does not interpret the entries; that is up to the Machine.
//
// # Guarantees
//
//   - An entry passed to Machine.Apply is on the disks of a majority of the voters. Every replica applies the same
//     entry at that index, after any number of restarts.
//   - A machine learns that it no longer leads (Unlead) before it applies anything that another leader decided.
//   - A read confirmed by ReadIndex sees everything that was applied anywhere before the read was requested.
//   - A replica that cannot write or sync stops at once and for good, with a message. It never retries a failed sync.
//   - A message that no correct peer sends is refused and counted. It never ends the process.
//   - Every queue is bounded.
//
// Not guaranteed is that a proposal enters the log, or that its outcome is known: a proposal is applied, given back
// (ProposalDropped), or of unknown outcome (Unlead). The nodes of a cluster trust each other. A group stops making
// progress when a majority of its voters has lost their disks.
//
// # Parts
//
// A Replica is one member's copy of a group: go.etcd.io/raft as a library without goroutines (RawNode), the log
// (raftnode/wal), the snapshots (raftnode/snapshot) and the Machine. A Group gives a replica its turns, on a goroutine of
// its own. A Host has the data directory, the connections to the other nodes (raftnode/transport), and the groups.
//
// The parts of a replica own their fields, and each has one file:
//
//	raftLog          log.go            entries and hard state, in memory
//	diskLog          writer.go         the same on disk, and the write under way
//	applied          machine.go        the machine and the members, as of the applied index
//	leadership       leadership.go     role and leader, search for a leader, transfers, slow disks
//	memberChanges    changes.go        changes of members
//	snapshots        snapshots.go      snapshot files, and the one being written
//	snapshotSends    peersnapshots.go  snapshots being sent; also receives and installs them
//	reads            reads.go          linearizable reads
//
// # A turn
//
// A turn begins with the write that has ended since the last one: its promises are sent, which are votes and
// acknowledgements of entries, and raft learns that the entries are durable. Then:
//
//  1. Messages from peers are checked and passed to raft, before time advances: a heartbeat that waited in the queue
//     must count before the ticks that passed meanwhile, or a paused node would call an election because of its own
//     pause.
//  2. Lost connections are handled. A follower that lost the connection to its leader forgets that leader and, after a
//     short random delay, asks the others whether they would vote for it.
//  3. Time advances, by at most two ticks at once.
//  4. Snapshots from a leader, which are on disk and checked by now, are installed.
//  5. Requests are handled: reads, transfers of leadership, changes of members.
//  6. A leader pulls proposals from the machine, unless a write or a large round is still under way.
//  7. Everything that raft has ready is done, repeatedly, in this order:
//     a. the machine is told when leadership was lost;
//     b. messages that promise nothing are sent, above all the leader's entries, so that followers write at the same
//     time; if no client waits for it, a message that only reports a commit is delayed, and mostly replaced by the next
//     round;
//     c. hard state and entries go to the log, which writes them as one frame and syncs once, beside the turns; their
//     promises wait for that. The turn waits for a new term or vote and for the mark of a snapshot, and does the
//     write itself while the disk is quick;
//     d. committed entries that are on this disk are applied, before b on a leader that has nothing to write, and changes
//     of members among them take effect;
//     e. the machine starts to lead once it has applied an entry of its own term.
//  8. Reads and requests are answered.
//  9. The next piece of a snapshot is written, if one is due.
//  10. After a second of silence, an empty frame records in the log that its last frame is durable.
//  11. Reports of commits that have waited long enough are sent, and so are the machine's messages.
//  12. The turn waits for a write that began more than a tick ago. A replica whose disk hangs falls silent, and the others
//     go on without it.
//
// # Snapshots
//
// A snapshot is pinned at the applied index and written piece by piece between turns. When its file is durable, the log
// is marked, the log in memory is compacted except for some trailing entries, and everything before the second newest
// snapshot is removed: if the newest is damaged, the one before it and the log still give the whole state.
//
// A follower that needs entries which are gone gets a snapshot on a separate connection, and raft sees the message only
// when the file is durable there. Until that follower replicates again, the leader keeps the log from that snapshot on;
// otherwise a busy group could compact faster than a follower restores. Raft refuses a snapshot on a node that the
// snapshot does not list as a member, so the leader takes a new one for a member that is younger than the newest.
//
// # Members
//
// The initial members begin with the same snapshot at index 1. Before that, each asks all others whether they already
// have data, so that no second group begins beside an existing one; founding.go has the rules and the reasons for them. A
// node that is added later begins empty, as a learner, and waits for a snapshot. Members change one at a time through
// joint consensus. The only record of the members is the log, as of the applied index, which is stored in every
// snapshot.
//
// A change is reported as complete when a majority of the new members knows that it is: a member that does not know
// still needs votes of the old configuration, and the removed node may be switched off by then.
//
// The id of a removed node is refused for good. A node that lost its disk has also lost its votes and acknowledgements,
// and must come back as another node. To enforce this, every data directory has a number, which nodes exchange when
// they connect and remember; a node that comes back with a different number is refused, and stops. See admission.go.
//
// On a restart the replica loads the newest snapshot that the log has marked, and the log after it. A snapshot that the
// log does not know was not finished, and is removed.
//
// # Reasons
//
//   - A replica is a step function. It has no goroutine, clock or randomness of its own, so a simulation runs the code
//     that production runs, and a seed repeats a run exactly.
//   - Batches are pulled. The replica asks the machine once a turn for everything that waits, so batches grow with the
//     load, without a timer and without a delay when there is none.
//   - A broken connection is a hint, not a verdict. It breaks as soon as the leader's process dies, so asking for votes
//     at once replaces a dead leader within a few hundred milliseconds. After a false alarm the others refuse, because
//     they still hear from the leader.
//   - A leader with a slow disk transfers leadership. Every operation waits for the leader's own log, even if two other
//     nodes could commit it. As a follower the node slows down only its own clients. See leadership.go.
//   - A replica takes no entry for which its disk has no room. It stays up, keeps the rest of its log for votes, and gets
//     the entry later. An entry that raft has and the disk refuses would end the process. See writer.go.
//   - Snapshots are written slowly: in small pieces with pauses, and synced every MiB beside the turns. Written at full
//     speed, a snapshot takes a core for seconds, and one large sync delays the log on the same disk.
//
// These only save time: a large round holds back the next one until it is committed; a commit is reported together with
// the next round; and the group's goroutine lets others run before it gathers requests.
package raftnode
