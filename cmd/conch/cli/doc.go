// Package cli implements the conch command line. It parses flags and arguments, calls the client library or starts a server,
// and returns an exit code.
//
// Every command follows the same steps:
//
//  1. cobra parses the flags. A flag that is not on the command line takes its value from its environment variable, such as
//     CONCH_ENDPOINTS for --endpoints.
//  2. The arguments are validated before any request is sent. An invalid argument is a usage error, with exit code 64.
//  3. The command runs with an [app.App], which holds the streams, the clock, the global flags and the functions that connect
//     to a cell; tests substitute their own. Package report prints the results, and messages go to standard error.
//  4. The command's error determines the exit code: see [app.ExitCodeOf].
//
// This package builds the command tree, and provides the help, shell completion and suggestions for mistyped commands. The
// commands are in the packages server, locking, jobs, data, cluster and auth, which import package app and not each other. Tests
// that run whole command lines are in this package.
//
// Long-running work is in other packages:
//
//	run       waits for a lock or leadership, and supervises the command under it (conch lock, elect, once)
//	host      runs nodes in this process (conch serve, dev)
//	backup    downloads and stores backups (conch snapshot)
//	importer  copies data from etcd or ZooKeeper (conch import)
package cli
