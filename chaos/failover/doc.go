// Package failover has only tests. They check the deadlines of the Go client while one node of three is dead, hung or cut off,
// and its latency while a disk is slow.
//
// The tests run whole servers and clients with default settings, in virtual time and on an in-memory network. A busy machine
// therefore delays nothing, and each bound is the one that the documentation promises. Package cmd/conch/e2e checks the same deadlines
// in real time for all clients, in the suite failover.
package failover
