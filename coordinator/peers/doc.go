// Package peers implements the messages that the nodes of a cell exchange outside the Raft log. It has no goroutine, clock or
// network: it receives messages, applied entries and the time, and hands off outgoing messages and blocking work.
//
//   - Every node reports its status to all others four times a second (reports.go). The reports determine the status of the cell
//     (status.go), the health of this node (health.go), and whether there is enough disk space and memory (capacity.go).
//     Learners get each other's reports through the leader (relay.go). A node that is low on memory adds what takes its memory
//     (memoryconsumers.go).
//   - A node with a zone sends a label with each report (zones.go), and a leader outside the leader zone transfers leadership
//     to a voter inside that zone (leaderzone.go), unless that voter has more broken links (links.go) or keeps losing the leadership
//     (leaderchanges.go). Zones stay out of the log: commands name nodes, so applying them needs no zone and no feature level.
//   - Nodes compare hashes of their states, and a node that differs from the majority stops (consistency.go).
//   - Any node can forward a leadership transfer (transfers.go) or a membership change (members.go) to the leader.
//   - Any node of the default cell can query the other nodes for the status of their replicas of all cells (survey.go).
//
// A message is a kind byte followed by its content. Package cell owns the kinds below 0x80. A malformed message, or a message of
// an unknown kind, is dropped; trailing bytes, which a later version may send, are ignored. Nothing is acknowledged: the next
// report replaces a lost report, and requests are retried.
//
// A client request that needs other nodes yields a poll function, which the caller calls until it returns the response. The
// caller sets the argument last on the final call, when it cannot wait any longer.
//
// All methods must be called from one goroutine.
package peers
