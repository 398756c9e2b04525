// Package service is what a node does for the clients of a cell, in turns. It has no goroutine, clock or network: it gets
// requests, applied entries and the time, and hands on answers for streams and work for elsewhere.
//
// # The way of a request
//
//  1. [Service.Prepare] checks and decodes a request by its row of the table (requests.go), and judges it by the rights
//     that the node knows (rights.go). It touches nothing but the call, and runs on the goroutine that has read it.
//  2. [Service.Turn] takes the prepared items. On a crowded node they wait in the line, where tenants take turns (line.go).
//  3. An action answers from the state, a linearizable one after the leader has confirmed that it is the newest (reads.go).
//     A command goes to the cell, and is answered when its entry is applied (commands.go).
//  4. [Service.Output] takes what applied entries have changed, and sends the events to sessions (sessions.go) and
//     watches (streams.go).
//  5. [Service.Settle] ends each piece of work: calls that wait get their answers (waiting.go), the leader is asked once for
//     all reads, and each stream with news is written once.
//
// [Service.Tick] also checks that the node is up to date (staleness.go). A stale node ends and rejects whatever waits for
// events, so that clients move to another node.
//
// sessions.go, locks.go, elections.go and keys.go have all that decodes, answers and lists one kind.
//
// # Who owns what
//
// The loop with its line, the reads and the gate are the core, and call each other. Every other part embeds the core,
// alone changes its own fields, and is known only to [Service] and to the parts that it names.
//
// One goroutine calls all methods, except those that say otherwise.
package service
