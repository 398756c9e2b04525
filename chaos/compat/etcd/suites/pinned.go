//go:build tools

package main

// These imports keep etcd's test suites in go.mod. The build tag avoids compiling the suites with this package.
import (
	_ "go.etcd.io/etcd/tests/v3/common"
	_ "go.etcd.io/etcd/tests/v3/e2e"
)
