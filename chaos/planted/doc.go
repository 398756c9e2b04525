// Package planted runs mutation tests. It enables each bug of package bug in turn, and reports which tests find the bug.
//
// For each bug, it runs:
//
//  1. The tests of the package that contains the bug.
//  2. The simulation, if it includes that package, from seed 1 until a seed fails. A bug that needs a specific
//     workload, such as permission changes, gets 150 seeds of that workload.
//  3. For storage bugs, 150 seeds of the simulation with corrupted files.
//  4. If the bug is still not found, the tests of the importing packages: the closest importers first, and
//     last the packages that import the code only in their tests.
//
// Everything is built with bugs.diff applied. A failed seed or test is repeated with the bug disabled, because a test that
// always fails proves nothing.
//
// Usage:
//
//	go run ./chaos planted                            all bugs, one line each
//	go run ./chaos planted -bugs vote-not-written,…   only these bugs
//	go run ./chaos planted -first                     stop at the first test that finds each bug
//	go run ./chaos planted -for 10m                   as many bugs as fit into ten minutes
//	go run ./chaos planted -simulation                only the simulation
//	go run ./chaos planted -tier quick                only the tests of make test; ci selects the tests of CI
//
// The exit code is 1 if a bug survives, and 2 if a test cannot be run.
package planted
