package conchtest_test

import (
	"context"
	"testing"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/sdk"
)

// TestCellsHaveSeparateLocks checks that clients of two cells can hold locks with the same name at the same time.
func TestCellsHaveSeparateLocks(t *testing.T) {
	c := conchtest.New(t, conchtest.TokensFromOne())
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

func TestTokensRiseFromOneClusterToTheNext(t *testing.T) {
	highest := map[string]sdk.Token{} // by cell
	for range 2 {
		c := conchtest.New(t)
		for cell, client := range map[string]*sdk.Client{"default": c.Client(), "billing": c.Cell("billing")} {
			err := client.Do(t.Context(), "job", func(_ context.Context, token sdk.Token) error {
				if token <= highest[cell] {
					t.Errorf("cell %s issued the token %d, want more than the earlier cluster's token %d", cell, token, highest[cell])
				}
				highest[cell] = token
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}
