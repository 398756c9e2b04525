// Package etcdmodel uses etcd as the reference model for Conch's key-value store. It sends the same random puts, deletes,
// ranges, transactions and compactions to a real etcd, to package coordinator/store, and to real Conch processes through both
// Conch's and etcd's client. All revisions, versions, counts, orders and errors must match.
//
// The timing of watch events differs between servers, so watches are not compared directly. Instead, random clients watch Conch
// and etcd, and package frontend/etcd/watching/reader checks what each client received.
//
// The package contains only tests. The generator avoids the cases in which Conch differs on purpose.
// TestListedDifferencesFromEtcdStillExist and docs/compatibility/etcd.md list those cases, with the reasons.
//
//	TEST_TIER=ci go test ./...                            # a few sequences
//	TEST_TIER=ci go test -run Random -runs 100 -steps 1000 .
//	TEST_TIER=ci go test -run Random -seed 7 -runs 1 .    # repeat a failed seed
//	TEST_TIER=compat go test -run RandomWatches -runs 30 .
package etcdmodel
