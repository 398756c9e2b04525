// Package e2e tests the conch binary from outside. The tests run real processes, kill and pause them,
// break their disks and networks, and run the clients and the examples of the documentation.
//
// # Tiers
//
//	go test               the main uses: a batch job under a lock, cron workers, a fenced writer and a campaign
//	TEST_TIER=ci go test  adds crashes, restores, membership, cells, clients, documentation and the tests that need root
//
// The other tests belong to the suites in docs/development/testing.md.
// A test that lacks a program or root is skipped, and the message names the remedy.
//
// # Writing a test
//
// A test of a result runs in parallel, and must pass at any load. It waits for a condition with waitFor, takes its timeouts from
// timeoutContext, and ends a session on command in place of letting it expire. Its conch commands have a TTL and a timeout of a minute.
// Most tests mostly wait, so TestMain raises the default of -parallel.
//
// A test of a deadline belongs to a suite, and calls testenv.RequireIdle. It runs alone, its commands have their default settings, and it
// checks real bounds. If it mostly waits, it calls testenv.RequireSpareCPU instead, and runs beside a few tests of its kind.
//
// # Environment variables
//
//	TEST_IDLE          enables the tests of deadlines, which include those of memory limits
//	CONCH_BINARY       a conch binary to test; by default TestMain builds one
//	CONCH_E2E_LENGTH   the minimum duration of TestNoUpdateIsLostWhileLeadersAreKilled, such as 10m
//	CONCH_E2E_QUOTA    the quotas of TestMemoryAtFullQuotaStaysBelowRecommendedLimit in MiB, such as 64,256
//
// The flag -capacity enables TestLockThroughputWithMultipleCellsIsMeasured, a measurement that needs root and an idle machine.
package e2e
