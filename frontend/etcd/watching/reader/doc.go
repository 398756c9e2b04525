// Package reader models an etcd client that reads a watch stream, for testing what servers send.
//
// [Client] handles each response as etcd's Go client does (watch.go in go.etcd.io/etcd/client/v3), and reports any response that
// the real client would drop or deliver to the wrong watch. [Client.Check] compares what each watch received with a [History] of
// all writes. [Run] drives a [Server] with random writes and watch requests; any server that speaks etcd's protocol will do.
package reader
