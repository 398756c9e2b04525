package bounds_test

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/bounds"
	"github.com/conch-lock/conch/locks"
)

// FuzzName: clients refuse the very names that the cell refuses.
func FuzzName(f *testing.F) {
	for _, name := range []string{
		"", "a", "zürich/日本", "a\nb", "\xff", "\u0085", strings.Repeat("x", bounds.Name), strings.Repeat("x", bounds.Name+1),
	} {
		f.Add(name)
	}
	if err := bounds.CheckName("zürich/日本"); err != nil {
		f.Fatalf("the valid seed: %v", err)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if client, cell := bounds.CheckName(name), locks.Name(name).Check(); (client == nil) != (cell == nil) {
			t.Errorf("%q: a client says %v, and the cell %v", name, client, cell)
		}
	})
}
