// Package planted switches on the bugs of package bug, one after
// the other, and says what finds each.
//
// For every bug:
//
//  1. The tests of the package run in which the bug stands.
//  2. If the simulation has that package, it runs seeds from 1 on until one fails; for bugs that need a kind of work,
//     such as changes of rights, 150 seeds of that.
//  3. For bugs of files, 150 seeds of the simulation with damaged files run.
//  4. If nothing found it, the tests of the packages that import that one run,
//     the nearest first, and in the end those with real processes.
//
// Everything is built with bugs.diff applied. A seed or a test that fails runs again without the bug: what
// fails even then would find every bug and prove nothing.
//
// Usage:
//
//	go run ./chaos planted                            all bugs, a line for each
//	go run ./chaos planted -bugs vote-not-written,…   these
//	go run ./chaos planted -first                     each until the first that finds it
//	go run ./chaos planted -simulation                nothing but it
//	go run ./chaos planted -tier quick                only the tests that make test runs; ci: only those of CI
//
// It exits with 1 when a bug survives, and with 2 when something cannot be run.
package planted
