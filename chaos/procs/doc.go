// Package procs injects faults into a cluster of real conch processes, and checks that Conch's guarantees hold.
//
// Usage:
//
//	go run ./chaos procs -for 5m -seed 7            three nodes
//	go run ./chaos procs -for 5m -seed 7 -nodes 5   five nodes
//	go run ./chaos procs -for 5m -power             adds disks that lose power, stall, fail and fill up (needs root)
//	go run ./chaos procs -cuts 250                  only power cuts, one after the other (needs root)
//	go run ./chaos procs -for 5m -sites             three distant sites, each of which is lost in turn (needs root)
//	go run ./chaos procs -for 30m -sites -steady    three distant sites without faults (needs root)
//
// As root, each node runs in its own network namespace, connected by a bridge. Otherwise all nodes use loopback, and network
// faults are left out. The seed determines the order of faults and the clients' requests, but not the scheduling of processes,
// so the same seed gives the same plan but a different history.
//
//  1. Clients run the workloads: contended, shared and cached locks, semaphores, try-locks, abandoned waits,
//     sessions with a TTL of 500 ms, elections, keys and transactions. Some clients stay with one node, some
//     follow the leader, and some are separate processes, including the Python, Node and Java clients. An operator
//     breaks locks, removes election leaders, transfers leadership and ends sessions. A holder that loses its
//     grant takes a while to stop, and may overlap with the next holder only if the operator has used force. Watchers and observers
//     follow all changes while the history is compacted. Everything is recorded. Short-lived conch lock and
//     conch once calls with default flags, in a second cell, must succeed
//     whenever a quorum is healthy for their whole timeout. Sharded workers in that cell restart and are cut off,
//     and no shard may run twice. Contenders for one lock run there under conch lock and conch supervise, each with a child
//     process that writes to a file. Their conch or program is killed, paused or cut off, and their writes must not overlap.
//  2. Up to four faults are active at a time: one or all processes are killed, terminated, paused or restarted;
//     links are cut in one or both directions, flap or drop packets; client and peer connections break; Raft
//     leadership moves; power fails; an fsync fails; log output is not read; clients are paused or killed.
//     The schedule covers every kind of fault before it deliberately repeats one.
//  3. Periodically, and at the end, all faults heal, and every client must make progress within 15 seconds and the default lock delay.
//     The shards must be spread evenly by then, and a contender must write. At the end, a quick handover must have followed
//     a kill of conch lock, of conch supervise, and of a supervised program.
//     Finally, package check verifies the whole history, and the nodes are shut down.
//
// A run with -sites has its own clients and faults. Each site has one node and clients with a TTL of 10 s, and the links between
// the sites have latency, limited bandwidth and loss. First the sites take turns to write 1.4 MB, and any election or lost session
// is a violation. Then each site is cut off in turn, and the clients of the other sites must keep their sessions.
//
// Every node exit is checked against its exit code and last log lines. The code must be 0 after a requested shutdown, or 1 with
// the reason after a failed disk, a full disk or exhausted file descriptors. A node may die from a signal only if a fault killed
// it. Any panic in a node's log, even a recovered panic, is a violation, and so is a data race. With a race-enabled binary
// (-binary), the first race stops the node.
//
// The exit code is 0 without violations, and 1 with a violation, in which case the log directory is kept. A run of five minutes
// or more also exits with 1 if a kind of fault never took effect, or a checker had nothing to check. The exit code is 2 if the
// run itself failed; the history up to the failure is still checked. A killed run leaves links, namespaces, mounts and its
// temporary directory behind, and the next run removes them.
//
// The package needs Linux, for nftables, bridges and file systems that can be shut down.
package procs
