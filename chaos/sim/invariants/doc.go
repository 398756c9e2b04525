// Package invariants checks the simulation's safety properties against each applied log entry. It knows nothing about nodes,
// clients or faults.
//
// Each property has one file and one [Checker]. A checker keeps its own model, which it builds from commands, replies, events and
// store changes. For every entry, the simulation's witness does the following:
//
//  1. It applies the entry to its own state machine.
//  2. It calls [NewAppliedEntry], which pairs the commands with their replies and collects the grants.
//  3. It calls the checkers in a fixed order, and stops at the first violation.
//
// The order matters, because a checker may read the model of another checker, or annotate the entry for later checkers. Each
// checker's comment names what it must follow.
//
// To add a property, add a file with a checker here, and add the checker to the list in the simulation's checkers.go.
package invariants
