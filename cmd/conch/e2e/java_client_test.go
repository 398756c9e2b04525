//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/internal/testing/javaclient"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// requireJava skips the test unless the Java client is built.
func requireJava(t *testing.T) {
	t.Helper()
	err := javaclient.Check(filepath.Join(repository, "clients"))
	if err != nil && os.Getenv(javaclient.RequireVariable) != "" {
		t.Fatal(err)
	}
	if err != nil {
		t.Skip(err)
	}
}

// includesJava reports whether the driver of the Java client takes part in a test from the given tier on. A subtest reports
// a client that is not built.
func includesJava(t *testing.T, from tier.Tier) bool {
	isBuilt := false
	if tier.Includes(from) {
		t.Run("java is built", func(t *testing.T) {
			requireJava(t)
			isBuilt = true
		})
	}
	return isBuilt
}
