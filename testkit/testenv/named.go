package testenv

import (
	"flag"
	"regexp"
	"strings"
	"testing"
)

// IsNamed reports whether the -run flag contains the name of a top-level test as a whole word. Subtests do not count, so that the
// rerun of a failed test does not add subtests of another tier.
func IsNamed(t testing.TB) bool { return namesTest(flag.Lookup("test.run").Value.String(), t.Name()) }

func namesTest(pattern, test string) bool {
	return !strings.Contains(test, "/") && regexp.MustCompile(`\b`+regexp.QuoteMeta(test)+`\b`).MatchString(pattern)
}
