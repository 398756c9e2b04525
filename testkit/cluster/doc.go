// Package cluster runs a cluster of real conch processes on this machine, for end-to-end tests and demonstrations.
//
//  1. [New] chooses ports and directories, and starts nothing.
//  2. [Cluster.Start] starts all nodes, and returns when they are healthy and at the newest feature level. [Cluster.Launch]
//     does not wait for that. [Cluster.Dial], [MustOpenSession] and [MustPut] give tests clients, sessions and
//     writes that survive a busy machine.
//  3. [Node.Kill], [Node.Signal] and [Node.Start] inject faults. [Cluster.Leader] and [Cluster.Healthy] inspect the cluster.
//
// No process is left behind: [Cluster.Close] kills all nodes, and on Linux the kernel kills them if their parent dies.
package cluster
