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
		f.Fatalf("the valid seed: %v", err)
	}
	f.Fuzz(func(t *testing.T, name, value string) {
		if err := Name(name).Check(); err == nil {
			if name == "" || len(name) > MaxName || !utf8.ValidString(name) {
				t.Fatalf("%q passed", name)
			}
			for _, r := range name {
				if unicode.IsControl(r) {
					t.Fatalf("%q passed", name)
				}
			}
		} else if len(err.Error()) > 8*MaxName {
			t.Fatalf("a message of %d bytes", len(err.Error()))
		}
		labels := sessions.LabelsOf(map[string]string{name: value, "other": name})
		if labels.Check() == nil && (!utf8.ValidString(name+value) || len(name) > 64 || len(value) > 256) {
			t.Fatalf("the labels %q passed", labels)
		}
		item := Item{Name: Name(name), Mode: Mode(len(value)), Permits: uint32(len(name)), Capacity: uint32(len(value))}
		if item.Check() == nil && (item.Mode > Permits || (item.Mode == Permits && item.Permits > item.Capacity)) {
			t.Fatalf("%+v passed", item)
		}
	})
}
