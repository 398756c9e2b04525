// Package memorybudget is the memory policy of a node. It owns the size of the budget, and every threshold within the budget. Other
// code measures a [Usage] and asks it what to do. The package is pure: it measures nothing and frees nothing.
//
// The budget is the memory limit of the Go runtime. As a node uses more of it, the node's [Pressure] rises:
//
//	used   pressure   reaction                                                       carried out by
//	50 %   Moderate   the Raft log is limited to a sixteenth of the budget           coordinator
//	70 %   Tight      old history and idle connections give way                      coordinator
//	75 %   High       a shortage that has begun continues                            peers
//	85 %   Short      the cells that caused the shortage reject new data             peers
//	90 %   Critical   other cells share a reserve; large puts stay out of the log    peers
//	100 %  Exhausted  all cells reject new data once the reserve is used up          peers
//
// Freeing history takes time, so a node whose history grows fast reacts to the use that it expects, but never below Moderate.
//
// Go cannot reserve memory, so the thresholds leave a margin, and do not guarantee that the process stays within the budget. A
// measurement of the heap dates from the last garbage collection.
package memorybudget
