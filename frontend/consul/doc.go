// Package consul serves the sessions, keys and key transactions of Consul's HTTP API on the client port. There is no service
// discovery.
//
// The Consul key K is stored as consul/K, and a Consul session is a session of the cell. To acquire a key, a session acquires
// the Conch lock consul/K, with the session's lock delay, and then writes the fencing token into the key. A key reports a
// session for as long as that token holds the lock (entry.go). So the end of a session frees its keys in the same revision, and
// no node has to clean up.
//
// Every write is a list of /v1/txn operations, and is executed optimistically (execute.go):
//
//  1. Read the keys of the operations and their locks at one revision.
//  2. Apply the operations to that snapshot in memory (plan.go).
//  3. Acquire the locks that the operations need (lock.go). Consul clients do not see a grant until its token is in the key.
//  4. Commit one native transaction that compares the snapshot, writes the keys, and ends the grants of released and deleted
//     keys (commit.go). If a comparison fails, start again.
//
// An acquire first reads its session linearizably. The reads of steps 1 and 3 then need no round trip: see package caughtup.
//
// These corner cases differ from Consul:
//
//   - A transaction that frees a key and locks it for another session fails with status 409.
//   - A key keeps its CreateIndex if one transaction deletes it and sets it again.
//   - A release succeeds while the storage or a quota is exhausted. If the new value is larger than the old one and does not fit, the
//     key keeps the old value.
//   - status/leader returns the address that the client used, or an empty string if there is no leader.
package consul
