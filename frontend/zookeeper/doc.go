// Package zookeeper serves ZooKeeper clients on the client port of a node. docs/compatibility/zookeeper.md lists the supported
// features and the differences from ZooKeeper.
//
// A ZooKeeper session is a session of the cell, and znodes are stored as keys (see package znode). Package tree computes the
// effect of each operation. This package does the reads and writes on behalf of the client, so access control, quotas and the
// audit log apply as they do for every other API.
//
// # Connections
//
// One goroutine reads messages. A second goroutine owns all other state, and serves the requests in order:
//
//  1. Reads that arrive together are served from one snapshot of this node's state.
//  2. Writes that arrive together become one transaction. A write is rejected only after a linearizable read, because this node
//     may be stale.
//  3. Before each response, the client gets its watch events up to the revision of that response. Later events follow the
//     response, because a client only knows about a watch once it has the response.
//
// # Watches
//
// Each node has one watch in the cell on all znodes, and passes each change only to the connections whose watches it can fire
// (notifier.go). The client's permission is checked when it sets a watch, and again before an event if permissions have changed
// since.
//
// # Contention
//
// A transaction fails if another client has changed its keys first. The failed writes then reserve their keys on all nodes, so
// that they do not starve (reservations.go).
//
// # Sessions
//
//   - The session's TTL in the cell is one second longer than the client's timeout. A request sends a keep-alive unless one was
//     sent in the last half second, so the session lasts for the whole timeout after every request.
//   - A client abandons a connection after two thirds of its timeout without a response. So a response is only sent if the cell
//     has acknowledged a keep-alive that was sent within the last third. A partitioned client therefore notices the partition
//     before its ephemeral znodes are deleted.
//   - Each write has a sequence number within the session. The write takes effect at most once, even across a leader change, and
//     never after the session has ended.
//   - A new connection of a session first acknowledges all sequence numbers of earlier connections. The cell then rejects their
//     in-flight writes, so no write can appear after the client has checked for it.
//   - A client logs in after it has received its session, but a session in the cell belongs to the identity that opened it. So
//     while authentication is enabled, the session is opened in the cell at the first login or write.
//
// # Corner cases that differ from ZooKeeper
//
//   - pzxid does not change when ephemeral children are deleted with their session, or when children are deleted while the storage
//     quota is exceeded. cversion and watches still reflect those deletions.
//   - The response to setData or setACL has numChildren, cversion and pzxid as of just before the write.
//   - A create with an invalid path whose parent is missing fails with BadArguments, not with NoNode.
//   - A client whose last zxid is ahead of the node is served once the node has caught up, instead of being disconnected.
//   - On a session's previous connection, a read succeeds and a write closes the connection. Neither fails with SessionMoved.
//   - "Node count" and zk_znode_count include one more entry for each znode that has had children. They are 0 without the permission
//     to read.
//   - If a node crashes, the renewals by the reads of its last half second can be lost.
package zookeeper
