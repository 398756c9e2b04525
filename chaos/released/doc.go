// Package released gives tests the released source of Conch, taken from the
// repository's own history, so that what is built today can be held against it.
//
// [All] lists the releases. [Release.Source] and [Release.Program] have the source of
// one and its conch program, and [Machines] adds all released state machines to a build
// of today's module: package witness compares them. What is unpacked and built stays in
// .cache. A clone without history has no released source: tests then skip by name
// ([Release.NeedSource] and its like), unless REQUIRE_HISTORY is set, as it is in CI.
// No test of the quick tier uses a release.
//
// The package's own tests compare the contracts with users; additions are fine:
//
//	api_test.go       the exported API of every importable package outside chaos and cmd
//	wire_test.go      api/conch.proto and etcd/queue/queue.proto
//	openapi_test.go   the HTTP routes and JSON fields in docs/openapi.json
//	commands_test.go  commands and flags of conch
package released
