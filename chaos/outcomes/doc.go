// Package outcomes tests that work gets done, or that its failure is reported. The other layers prove that holders never overlap, which
// is also true of a cluster in which nothing runs. The faults here leave every process alive: work that keeps failing, a rejected
// credential, a log that nobody reads.
//
// Each row of the table combines a way to run work with a lasting fault, on one of its two machines or on both. A machine is a real
// process with its own access token, and is restarted as the documented systemd units do. All rows run side by side against one node.
// A row takes these steps:
//
//  1. It waits until the work progresses without a signal.
//  2. It starts the fault, and records progress, failures, signals and the machines' logs.
//  3. It ends the fault, and checks the recorded outcome.
//  4. It waits until the work progresses without a signal again.
//
// Progress is a unit of work, counted at the resource. Holding a lock is not progress. A signal is a warning of conch status together
// with its metric, sampled every second. For a rejected credential, the signal is a repeated message from the client.
//
// A second test breaks the holder of a named crontab while its lines are due; see crontab_test.go.
//
// The package does not test faults of the cluster, or hangs without a guard, which Conch cannot see.
package outcomes
