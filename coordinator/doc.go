// Package coordinator is a node of a Conch cluster: the server around the state
// machine of a cell.
//
// # Guarantees
//
//   - Every request gets exactly one answer, on the connection that it came
//     from, or that connection ends. An error reports whether anything happened.
//   - Events of a session go to the stream that it is attached to, in the order
//     in which they happened. Of several streams of one node the one that was
//     opened last gets them.
//   - No client can make a node use unbounded memory, or hold up the consensus
//     or other clients. Connections, frames, requests under way and unwritten
//     answers have limits, each on its own and all together.
//   - Keep-alives, releases, cancellations and ends of sessions reduce the
//     load, and are not refused for it: a stream that sends too many of them is
//     read more slowly. Only a node whose loop is thousands of steps behind
//     refuses everything.
//   - When the log or the disk fails, the node stops serving, and [Server.Done]
//     and [Server.Err] report why.
//
// Delivery of a pushed event is not guaranteed. After a disconnect, a client attaches its
// sessions again and gets the list of what they hold.
//
// # The path of a request
//
//  1. The first bytes of a connection show whether the client uses DRPC or HTTP
//     (package clientport).
//  2. The goroutine that reads a stream decodes a frame (stream.go). It counts each request, refuses it past a limit
//     (calls.go), and has package service check and judge it.
//  3. The others go into the inbox of the cell's loop, which is woken once for a whole batch (loop.go).
//  4. On the goroutine that drives the consensus, package service takes its turn with them. It answers from the state, or
//     once the entry with the command is applied.
//  5. Everything queued for a stream is written as one frame (outbox.go).
//
// Unary methods and JSON over HTTP take the same path from step 2 on.
//
// Only step 4 touches the state. What runs there is pure: package service for clients, and package peers for other nodes.
// This package is the process around them, with its ports, goroutines, clocks and files (cellserver.go, around.go).
//
// # Reasons
//
//   - A client has one long stream. DRPC carries one call at a time on a
//     connection, so all requests are multiplexed on one stream: a waiting
//     claim costs an entry in a queue and not a connection, and requests that
//     arrive together are proposed together.
//   - The server limits and refuses early, because a node that accepts more
//     than it can do answers every request too late. On a busy node, each stream
//     may have only its share of the requests under way.
//   - Short answers for few streams are written by the loop itself. This only
//     saves time; everything else is left to the streams' writer goroutines.
package coordinator
