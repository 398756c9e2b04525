package bounds_test

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/locks"
)

// FuzzName checks that clients reject exactly the names that the server rejects.
func FuzzName(f *testing.F) {
	for _, name := range []string{
		"", "a", "zürich/日本", "a\nb", "\xff", "\u0085", strings.Repeat("x", bounds.Name), strings.Repeat("x", bounds.Name+1),
	} {
		f.Add(name)
	}
	if err := bounds.CheckName("zürich/日本"); err != nil {
		f.Fatalf("the valid seed was rejected: %v", err)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if client, cell := bounds.CheckName(name), locks.Name(name).Check(); (client == nil) != (cell == nil) {
			t.Errorf("name %q: client error %v, server error %v, want both to be nil or both to be errors", name, client, cell)
		}
	})
}
