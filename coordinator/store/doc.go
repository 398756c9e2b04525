// Package store is the state of a cell: one revisioned key-value store for user
// keys, locks and elections, with rows of the machine beside them.
//
// # Guarantees
//
//   - The revision rises by one for each revision that changes a record, and
//     for nothing else. An empty store is at revision 1, and the first change
//     is revision 2. Several changes of one revision keep their order.
//   - Keys follow the rules of etcd v3: create revision, mod revision and
//     version of a record, ranges, transactions, reads at a past revision,
//     watching from a revision, compaction.
//   - The state depends on the calls alone, and on rows that the machine changes
//     without setting them (Store.Newest). How the calls are grouped into
//     batches (Begin to Commit) does not matter: two stores that got the same
//     calls have the same Hash and write the same Snapshot, byte for byte.
//   - A Snapshot contains everything, and Restore refuses one that is damaged
//     or incomplete.
//
// # Not guaranteed
//
//   - Durability. Everything is in memory; the log and the snapshots of the
//     node bring it back.
//   - Rollback. A batch cannot be abandoned: a change is refused before its first
//     write or not at all (see Tx.Txn). A panic within a batch must end the
//     process.
//   - Concurrent use. One goroutine owns a Store and everything that comes from
//     it.
//
// # How it works
//
// buntdb keeps the rows in order, in memory alone. The first byte of a row's key
// names its table: history, records, rows of the machine. Of the history buntdb
// has the content too. The present values of all other rows are beside it, found
// by their keys, because they change all the time and their order does not.
//
//  1. A write finds the current record, builds the next one and sets its row.
//  2. It appends an event, with the record as it was before, to the open chunk
//     of the history. The open chunk is kept beside buntdb, as it changes with
//     every event; snapshots, hashes and readers see it as if it were a row.
//  3. At the end of a revision the open chunk, once it has 64 events or 16 KiB,
//     becomes a row of the history named by its first revision. A revision
//     never spans two chunks.
//  4. Closing a chunk, AutoCompact and Compact advance the compacted revision;
//     whole chunks below it are dropped, a few at a time, and one with a large
//     revision in parts.
//
// A read at a past revision takes the current records and undoes the events
// since then: the first event after revision R that touches a key holds what
// the key was at R. This takes time in proportion to the events since R.
//
// A snapshot is walked in pieces while writes go on: the first change of a row
// that the walk has not reached keeps the old row for the walk.
//
// A read that only counts the keys under a prefix with a slash at its end visits
// them once. From then on the store keeps that count, outside of its state.
//
// # Reasons
//
//   - buntdb is a good ordered store in memory. Its file is not used: it has no
//     checksums and no frames around transactions, so that a torn write goes
//     unnoticed.
//   - A read may be made within another one, though buntdb has locks: an ordered
//     read is done in pages, and no transaction is open while the rows of one are
//     looked at.
//   - Waiting in a queue takes no revision. Waiting claims are rows beside the
//     revisioned spaces, and a lock's record changes when its holders do, so
//     the history of the record is the history of the holders.
//   - A lock that a thousand may hold has a record for each holder beside its
//     own, or each change would write a thousand. Only readers put the lists
//     together (HolderLists).
//   - History is limited by size as well as by age and revisions: to a quarter
//     of the quota. Frequent changes of a large record would otherwise fill it.
package store
