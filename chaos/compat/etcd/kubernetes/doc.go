// Package kubernetes tests a real Kubernetes API server whose storage is a cell of three conch
// serve, as it is: its requests go straight to the server's own API over HTTP.
//
// The tests belong to the full tier: run them with TEST_FULL=1.
//
// The programs kube-apiserver and kube-controller-manager are looked for in the folder of the
// environment variable KUBERNETES_BIN, and else on PATH. Without them the tests say what is
// missing and are skipped, or fail if REQUIRE_KUBERNETES is set.
package kubernetes
