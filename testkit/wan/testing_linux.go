package wan

import (
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// Require skips a test unless this process can create a network.
func Require(t testing.TB) {
	t.Helper()
	testenv.RequireRoot(t, "it creates network namespaces")
	err := Check()
	if err != nil {
		testenv.SkipMissing(t, "%v", err)
	}
}

// NewForTest creates a network that is closed at the end of a test, or skips the test as [Require] does.
func NewForTest(t testing.TB, cfg Config) *Network {
	t.Helper()
	Require(t)
	n, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return n
}
