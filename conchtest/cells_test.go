package conchtest_test

import (
	"testing"

	"github.com/conch-lock/conch/conchtest"
)

// TestCell: clients of two cells hold locks of the same name.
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
