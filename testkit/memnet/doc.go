// Package memnet is an in-memory TCP network for tests. Unlike sockets, its connections work in virtual time.
//
// Connections have deadlines, flow control and resets, and hosts can exit or lose power. Most tests use the network through package
// testnet.
package memnet
