// Package bubble runs tests in virtual time. Tests call [Test] instead of [synctest.Test].
package bubble

import (
	"testing"
	"testing/synctest"
)

// Test runs f in a new bubble, as [synctest.Test] does. If f skips, Test skips t, whereas synctest.Test would report a pass.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	var inner *testing.T
	synctest.Test(t, func(t *testing.T) {
		inner = t
		f(t)
	})
	if inner.Skipped() {
		t.SkipNow() // The message is already in the log of t.
	}
}
