// Package witness has the released state machines apply the entries that today's
// applies, and says where one differs: in what it answers, in the size of the state,
// in its hash, in a snapshot.
//
// Nodes of two programs are members of one cell while it is upgraded. There a
// reworded refusal is enough to part them, since the state remembers replies.
//
//  1. [released.Machines] adds the released packages to a build. Only such a build has
//     them ([Here]); a plain one compiles without. testdata/present.go has a line for each release.
//  2. [New] makes the witness of a new cell.
//  3. [Witness.Rise] takes leave of the releases that do not know the level of the next
//     entry. Their nodes can be part of the cell no longer.
//  4. [Witness.Apply] takes each entry with what today's machine gave for it, and
//     [Witness.Compare] the state.
package witness
