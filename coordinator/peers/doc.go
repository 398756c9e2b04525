// Package peers is what the nodes of a cell tell each other beside the log. It has no goroutine, clock or network: it gets
// messages, applied entries and the time, and hands on messages and work for elsewhere.
//
//   - Every node reports its state to all others four times a second (reports.go). From the reports follow the status of the
//     cell (status.go), the health of this node (health.go), and whether disks and memory have room (room.go). Learners get
//     the reports of each other through the leader (relay.go).
//   - Nodes compare hashes of their states, and one that differs from the majority ends (hashes.go).
//   - Any node asks the leader to hand over (transfers.go) or to change the members (members.go).
//   - Any node of `default` asks the others how their replicas of all cells are (survey.go).
//
// A message is a kind and its content. Package cell has the kinds below 0x80. A message of an unknown kind, or one that
// cannot be read, is dropped; further bytes, which a later version may send, are ignored. Nothing is acknowledged: the next
// report replaces a lost one, and requests are repeated.
//
// A request of a client that needs other nodes is an errand: a function that returns the answer once there is one.
//
// One goroutine calls all methods.
package peers
