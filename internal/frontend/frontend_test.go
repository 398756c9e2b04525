package frontend

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

func TestKeyMutex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var keys KeyMutex
		first, waited := keys.Lock(t.Context(), "a")
		other, waitedToo := keys.Lock(t.Context(), "b")
		if waited || waitedToo {
			t.Error("waited for a free key")
		}
		ended, end := context.WithCancel(t.Context())
		end()
		if done, _ := keys.Lock(ended, "a"); done != nil {
			t.Error("locked a key twice")
		}
		second := make(chan func(), 1)
		go func() {
			done, waited := keys.Lock(t.Context(), "a")
			if !waited {
				t.Error("the second has not waited")
			}
			second <- done
		}()
		synctest.Wait()
		if len(second) > 0 {
			t.Error("two goroutines hold the key")
		}
		first()
		(<-second)()
		other()
		if len(keys.byKey) != 0 {
			t.Errorf("entries remain: %v", keys.byKey)
		}
	})
}

func TestTexts(t *testing.T) {
	for _, c := range [][2]string{
		{TruncateLabel("a\nb", 9), "a b"}, {TruncateLabel("aäb", 2), "a"}, {TruncateLabel("a\xff", 9), "a\ufffd"},
		{PrefixEnd("a/"), "a0"}, {PrefixEnd("a\xff\xff"), "b"},
	} {
		if c[0] != c[1] {
			t.Errorf("%q, want %q", c[0], c[1])
		}
	}
}
