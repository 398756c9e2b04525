package fence

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/conch-lock/conch/sdk"
)

// FuzzGuard checks that a write never happens with a smaller token than one that was already accepted for its resource, for any
// sequence of tokens and resources.
func FuzzGuard(f *testing.F) {
	f.Add("r", "s", []byte{0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 2})
	f.Add("", "\xff", []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	if err := NewGuard(1).Do("r", 1, func() error { return nil }); err != nil {
		f.Fatalf("Do with a valid resource and token returned %v, want no error", err)
	}
	f.Fuzz(func(t *testing.T, one, other string, tokens []byte) {
		g := NewGuard(1)
		last := map[string]sdk.Token{}
		for i := 0; len(tokens) >= 8; i++ {
			token := sdk.Token(binary.BigEndian.Uint64(tokens))
			tokens = tokens[8:]
			r := one
			if i%3 == 2 {
				r = other
			}
			wrote := false
			err := g.Do(r, token, func() error {
				wrote = true
				return nil
			})
			if wrote != (err == nil) {
				t.Fatalf("Do(%q, %d) returned the error %v with wrote = %t, want a write exactly when there is no error",
					r, token, err, wrote)
			}
			if wrote && token < last[r] {
				t.Fatalf("resource %q: token %d was accepted after the larger token %d, want a rejection", r, token, last[r])
			}
			if wrote && token == 0 {
				t.Fatalf("resource %q: the invalid token 0 was accepted, want a rejection", r)
			}
			if wrote && token > maxToken {
				t.Fatalf("resource %q: token %d was accepted, want a rejection because it is above maxToken", r, token)
			}
			if wrote {
				last[r] = token
			}
			if stale := (*StaleError)(nil); errors.As(err, &stale) && stale.Seen <= token {
				t.Fatalf("resource %q: token %d was rejected as stale with Seen %d, want Seen above the token", r, token, stale.Seen)
			}
			if g.Seen(r) != last[r] {
				t.Fatalf("Seen(%q) = %d, want the last accepted token %d", r, g.Seen(r), last[r])
			}
		}
		if len(last) > 1 {
			t.Fatalf("the guard accepted %d resources, want at most its limit of 1", len(last))
		}
	})
}
