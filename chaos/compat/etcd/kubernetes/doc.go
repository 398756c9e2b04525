// Package kubernetes tests an unmodified Kubernetes API server that uses a three-node Conch cluster as its storage. The tests
// call the API server directly over HTTP.
//
// TEST_TIER=release runs the tests of storage. TEST_TIER=full adds the tests with a controller manager.
package kubernetes
