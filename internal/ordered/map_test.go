package ordered

import (
	"slices"
	"testing"
)

func TestSeekIteratesInKeyOrder(t *testing.T) {
	m := NewMap[int, string]()
	if _, ok := m.Seek(0); ok {
		t.Error("Seek(0) in an empty map returned ok = true, want false")
	}
	m.Set(30, "c")
	m.Set(10, "a")
	m.Set(20, "b")
	for from, want := range map[int][]string{0: {"a", "b", "c"}, 20: {"b", "c"}, 21: {"c"}, 31: nil} {
		var got []string
		for cursor, ok := m.Seek(from); ok; ok = cursor.Next() {
			got = append(got, cursor.Value())
		}
		if !slices.Equal(got, want) {
			t.Errorf("iterating from Seek(%d) yields the values %q, want %q", from, got, want)
		}
	}
}

func TestCloneAndOriginalDoNotShareChanges(t *testing.T) {
	original := NewMap[int, string]()
	original.Set(1, "a")
	clone := original.Clone()
	clone.Set(1, "changed")
	original.Set(2, "b")
	if got := original.Values(); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the original has the values %q, want a and b", got)
	}
	if got := clone.Values(); !slices.Equal(got, []string{"changed"}) {
		t.Errorf(`the clone has the values %q, want only "changed"`, got)
	}
}
