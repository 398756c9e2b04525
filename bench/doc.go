// Command bench compares Conch with etcd, ZooKeeper and Redis on one machine:
//
//	go run .                  # everything, about an hour
//	go run . -report          # the figures of docs/performance.md, over an hour
//	go run . -quick           # one short round, a few minutes
//	go run . -systems conch,etcd -work cycles,handover
//	go run . -systems conch-etcd,etcd   # etcd's client against Conch and against etcd
//
// README.md explains the workloads, the method and how to read the results.
//
// A run has three rounds by default, and each figure is the median of the rounds. A round has these steps:
//
//  1. It starts each system in turn on loopback, with fresh data under -data, and runs the workloads one after the other.
//  2. It starts a fresh cluster for each workload that needs one, such as idle sessions.
//
// A run always ends: -limit is its timeout. The run then kills its servers and removes their data. If bench itself dies,
// the kernel kills the servers. A failed workload becomes a note below the table, and the exit code is 1.
// Two simultaneous holders of a lock abort the run.
package main
