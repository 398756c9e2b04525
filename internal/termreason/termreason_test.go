package termreason

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzFailedReturnsReasonThatCellAccepts(f *testing.F) {
	for _, cause := range []string{"", "exit code 1", "two\nlines", "\xff", "a" + strings.Repeat("é", 200)} {
		f.Add(cause)
	}
	f.Fuzz(func(t *testing.T, cause string) {
		reason := Failed(cause)
		if _, ok := Cause(reason); !ok || strings.Contains(reason, "\n") {
			t.Errorf("the reason for %q is %q, want a failure in one line", cause, reason)
		}
		if len(reason) > 256 || !utf8.ValidString(reason) {
			t.Errorf("the reason for %q is %q, want at most 256 bytes of UTF-8", cause, reason)
		}
	})
}
