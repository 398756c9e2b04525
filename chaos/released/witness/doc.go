// Package witness applies the same log entries to the released state machines and the current one. It reports any difference in
// replies, state size, state hash or snapshots.
//
// During a rolling upgrade, one cell has nodes of two versions. Even a reworded error makes their states diverge, because the
// state includes cached replies.
//
//  1. [released.Machines] adds the released packages to a build. A normal build compiles without them
//     (see [Available]). testdata/present.go.tmpl generates the file that imports them.
//  2. [New] creates the witness for a new cell.
//  3. [Witness.RaiseLevel] drops the releases that do not support the feature level of the next entry, because
//     their nodes could no longer be members of the cell.
//  4. [Witness.Apply] compares the output for each entry, and [Witness.Compare] compares the state.
package witness
