// Package witness applies the same log entries to the newest release's state machine and the current one. It reports any difference in
// replies, state size, state hash or snapshots.
//
// During a rolling upgrade, one cell has nodes of two versions. Even a reworded error makes their states diverge, because the
// state includes cached replies.
//
//  1. [released.Machine] adds the released packages to a build. A normal build compiles without them
//     (see [Available]). testdata/present.go.txt is the file that imports them.
//  2. [New] creates the witness for a new cell.
//  3. [Witness.RaiseLevel] ends the comparison if the release does not support the feature level of the next entry, because
//     its nodes could no longer be members of the cell.
//  4. [Witness.Apply] compares the output for each entry, and [Witness.Compare] compares the state.
//
// # Older releases
//
// Older releases are not compiled. The tests replay random logs with the results that those releases computed, from the files
// levels*.gob.gz in coordinator/machine/testdata/recorded. Record a feature level while the newest release has it:
//
//	go test ./chaos/released/witness -run TestStateMachineMatchesReleaseOnRandomLogs -record
package witness
