// Package transport carries messages between the nodes of a cluster over DRPC.
//
// Every node dials every other node. A node sends on the connections that it dialed, and receives on the connections that it
// accepted, so neither direction blocks the other. Heartbeats and the small entries of all groups must not wait behind large
// messages on a slow link, so a node has several connections to each peer:
//
//   - The main connection carries all heartbeats, votes and responses, messages up to 4 KiB, and up to 64 KiB of other data that
//     the peer has not confirmed yet.
//   - The bulk connection carries the appends and payloads that exceed this window; router.go has the rules. If the peer does
//     not offer or accept a bulk connection, all messages take the main connection. To a distant peer, the bulk connection
//     is spread over four TCP connections; stripes.go says why.
//   - A snapshot gets a connection of its own for the transfer.
//
// A node that has not bootstrapped or joined yet sends only one-off requests, each on a separate connection (Request).
//
// Guarantees:
//
//  1. Messages arrive at most once, unchanged, and from the node that they name as sender. While no connection breaks, these
//     keep their order: the messages of the urgent lane, the appends of one group, and the payloads of one group that have the
//     same first byte, which is their type.
//  2. Every queue has a limit. A message is dropped if it does not fit into its queue, is too large, or was queued when its
//     connection was lost. The local Receiver is told (Unreachable) when a Raft message was dropped.
//  3. A main connection that the peer closed, as the kernel does when a process is killed, is reported immediately (PeerLost),
//     even if nothing is being sent. A timeout is not reported: a network failure cannot be distinguished from a machine failure,
//     and Raft's election timeout covers both.
//  4. An unidentified connection costs one goroutine and some kilobytes for a few seconds: connections are counted, the
//     handshake has a deadline and a size limit, and nothing reaches the node before the handshake is complete.
//  5. A connection that stops answering is replaced, even if it is idle, or a proxy still acknowledges its data; see liveness.go.
//  6. A peer that connects from a new IP address is dialed there if its own address fails; see source.go.
//
// Delivery is not guaranteed. Raft and the users of SendPayload retry as needed.
//
// The path of a message:
//
//  1. Send adds the message to the queue of the main connection, in the lane for its type, diverts it to the bulk connection, or
//     drops it.
//  2. Flush takes a batch from the main queue, urgent lane first, encodes the batch and writes it with one call. Data that the
//     connection does not accept immediately is left to its writer goroutine. The bulk connection has only such a goroutine.
//  3. On the receiving node, the connection's goroutine decodes the message, checks sender and recipient, and calls the
//     Receiver. A Receiver that blocks makes the sender's queue fill up, which is the only flow control.
//
// Messages are encoded after Send has returned, so a message must not be modified after Send. Raft follows this rule for all
// messages and entries of a Ready.
//
// The Receiver's methods are called from the transport's goroutines, concurrently for different connections. They should
// return quickly; a method that blocks delays only that peer's messages. A panic in a method closes that peer's connection, and is
// logged and counted. The methods must not call SetPeers or Close.
package transport
