// Package store holds the state of a cell: one multi-version key-value store for user keys, locks and elections, plus
// unversioned rows that belong to the state machine ("machine rows").
//
// # Guarantees
//
//   - The revision increases by one for each set of changes to records, and for
//     nothing else. An empty store is at revision 1, and the first change is
//     revision 2. The changes within one revision keep their order.
//   - Keys follow the rules of etcd v3: create revision, mod revision and
//     version of a record, ranges, transactions, reads at a past revision,
//     watching from a revision, and compaction.
//   - The state depends only on the calls, and on the rows that the state machine
//     updates lazily (Store.Newest). How the calls are grouped into batches
//     (Begin to Commit) does not matter: two stores that got the same calls have
//     the same Hash and write the same Snapshot, byte for byte.
//   - A Snapshot contains the whole state, and Restore rejects a corrupt or
//     incomplete snapshot.
//
// # Not guaranteed
//
//   - Durability. Everything is in memory; the node rebuilds the state from its
//     log and snapshots.
//   - Rollback. A batch cannot be aborted: a change is rejected before its first
//     write or not at all (see Tx.Txn). A panic within a batch must end the
//     process.
//   - Concurrent use. One goroutine owns a Store and everything obtained from it.
//
// # Keeping strings
//
// The keys and values that the store returns stay valid indefinitely, but share their memory with other data. A short key can pin a
// block of 16 KiB, a large value or a chunk of the history. Clone every string that outlives the request or the batch.
//
// # How it works
//
// The first byte of a row's key selects the table: history, records or machine rows. An in-memory buntdb holds the history. The other
// rows are stored so that the garbage collector has almost no pointers to follow (rowTable):
//
//   - Rows of up to 384 bytes are appended to immutable blocks. Once a third of a
//     block is dead, a later Commit moves the remaining rows, a few blocks at a
//     time. A larger row has an allocation of its own.
//   - A numbered slot says where a row is, and a hash index finds the slot of a key.
//   - A leaf lists the slots of up to 128 neighbouring rows, and buntdb keeps the
//     leaves in order.
//
// A change passes through these steps:
//
//  1. A write finds the current record, builds the new record and sets its row.
//  2. It appends an event, which includes the previous record, to the open chunk
//     of the history. The open chunk is kept outside buntdb, because it changes
//     with every event; snapshots, hashes and readers treat it like a row.
//  3. At the end of a revision, an open chunk with 64 events or 16 KiB is closed:
//     it becomes a history row, keyed by its first revision. A revision never
//     spans two chunks. buntdb holds the chunk compressed; snapshots, hashes and
//     quotas see its plain bytes. A large chunk is not compressed, and takes over
//     the keys and values of deleted records, once they are outside of blocks.
//  4. Closing a chunk, AutoCompact and Compact advance the compacted revision.
//     Chunks below that revision are dropped a few at a time, and a chunk with a
//     large revision is dropped in parts.
//
// A read at a past revision R takes the current records and undoes the events since R: the first event after R that touches a
// key holds the key's record at R. The cost is proportional to the number of events since R. Each closed chunk lists the hashes of
// its keys, so that a reader of one key can skip the other chunks (SkipToKey).
//
// A snapshot is read in pieces while writes continue. It is copy-on-write: the first change to a row that the snapshot has not
// reached saves the old row. A snapshot for a backup omits most of the history (SnapshotForBackup).
//
// A count-only read of a prefix that ends in a slash visits the keys once. From then on the store caches that count, outside of
// the replicated state.
//
// # Reasons
//
//   - buntdb is a good ordered in-memory store. Its file format is not used,
//     because it has no checksums or transaction framing, so that a torn write
//     would go unnoticed.
//   - The history shares no string with current records. A restored state
//     therefore needs no more memory than the original.
//   - Reads may be nested although buntdb takes locks: an ordered read fetches
//     leaves in pages, and no buntdb transaction is open while a page is visited.
//   - Joining a wait queue creates no revision. Waiting claims are machine rows,
//     and a lock's record changes only when its holders change, so the history of
//     the record is the history of the holders.
//   - A shared lock can have a thousand holders, so each holder has its own record;
//     otherwise each change would rewrite all of them. Only readers assemble the
//     list of holders (HolderLists).
//   - Besides age and revision count, history is limited to a quarter of the
//     quota. Frequent changes to a large record would otherwise fill the quota.
package store
