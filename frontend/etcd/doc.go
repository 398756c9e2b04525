// Package etcd serves the etcd v3 API on the client port of a node, for programs that were written for etcd.
//
// Keys, revisions, transactions and their errors behave as in etcd. The keys are those of Conch's key-value store, and leases
// are Conch sessions, so Conch's own tools show what etcd clients have done. Calls that have no equivalent in Conch fail with
// Unimplemented. docs/compatibility/etcd.md lists the differences.
//
// Each call is converted to a request of package api, which a [coordinator.Local] executes like the request of any other client.
//
// The JSON gateway calls the services directly, and takes the HTTP paths from etcd's protobuf descriptors. etcd's generated
// gateway is not used, for three reasons: it needs a connection from the node to itself, which loses the client's address and
// certificate; it buffers each whole response; and its module lacks the lock and election services.
package etcd
