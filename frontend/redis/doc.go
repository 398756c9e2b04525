// Package redis serves the Redis commands that lock libraries use, on the client port. It is not a cache: all other commands are
// rejected, and every write is persisted on a quorum of nodes.
//
// Each Redis key is stored under the prefix redis/. A key's TTL is a dedicated session that no client renews, and setting a new
// TTL opens a new session (sessions.go). Commands, scripts and MULTI transactions all run on a view of the keys that they
// access. One transaction in the cell then compares what they read and applies their changes (commit.go). So the Raft log
// contains no Redis commands, and scripts run on their connection's goroutine, never on the node's event loop.
//
// Commands that arrive together on a connection run on one view, and share that transaction (pipeline.go).
//
// commands.go has the table of all commands. Package resp implements the wire format, and package script runs Lua with resource
// limits.
package redis
