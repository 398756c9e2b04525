// Package released extracts Conch's releases from the repository's Git history, so that tests can check the current code for
// compatibility with them.
//
// [All] lists the releases. [Release.Source] and [Release.Program] provide a release's source and conch binary. [Machines] adds
// all released state machines to a build of the current module, where package witness compares them. Sources and binaries are
// cached in .cache. In a clone without history, the tests are skipped (see [Release.NeedSource]).
//
// The quick tier uses no release, and CI compiles only the latest (see [Release.SkipInCIUnlessNewest]). The release tier checks the
// API, the stored data and the state machine against all releases, and runs other tests with [OldestAndNewest].
//
// This package's own tests check that the public contracts have only additions:
//
//	api_test.go       the exported API of every importable package outside chaos and cmd
//	wire_test.go      api/conch.proto and etcd/queue/queue.proto
//	openapi_test.go   the HTTP routes and JSON fields in docs/openapi.json
//	commands_test.go  commands and flags of conch
//	java_test.go      the public classes of the Java client and its adapters
//	clients_test.go   the public names of the Python and Node clients
//
// The files released*_test.go in other packages check stored data and JSON output (cmd/conch/e2e, internal/jobrecord, raftnode),
// the SQL routines (examples/internal/sqltest) and the Helm chart (packaging).
package released
