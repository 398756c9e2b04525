// Package rules tests that the command and the libraries follow the client rules of docs/semantics.md.
//
// Each row of the matrix is one situation, such as an outage while a caller is queued. The row runs against the ordinary call of the
// command, Go, Java, Python threads, Python asyncio and Node. Every cell of the matrix has its own node and real processes with default
// settings. The checks concern the work itself, which prints a line for each step, and not the cluster's view of the lock.
//
// All clients must behave alike. A row that expects a difference states the reason, which must lie in the language or the runtime.
package rules
