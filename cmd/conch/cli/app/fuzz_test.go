package app

import (
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/conch-lock/conch/internal/bounds"
)

// FuzzArguments checks that the names, labels and numbers that the command line accepts are within the API's limits.
func FuzzArguments(f *testing.F) {
	f.Add("a", "k=v", "7", "2s")
	f.Add("", "=", "0", "")
	f.Add("\x00", strings.Repeat("k", 65)+"=v", "18446744073709551615", "1ns")
	_, err := ParseNumber("N", "7")
	if err := errors.Join(err, CheckName("NAME", "a"), ParseLabels(map[string]string{}, []string{"k=v", "k=v"})); err != nil {
		f.Fatalf("the valid seed is rejected: %v", err)
	}
	f.Fuzz(func(t *testing.T, name, label, number, command string) {
		if CheckName("NAME", name) == nil && (name == "" || !bounds.Text(name, bounds.Name)) {
			t.Fatalf("CheckName accepted %q, want an error for a name that is empty, invalid or longer than %d bytes", name, bounds.Name)
		}
		into := map[string]string{}
		if ParseLabels(into, []string{label, label}) == nil {
			for k, v := range into {
				if k == "" || len(k) > bounds.LabelKey {
					t.Fatalf("ParseLabels accepted the key %q, want 1 to %d bytes", k, bounds.LabelKey)
				}
				if len(v) > bounds.LabelValue {
					t.Fatalf("ParseLabels accepted a value of %d bytes, want at most %d", len(v), bounds.LabelValue)
				}
				if !utf8.ValidString(k + v) {
					t.Fatalf("ParseLabels accepted %q=%q, want an error for invalid UTF-8", k, v)
				}
			}
		}
		if n, err := ParseNumber("N", number); err == nil && n == 0 {
			t.Fatalf("ParseNumber(%q) = %d, want a positive number or an error", number, n)
		}
		if s := TruncateLabelValue(command); !bounds.Text(s, bounds.LabelValue) {
			t.Fatalf("TruncateLabelValue(%q) = %q, want valid text of at most %d bytes", command, s, bounds.LabelValue)
		}
		for _, withArgs := range []bool{false, true} {
			for k, v := range ProcessLabels([]string{command, name}, withArgs) {
				if len(k) > bounds.LabelKey || !bounds.Text(v, bounds.LabelValue) {
					t.Fatalf("ProcessLabels returned %q=%q, want a key of at most %d bytes and a value of valid text of at most %d bytes",
						k, v, bounds.LabelKey, bounds.LabelValue)
				}
			}
		}
	})
}
