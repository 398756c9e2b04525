// Package frontends has the tests in which clients of Redis, Terraform and Consul use real conch processes, as they
// are.
//
//	npm ci --prefix clients    # once, for the libraries of Node
//	go test .                  # the CI tier
//	TEST_FULL=1 go test .      # all tests
//
// A test whose program is missing says so and is skipped. The programs are python3 with the package redis, node, php
// with Laravel's cache and Symfony's lock, redis-server, tofu and consul. REQUIRE_CLIENTS names those, with spaces between
// them, whose absence is a failure.
//
// Each lock library is driven by a few lines that take, extend and give back one lock on request (clients/). So one judge
// knows who held when, on its own clock, whatever the language (judge_test.go).
package frontends
