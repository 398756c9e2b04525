package fence

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/sdk"
)

func TestGuardRejectsStaleAndInvalidFencingTokens(t *testing.T) {
	var g Guard
	for _, step := range []struct {
		resource string
		token    sdk.Token
		want     error
	}{
		{"file", 5, nil},
		{"file", 5, nil}, // the same grant again
		{"file", 4, ErrStale},
		{"file", 9, nil},
		{"file", 5, ErrStale},
		{"other", 1, nil}, // resources are independent
		{"file", 0, ErrInvalid},
		{"file", 1 << 63, ErrInvalid},
		{"", 1, ErrInvalid},
		{strings.Repeat("x", 513), 1, ErrInvalid},
	} {
		if err := g.Check(step.resource, step.token); !errors.Is(err, step.want) {
			t.Errorf("Check(%.10q, %d) = %v, want %v", step.resource, step.token, err, step.want)
		}
	}
	var stale *StaleError
	if err := g.Check("file", 2); !errors.As(err, &stale) {
		t.Errorf("Check with token 2 returned %v, want a StaleError", err)
	} else if stale.Seen != 9 || stale.Token != 2 {
		t.Errorf("the StaleError has Seen %d and Token %d, want 9 and 2", stale.Seen, stale.Token)
	}
	if g.Seen("file") != 9 {
		t.Errorf("Seen(\"file\") = %d, want the largest accepted token, 9", g.Seen("file"))
	}
}

func TestStaleErrorSuggestsResetOnlyForFarLowerToken(t *testing.T) {
	for token, want := range map[sdk.Token]bool{1: true, 499: true, 500: false, 999: false} {
		err := &StaleError{"file", token, 1000}
		if got := strings.Contains(err.Error(), "reset the fence"); got != want {
			t.Errorf("the error %q: contains \"reset the fence\" = %t, want %t", err, got, want)
		}
	}
}

func TestGuardLimitsNumberOfTrackedResources(t *testing.T) {
	g := NewGuard(2)
	for _, r := range []string{"a", "b"} {
		if err := g.Check(r, 7); err != nil {
			t.Fatal(err)
		}
	}
	if err := g.Check("c", 7); !errors.Is(err, ErrFull) {
		t.Errorf("Check of a third resource returned %v, want ErrFull", err)
	}
	if err := g.Check("a", 8); err != nil {
		t.Errorf("Check of a known resource in a full guard returned %v, want no error", err)
	}
	g.Forget("a")
	if err := g.Check("c", 7); err != nil {
		t.Errorf("Check of a new resource after Forget returned %v, want no error", err)
	}
}

// TestGuardDoNeverRunsConcurrentWritesOutOfTokenOrder checks that the last value written to memory has the largest token, in whatever order
// the writers run.
func TestGuardDoNeverRunsConcurrentWritesOutOfTokenOrder(t *testing.T) {
	var g Guard
	var wg sync.WaitGroup
	written := []sdk.Token{}
	for token := sdk.Token(1); token <= 200; token++ {
		wg.Go(func() {
			err := g.Do("file", token, func() error {
				written = append(written, token)
				return nil
			})
			if err != nil && !errors.Is(err, ErrStale) {
				t.Errorf("Do with token %d returned %v, want no error or ErrStale", token, err)
			}
		})
	}
	wg.Wait()
	for i := 1; i < len(written); i++ {
		if written[i] < written[i-1] {
			t.Fatalf("token %d was written after token %d, want increasing tokens", written[i], written[i-1])
		}
	}
	if len(written) == 0 || written[len(written)-1] != 200 {
		t.Errorf("the written tokens are %v, want 200 as the last", written)
	}
}
