// Package released extracts Conch's releases from the repository's Git history, so that tests can check the current code for
// compatibility with them.
//
// [All] lists the releases. [Release.Source] and [Release.Program] provide a release's source and conch binary. [Machines] adds
// all released state machines to a build of the current module, where package witness compares them. Sources and binaries are
// cached in .cache. In a clone without history, the tests are skipped (see [Release.NeedSource]).
//
// Interfaces are compared with [Newest], and only that release runs beside the current code. Stored data and the state machine are
// checked against all releases. The quick tier uses no release, and CI compiles only the latest (see [Release.SkipInCIUnlessNewest]).
//
// This package's own tests check that the public contracts have only additions:
//
//	api_test.go       the exported API of sdk, its subpackages and conchtest; apipromise_test.go says what may change
//	wire_test.go      api/conch.proto and frontend/etcd/queue/queue.proto
//	openapi_test.go   the HTTP routes and JSON fields in docs/openapi.json
//	commands_test.go  commands and documented flags of conch
//	java_test.go      the public classes of the Java client and its adapters
//	clients_test.go   the public names of the Python and Node clients
//
// The files released*_test.go in other packages check stored data and JSON output (cmd/conch/e2e, internal/jobrecord, raftnode),
// the SQL routines (examples/internal/sqltest) and the Helm chart (packaging).
package released
