// Package frontends tests unmodified Redis, Terraform and Consul clients against real conch processes.
//
//	npm ci --prefix clients    # once, for the Node libraries
//	go test .                  # the CI tier
//	TEST_TIER=full go test .      # all tests
//
// A test is skipped if a program that it needs is missing. The programs are python3 with the redis package, node, php with
// Laravel's cache and Symfony's lock, redis-server, tofu and consul. REQUIRE_CLIENTS is a space-separated list of programs whose
// absence fails the tests instead.
//
// Each lock library has a small driver in clients/ that acquires, extends and releases one lock on request. One checker
// (exclusion_test.go) can therefore verify mutual exclusion for all languages with a single clock.
package frontends
