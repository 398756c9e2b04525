// Package kubernetes tests an unmodified Kubernetes API server that uses a three-node Conch cluster as its storage. The tests
// call the API server directly over HTTP.
//
// The tests belong to the suite compat.
package kubernetes
