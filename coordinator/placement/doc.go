// Package placement decides where the replicas of cells run, based on the directory of cells ([machine.Directory]). It has no
// goroutine, clock, disk or network, so that a simulation can run it. Each function inspects the current state and returns the
// next step. A step that fails is returned again, so a restarted node or a new leader continues from the current state.
//
// The directory has one row for each cell. The row lists the cell's seats: each seat assigns one replica incarnation to a node.
//
//   - A node starts the replicas that are assigned to it, and deletes the replicas that have left their cell ([NextSteps]).
//   - The leader of a cell reconciles the Raft membership with the cell's row ([ReconcileMembers]).
//   - The node that receives an administrative request turns it into a command ([Command]), or turns the reports of all nodes
//     into a list of cells ([Describe]).
//
// A node may see the directory late, and after a restart it may see an older version than before. Therefore:
//
//  1. Files are deleted only if a row says that the replica has left, or that the cell was deleted. A missing row means nothing.
//  2. Before a node forgets a replica, it stores the directory version that it has seen, and never acts on an older version.
//  3. A replica is reported as having left only when the cell has removed that member, and so can never add it again.
//  4. A leader whose cell has a member that is newer than the row does nothing, because the row is stale.
//  5. A replica that has data starts without the directory.
//
// # The path of creating a cell
//
//  1. [Command] chooses the nodes, and spreads them over the zones (placement.go). The command carries only their names.
//  2. The default cell applies the command, which adds a row to the directory.
//  3. The cell manager of each listed node starts its replica from machine.InitialState.
//  4. The new cell's leader reconciles its members with the row, one step at a time.
//  5. A node routes a request to its replica of the cell, or responds with CELL_ELSEWHERE.
//
// Each node has the directory on its own disk, so no cell needs the default cell to serve, elect a leader or restart. A starting
// node waits up to 3 s for a leader of the default cell, and up to 30 s to catch up, before it starts its other replicas, so
// that replicas which a recovery has removed do not run.
//
// Learners report their health to the voters, and the leader forwards it to the other nodes. Without a leader, nodes report
// directly to each other.
package placement
