// Package procs breaks a cluster of real conch processes and checks that it keeps its guarantees.
//
// Usage:
//
//	go run ./chaos procs -for 5m -seed 7            three nodes
//	go run ./chaos procs -for 5m -seed 7 -nodes 5   five
//	go run ./chaos procs -for 5m -power             with disks that are cut from power, stall, fail and fill (root)
//	go run ./chaos procs -cuts 250                  power cuts alone, one after the other (root)
//
// As root each node runs in a network namespace of its own, joined by a bridge;
// otherwise all run on the loopback address, and the faults of the network are
// left out. The seed decides the order of faults and the requests of clients, but not how the processes run: the same
// seed gives the same plan and not the same history.
//
//  1. Clients of several kinds work: locks contended for, shared, permits, tried
//     and given up, kept between uses, taken in sessions of half a second; elections; keys, alone
//     and in transactions; some stay with one node, some go where the leader is,
//     some are processes of their own, also with the clients for Python and Node.
//     An operator breaks locks, unseats leaders, hands over and ends sessions. Watchers and observers follow all of it while
//     history is compacted behind them. Everything is recorded.
//  2. Faults come, up to four at a time: processes killed, ended, stopped and
//     started, one or all; links cut one way or both, flapping and losing packets;
//     connections of clients and of nodes broken; leadership handed over; power
//     cut; a sync that fails; logs that are not read; clients stopped and killed.
//     Every kind comes once before any comes again by more than chance.
//  3. Now and then everything heals, and every client must get something within
//     fifteen seconds. In the end as well, and then package check judges the
//     whole history. The nodes are asked to end.
//
// Every end of a node is judged by its exit status and its last words: 0 when it
// was asked to end, 1 with the reason when its disk failed or was full, or it had
// no more files, and killed only when a fault killed it. A panic, also
// one that was caught, and a race in the log of a node are violations; with the race
// detector (-binary) the first race ends a node.
//
// The exit code is 0 when nothing was violated, 1 when something was (the folder
// with the logs stays) or, in a run of five minutes or more, when a kind of fault
// never took effect or there was nothing of a kind to judge, 2 when the run itself
// failed, which does not keep what had happened until then from being judged. A run
// that is killed leaves links, namespaces, mounts and its temporary folder behind,
// which the next one removes.
//
// It needs Linux, for nftables, bridges and file systems that can be shut down.
package procs
