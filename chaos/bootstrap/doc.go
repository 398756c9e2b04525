// Package bootstrap tests cluster bootstrap with late nodes, conflicting member lists, lost data directories, and power cuts at
// any moment.
//
// Package sim does not run the server's startup code, so these tests run whole servers from [coordinator.Start], with real
// goroutines and real DRPC. They use virtual time (testing/synctest), and an in-memory network and disks.
package bootstrap
