// Package released lists Conch's releases, and extracts the newest from the repository's Git history, so that tests can check the current
// code for compatibility with them.
//
// Only [Newest] is compiled. Interfaces are compared with that release, and only that release runs beside the current code.
// [Release.Source] and [Release.Program] provide its source and conch binary, which are cached in .cache. [Machine] adds its state machine
// to a build of the current module, where package witness compares it. The quick tier and a clone without history skip these tests (see
// [Release.NeedSource]).
//
// The data of every release in [All] must keep opening. That data is recorded once and committed: data directories and backups in
// cmd/conch/e2e/testdata/releases, and logs for package witness. README.md has the steps for a new release.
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
