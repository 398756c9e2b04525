// Package recorder provides test clients that record their requests and responses as a history for package check.
//
// A [Client] wraps the Go client. It records each call with an unknown outcome before making the call, and again when the call
// returns, so the history stays correct if the client is killed in between. Records go to a [Sink], which is either a [Journal]
// in the same process or a pipe to a Journal in another process.
//
// A [Worker] repeats one [Job]. An [Operator] breaks locks, removes election leaders and ends sessions. A [Consumer] consumes a
// watch or an election observer for a whole run.
package recorder
