// Package e2e tests conch from outside: real processes of the real program, on
// loopback, with the faults that a machine has.
//
//	counter_test.go   twenty competing conch lock commands, the leader killed again and again
//	stopped_test.go   a holder that is stopped past its time and writes late
//	crash_test.go     all nodes killed at once under load
//	replaced_test.go  a cluster begun anew under a holder that was away
//	powercut_test.go  all nodes lose their power at once (root, Linux)
//	backup_test.go    a cluster restored from a backup, with the old nodes and clients around
//	docs_test.go      the examples of the documentation, as they are typed (Linux)
//	drill_test.go     docs/drill.md, in the same way
//	failover_test.go  how long nobody gets a lock after the leader's death
//	rolling_test.go   nodes restarted one by one, timed by conch status
//	silent_test.go    the same when the leader's network falls silent (root, Linux)
//	dev_test.go       how long conch dev needs to be ready
//	founding_test.go  nodes that must not begin a second cell of one name
//	refused_test.go   wrong data, ports and settings, and nobody to reach
//	settings_test.go  quota and retention: given at the start, changed, and kept
//	memory_test.go    a node near its memory limit
//	slack_test.go     the timer slack of a server (Linux)
//	renewed_test.go   certificates that expire, and logs that nobody reads
//	disk_test.go      disks that are full, and disks that fail (root, Linux)
//	upgrade_test.go   released nodes become today's, one by one, under load
//	released_test.go  scripts written for the released conch, with today's on either side
//	script_test.go    what such a script does
//	clients_test.go   the clients of all languages, by one table of cases
//	goclient_test.go  the Go client's part in it
//
// Figures are printed and bounded generously, since machines differ; what must
// not be lost is checked without mercy. Tests that measure or load the machine run
// one after the other, and those that mostly wait run side by side after them.
//
// CONCH_BINARY names a program to test instead of one that is built here.
// CONCH_E2E_LENGTH makes the counter test longer (a duration such as 10m).
// REQUIRE_POWER_CUT and REQUIRE_NETWORK make it a failure when power, or a network,
// cannot be cut.
package e2e
