// Package placementsim simulates the placement of cells. Five nodes start, move and delete cells by following package placement. The
// cell directory is the real state machine, which each node sees with a delay. The replicas are real Raft replicas on in-memory
// disks, with a state machine that only counts. The simulation runs in one goroutine and in virtual time, so a seed reproduces a
// run.
//
// A run has up to four phases:
//
//  1. An operator creates, moves, copies and deletes cells while faults occur (actions.go).
//  2. All nodes run without the directory. Every cell that has not lost a replica must commit.
//  3. The directory returns. Each cell's members must converge on the directory, and reconciliation must stop.
//  4. For every third seed, an operator replaces disks and restarts nodes as soon as the health check allows
//     (operator.go). No cell may lose its quorum. For another third, the nodes get zones, and one zone is lost whenever the
//     health check passes (zones.go). Every cell of three or more nodes must commit without that zone.
//
// invariants.go contains the invariants that are checked throughout.
//
//	go test ./chaos/placementsim -seeds 20000
//	go test ./chaos/placementsim -run TestRandomSimulationsViolateNoInvariant -v -args -from 4711 -seeds 1 -trace
package placementsim
