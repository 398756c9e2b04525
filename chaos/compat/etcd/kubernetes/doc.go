// Package kubernetes tests an unmodified Kubernetes API server that uses a three-node Conch cluster as its storage. The tests
// call the API server directly over HTTP.
//
// The tests belong to the full tier: run them with TEST_TIER=full.
//
// They look for kube-apiserver and kube-controller-manager in the directory $KUBERNETES_BIN, and then on PATH. If a binary is
// missing, the tests are skipped, or fail if REQUIRE_KUBERNETES is set.
package kubernetes
