package locks

import (
	"errors"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/conch-lock/conch/sessions"
)

// FuzzName checks that validation accepts only names that meet the documented rules, for locks, elections and their labels.
func FuzzName(f *testing.F) {
	for _, s := range []string{"", "a", "a/b c", "ä€", "\x00", "a\nb", "\xff", "\u0085"} {
		f.Add(s, s)
	}
	f.Add("a", "bb")
	item := Item{Name: "a", Mode: Permits, Permits: 1, Capacity: 2}
	if err := errors.Join(item.Check(), sessions.LabelsOf(map[string]string{"a": "bb", "other": "a"}).Check()); err != nil {
		f.Fatalf("Check rejected the valid semaphore request or labels of the fuzz seed: %v", err)
	}
	f.Fuzz(func(t *testing.T, name, value string) {
		if err := Name(name).Check(); err == nil {
			if name == "" || len(name) > MaxName {
				t.Fatalf("Check accepted a name of %d bytes, want 1 to %d", len(name), MaxName)
			}
			if !utf8.ValidString(name) {
				t.Fatalf("Check accepted the name %q, which is not valid UTF-8", name)
			}
			for _, r := range name {
				if unicode.IsControl(r) {
					t.Fatalf("Check accepted the name %q, which has a control character", name)
				}
			}
		} else if len(err.Error()) > 8*MaxName {
			t.Fatalf("the error message for an invalid lock name has %d bytes, want at most %d", len(err.Error()), 8*MaxName)
		}
		labels := sessions.LabelsOf(map[string]string{name: value, "other": name})
		if labels.Check() == nil {
			if !utf8.ValidString(name + value) {
				t.Fatalf("Check accepted the labels %q, which are not valid UTF-8", labels)
			}
			if len(name) > 64 || len(value) > 256 {
				t.Fatalf("Check accepted a label key of %d bytes and a value of %d, want at most 64 and 256", len(name), len(value))
			}
		}
		item := Item{Name: Name(name), Mode: Mode(len(value)), Permits: uint32(len(name)), Capacity: uint32(len(value))}
		if item.Check() == nil {
			if item.Mode > Permits {
				t.Fatalf("Check accepted the item %+v, which has an unknown mode", item)
			}
			if item.Mode == Permits && item.Permits > item.Capacity {
				t.Fatalf("Check accepted the item %+v, which has more permits than capacity", item)
			}
		}
	})
}
