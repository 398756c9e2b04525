package conchtest_test

import (
	"testing"

	"github.com/conch-lock/conch/conchtest"
)

// TestCellsHaveSeparateLocks checks that clients of two cells can hold locks with the same name at the same time.
func TestCellsHaveSeparateLocks(t *testing.T) {
	c := conchtest.New(t)
	for _, name := range []string{"billing", "orders"} {
		s, err := c.Cell(name).NewSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if l, err := s.TryLock(t.Context(), "job"); err != nil {
			t.Fatalf("cell %s: TryLock returned the error %v, want none", name, err)
		} else if l.Token() != 1 {
			t.Fatalf("cell %s: TryLock returned the fencing token %d, want 1", name, l.Token())
		}
	}
}
