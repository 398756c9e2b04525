// Package frontends tests unmodified Redis, Terraform and Consul clients, and Node's etcd client, against real conch processes.
//
//	npm ci --prefix clients      # once, for the Node libraries
//	TEST_TIER=ci go test .       # the Go, Python and Node clients of Redis and Consul, and OpenTofu
//	TEST_TIER=release go test .  # also PHP, the consul command and Node's etcd client
//	TEST_TIER=full go test .     # all tests
//
// Each lock library has a small driver in clients/ that acquires, extends and releases one lock on request. One checker
// (exclusion_test.go) can therefore verify mutual exclusion for all languages with a single clock.
package frontends
