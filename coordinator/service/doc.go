// Package service handles the client requests of one cell on one node. It has no goroutine, clock or network. Its inputs are
// requests, applied log entries and the time. Its outputs are responses for streams, and work that has to run elsewhere.
//
// # Request path
//
//  1. [Service.Prepare] validates and decodes a request as the request table specifies (requests.go), and authorizes it with
//     the permissions that the node knows (authorizer.go). It modifies only the call, and runs on the reader's goroutine.
//  2. [Service.Turn] runs the prepared items. Under load they wait in a queue that is fair between tenants (fairqueue.go).
//  3. A read is served from the local state; a linearizable read first waits for a ReadIndex round (reads.go).
//     A command is submitted to the cell, and gets its response when its log entry is applied (commands.go).
//  4. [Service.Output] receives the effects of applied entries, and sends events to sessions (sessionrouter.go) and
//     watches (streams.go).
//  5. [Service.Flush] ends each unit of work: it polls the waiting calls (polledcalls.go), sends one ReadIndex request for
//     all new reads, and writes each stream that has new responses once.
//
// [Service.Tick] also checks that the node is up to date (staleness.go). A stale node ends watches and waiting requests,
// and rejects writes and linearizable reads at once, so that clients move to another node.
//
// sessions.go, locks.go, elections.go and keys.go each hold the decoding, encoding and listing of one kind of object.
//
// # Ownership
//
// The event loop, the fair queue, the linearizable reads and the authorizer form the core, and call each other. Every other
// component embeds the event loop, is the only writer of its own fields, and is known only to [Service] and to the components
// that have a field for it.
//
// One goroutine calls all methods, unless a method's comment says otherwise.
//
// # Reads and stale nodes
//
// Reads are not written to the log. The leader confirms its leadership once for all pending reads (ReadIndex), and the client's
// node responds from its own state once it has applied that index.
//
// Each node runs a linearizable read every second, and is stale after 3 s without a successful read. Knowing a leader is not
// enough: a learner remembers a leader that is gone, and a node can receive heartbeats without applying entries. A hung node
// sends no error, so clients also check their node with a linearizable read (sdk/quorum.go).
package service
