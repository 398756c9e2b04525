// Package importer writes the data of an etcd cluster or a ZooKeeper ensemble into a cell, for conch import. Packages
// frontend/etcd/source and frontend/zookeeper/source read the data.
//
// Every write is safe to repeat, so an interrupted import can be run again. An import is not atomic: it writes many
// transactions, and clients of the cell can see a partial copy. Data that exceeds Conch's size limits is skipped and reported.
//
// An import has three steps:
//
//  1. [EtcdCopier] or [ZnodeCopier] copies the current data in batches.
//  2. [StaleKeys] or [ZnodeCopier.Prune] finds the data that exists only in the cell, and deletes it where that is wanted.
//  3. With --follow, the copier applies the source's changes until the user interrupts the import.
package importer
