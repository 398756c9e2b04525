// Package etcd serves the API of etcd v3 on the client port of a node, for programs that
// were written for etcd.
//
// Keys, revisions, transactions and their errors are as with etcd. Keys are those of Conch,
// and leases are its sessions, so that its own tools show what etcd's clients did. What has
// no meaning here is refused as unimplemented. docs/compatibility/etcd.md lists the differences.
//
// The gateway for JSON calls the services directly, and finds their paths in etcd's descriptions. The gateway that etcd
// itself generates would need a connection from the node to itself, on which the client's address and certificate are
// lost. It also has each answer in memory as a whole, and the lock and election services are not in its module.
//
// Each call becomes a request of package api, which a [coordinator.Local] carries out like
// those of other clients.
package etcd
