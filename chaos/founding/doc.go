// Package founding tests how nodes without data begin a cell: late, with other lists of members, with lost directories,
// and through power cuts at any moment.
//
// The simulation starts below the server, so these tests run whole servers as [coordinator.Start] makes them, with real
// goroutines and real DRPC. They run in virtual time (testing/synctest), over a network and on disks in memory.
package founding
