// Package testcache keeps go test from caching a result that depends on files which the cache cannot see.
//
// The cache tracks the files that the test process opens, but not the files that a child process
// such as go build reads. A test that builds conch would be reported as "ok (cached)" after a change
// that breaks the binary.
package testcache

import (
	"flag"
	"os"
	"sync"
)

// Disable prevents go test from caching the result of the running test binary. Every function that runs the go command for
// a test calls Disable. Disable works in TestMain and in a test, and does nothing in other programs.
func Disable() { disableOnce() }

// go test caches a result only together with the log of the files that the test opened. The testing package creates that
// log in M.Run. Before M.Run, clearing the flag prevents the log. Afterwards, removing the file discards the log.
var disableOnce = sync.OnceFunc(func() {
	logFlag := flag.Lookup("test.testlogfile")
	if logFlag == nil {
		return
	}
	if !flag.Parsed() {
		flag.Parse()
	}
	if path := logFlag.Value.String(); path != "" {
		_ = os.Remove(path)
		_ = logFlag.Value.Set("")
	}
})
