// Package archtest tests the rules that span packages:
//
//   - Imports point one way (arch_test.go).
//   - The packages of the state machine are deterministic (purity_test.go).
//   - The step function of raftnode uses no clock or goroutine (stepfunction_test.go).
//   - Few types of the server refer to each other in a cycle (cycles_test.go).
//   - The packages of the command line stay small (commandline_test.go).
//   - Only a few packages instantiate B-trees, which are slow to compile (btree_test.go).
//   - All Go files are formatted (format_test.go).
//   - Lines are short, and hold one statement (lines_test.go).
//   - A failing check says which fact is wrong (testchecks_test.go).
//   - Tests that run the go command are never cached (testcache_test.go).
//   - Links between Markdown files resolve (links_test.go).
//
// The package has no code besides its tests.
package archtest
