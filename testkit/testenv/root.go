package testenv

import (
	"os"
	"testing"
)

// RootSkipPrefix begins the skip message of [RequireRoot].
const RootSkipPrefix = "needs root: "

// RequireRoot skips the test unless it runs as root. The reason says what the test does with the privilege.
//
// CI runs all tests as an ordinary user, and then runs as root exactly the tests and subtests that RequireRoot has skipped. A test
// of another tier calls tier.Require first.
func RequireRoot(t testing.TB, reason string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip(RootSkipPrefix + reason)
	}
}
