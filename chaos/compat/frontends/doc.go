// Package frontends tests unmodified Redis, Terraform and Consul clients, and Node's etcd client, against real conch processes.
//
//	npm ci --prefix clients      # once, for the Node libraries
//	TEST_TIER=ci go test .       # the Go and Node clients of Redis and Consul
//	TEST_TIER=compat go test .   # all tests
//
// Each lock library has a small driver in clients/ that acquires, extends and releases one lock on request. One checker
// (exclusion_test.go) can therefore verify mutual exclusion for all languages with a single clock.
package frontends
