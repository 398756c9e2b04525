// Package sim runs a whole cell in one goroutine and in virtual time, from one seed: the real replicas (raft, log,
// snapshots), the real state machine, cell and service of several nodes. The file systems lose what was not synced, the
// network delays, loses, doubles and reorders messages, and clocks run at different rates. Clients act like the SDK, with
// the messages of the contract on streams and in unary calls: they claim locks of all kinds, stand in elections, and read,
// write and watch keys.
//
// # A run
//
//  1. The seed draws a setting ([Config] can overrule parts of it): which kinds of faults there are and how dense, what
//     clients do, and small sizes, so that snapshots, compaction and new segments come often.
//  2. It draws the plan: which fault happens when. Every part of the world has its own source of chance, so that leaving
//     out a fault changes as little as possible.
//  3. Faults go on for a minute. Then everything heals, and the cell must recover: a leader, a lock for every client, equal
//     nodes, and no session without a client.
//
// The same seed gives the same run, to the last event: a hash of the trace shows it.
//
// # What goes wrong
//
// Nodes crash at any file operation, between write, fsync, send and apply, within a snapshot, in a joint configuration,
// one or all at once, and any part of their unsynced writes survives. They are paused while their input piles up. Links
// are cut one way or both, flap, and split the cell. Disks are slow, full, fail to write or sync, or are damaged (bits,
// sectors, ends, files) or lost while a node is down. Clocks change their rate and jump. Leadership is transferred. Members
// join, are promoted, leave and are replaced. Clients pause, vanish and repeat requests. They replace their stream, at
// another node or the same, while the node still reads the old one. One fault connects all clients to the leader and then
// isolates or pauses it, while two clients go on reading there. [Fault] lists the kinds, and [Situation] what must have
// happened in a long run.
//
// In one run of 25 there is little but damage ([Damaged]): all nodes stop, the files of one are damaged in more ways, and
// it starts again with a bare majority, so that the others cannot repair what it has lost.
//
// In one run of 25 rights are switched on ([Rights]). Clients lose and get roles while they work, for all names or some,
// alone or together, are blocked, and have quotas that change. When everything heals they get all rights back.
//
// In these runs, and in one of 3 others, clients read ranges and have watches ([Watching]). At times they do not read for
// seconds, so that their watches fall behind what the cell keeps.
//
// In one run of 5 clients keep locks ([Keeping]): they number their tenures from blocks of tokens, and answer notices late or
// not at all. Their claims of several locks are mostly for any of them.
//
// In one run of 16 the cell has stays in its ids, as all cells but `default` have ([Staying]). Members change more often, and
// most that join are nodes that have left before: they come back with the next stay and without files, while messages of their
// earlier stay arrive late. Which replicas a node starts, and the steps of a leader, are the matter of package fleetsim.
//
// No more than a minority of the voters ever loses its data. Damage of the very last batch of a log with nothing after it
// is left out: it looks like a write that a crash tore, as package wal says.
//
// # Programs
//
// Each node runs the released program, today's, or today's held at the release's level ([Programs]). Nodes are upgraded in
// any order, and may be stepped back whenever their process ended. The released one is today's code that announces no
// level, and ends at an entry or a state above its own. Its data directory is opened as in production: one whose floor it
// does not know refuses it, and today's program is started instead. When everything heals all nodes get today's, and the
// cell's level must rise.
//
// # What is checked
//
// A witness, one more state machine, applies every entry when the first node does. Each property has a checker of its own
// ([Property]), and a test that breaks it:
//
//   - every node applies the same bytes at the same index (logCheck), and has the same checksum over all of them;
//   - in a build with the released state machine (package released/witness), that one gives the same output for every entry
//     and has the same state, until the cell's level rises (matchRelease);
//   - no member meets an entry or a state that its program does not know; the level never falls, is the same on all nodes
//     at one entry, and rises soon after all members can go along; no session and no claim is lost with it, and no command
//     needs a higher level than the cell has (levelCheck);
//   - a term has one leader, which has everything that was committed before; a removed node never comes back; no node
//     promises anything in an earlier term than before, or votes for two candidates in one (raftCheck, complete);
//   - a leader credits a node that has come back with no entry that only its earlier stay had (ownProgress);
//   - snapshots of one entry have the same bytes on all nodes, and give the same state back (snapshotCheck);
//   - the invariants of sessions, locks, elections and store hold, and the holders of a lock may hold it together
//     (compatible);
//   - tokens rise, also those of tenures that clients grant, and a claim never has two (tokenCheck);
//   - locks are granted in the order in which claims were accepted, except that a claim passes exactly the waiters that
//     its caller's grants block; callers that keep one lock order are never refused as a deadlock (firstCome, waitGraph);
//   - a grant names the last tenure of its primary lock that was not cancelled (predecessorCheck);
//   - a try waits for a cached lock until its client responds, and no longer than the grace period (gracePeriod);
//   - a claim waits for as long as it asked to, and no lock is granted and no election led during a delay; none waits behind a
//     kept lock whose holder got no notice (waitCheck);
//   - a repeated request gets the same answer through every node, and no value is put twice (onceCheck);
//     another request with its sequence is refused (useCheck);
//   - a session expires after its client's own deadline, for every keep-alive that was ever applied, and soon after its
//     time when all is well (lifeCheck);
//   - only one client at a time believes that it holds a lock, or that it leads an election without pre-emption (clash);
//   - an election has one leader at a time, terms that rise by one, and each leader learns its predecessor (leaders); a
//     proclamation is in the record, and a leader that resigned or handed over does not lead (carriedOut);
//   - every transaction reads, decides, answers and writes what the specification of keys says; only the end of a session
//     changes keys without one, and no key outlives its session (keyCheck);
//   - a request is answered at no older revision than any client had seen when it was sent, reads included, and a read is
//     true of its revision (floorCheck, keyCheck);
//   - there is a leader, and writes are answered, soon after everything healed (prompt);
//   - with one node down or slow, or while a session with many locks ends, other clients wait at most three times as long
//     as before (slowdown), and the end of that session costs neither the leader nor another session (hoard);
//   - beside a tenant whose requests are at the edge of what is allowed, others keep their sessions and wait little longer
//     (careless);
//   - in runs in which rights change, no command takes effect and no claim is granted without the right to it; a node shows
//     an identity only what the rights at the node's last applied entry allow; a linearizable read respects every change of
//     rights that was acknowledged before the read began; and a request that the rights allow is not refused (rightsCheck,
//     which evaluates rights with a rulebook of its own);
//   - ranges have all keys there are, and a watch shows every change in its range once and in order, with the record before
//     if it asks for that, wherever it continues after a broken connection (sight);
//   - the events of a session go to the newest stream that it was attached to (judgePushes);
//   - a node that has lacked an applied entry for 8 s has ended its watches, the streams of its sessions and its waiting unary
//     claims (lagCheck);
//   - sessions, locks, places in queues and keys are as many as the cell counts; no quota is exceeded, and none refuses a
//     request that gives something back (quotaCheck);
//   - each period of a job has one run, and none is missing while machines call for it, though the clocks of some machines and
//     of a minority of the nodes are wrong (jobs);
//   - damage is repaired or refused by name, never silent (silent), and after a failed write or sync a node promises
//     nothing (broken).
package sim
