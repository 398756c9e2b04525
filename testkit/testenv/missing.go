package testenv

import (
	"fmt"
	"testing"
)

// MissingSkipPrefix begins the skip message of [SkipMissing].
const MissingSkipPrefix = "missing: "

// SkipMissing skips a test because this machine lacks something that CI provides, such as a program, the repository's history or
// network namespaces. The runner tolerates such a skip only in the quick tier.
func SkipMissing(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Skip(MissingSkipPrefix + fmt.Sprintf(format, args...))
}
