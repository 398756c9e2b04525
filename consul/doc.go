// Package consul serves the sessions and keys of Consul's HTTP API on the client port, as far as consul lock, consul kv,
// and Lock and Semaphore of its Go client need them. There is no service discovery.
//
// The key K is the key consul/K of the cell, and a session is a session. To acquire a key, its session claims the lock
// consul/K of the cell, with its lock delay, and a transaction that compares the token then writes the token into the
// key. A key shows a session for as long as that token holds the lock (entry.go). So the end of a session frees its keys
// in the same revision, and no node has anything to clean up.
package consul
