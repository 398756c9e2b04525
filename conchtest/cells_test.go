package conchtest_test

import (
	"testing"

	"github.com/conch-lock/conch/conchtest"
)

// TestCell checks that clients of two cells can hold locks with the same name at the same time.
func TestCell(t *testing.T) {
	c := conchtest.New(t)
	for _, name := range []string{"billing", "orders"} {
		s, err := c.Cell(name).NewSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if l, err := s.TryLock(t.Context(), "job"); err != nil || l.Token() != 1 {
			t.Fatalf("%s: %v, %v", name, l, err)
		}
	}
}
