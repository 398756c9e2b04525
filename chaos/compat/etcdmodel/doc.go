// Package etcdmodel takes etcd as the model of Conch's keys: the same random
// sequence of puts, deletes, ranges, transactions and compactions goes to a real
// etcd, to package coordinator/store, and to cells of real processes, over Conch's
// client library and over etcd's. Every result must be the same: revisions,
// versions, counts, order, refusals.
//
// Watches come at times that no two servers share. So random clients watch a cell and an etcd, and package etcd/watching/reader judges
// whether each was told the truth.
//
// The package has only tests. The generator leaves out where Conch differs on purpose.
// TestDifferences has these differences with their reasons, as docs/compatibility/etcd.md
// does:
//
//	go test ./...                            # a few sequences
//	go test -run Random -runs 100 -steps 1000 .
//	go test -run Random -seed 7 -runs 1 .    # the one that failed
//	go test -run RandomWatches -runs 30 .
package etcdmodel
