// Package fleet decides what follows from the directory of cells ([machine.Directory]). It has no goroutine, clock, disk or
// network, so that a simulation runs it. Each function looks at how things are and returns the next step. A step that fails is
// found again, and a node that restarts, or a new leader, goes on from what is there.
//
//   - A node starts the replicas that it has a seat for, and removes those that have left ([Next]).
//   - The leader of a cell brings its members in line with its row ([Lead]).
//   - The node that is asked turns a request into a command ([Command]), and the reports of all nodes into a list ([Describe]).
//
// A node may see the directory late, and after a restart an older one than before. So:
//
//  1. Files go only because a row says that the seat has left, or that the cell has ended. A row that is missing says nothing.
//  2. Before a node forgets a seat, it writes down the version that it has seen, and acts on no older one.
//  3. A seat is reported as left only when the cell has removed that member, and so can never add it again.
//  4. A leader whose cell has a seat that its row lacks does nothing: the row is old.
//  5. A replica that has begun starts without the directory.
package fleet
