package frontend

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/conch-lock/conch/testkit/bubble"
)

func TestKeyMutexExcludesPerKeyAndRemovesUnusedEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var keys KeyMutex
		first, waited := keys.Lock(t.Context(), "a")
		other, waitedToo := keys.Lock(t.Context(), "b")
		if waited || waitedToo {
			t.Errorf("Lock of the free keys returned waited(a) = %t and waited(b) = %t, want false for both", waited, waitedToo)
		}
		ended, end := context.WithCancel(t.Context())
		end()
		if done, _ := keys.Lock(ended, "a"); done != nil {
			t.Error("Lock with a canceled context acquired a key that is already held, want it to give up")
		}
		second := make(chan func(), 1)
		go func() {
			done, waited := keys.Lock(t.Context(), "a")
			if !waited {
				t.Error("the second Lock of a held key reported waited = false, want true")
			}
			second <- done
		}()
		synctest.Wait()
		if len(second) > 0 {
			t.Error("the second Lock returned while the key was held, want it to wait")
		}
		first()
		(<-second)()
		other()
		if len(keys.byKey) != 0 {
			t.Errorf("after all keys were unlocked, the KeyMutex has the entries %v, want none", keys.byKey)
		}
	})
}

func TestTruncateLabelSanitizesAndPrefixEndIncrementsLastByte(t *testing.T) {
	for _, c := range []struct{ call, got, want string }{
		{`TruncateLabel("a\nb", 9)`, TruncateLabel("a\nb", 9), "a b"},
		{`TruncateLabel("aäb", 2)`, TruncateLabel("aäb", 2), "a"},
		{`TruncateLabel("a\xff", 9)`, TruncateLabel("a\xff", 9), "a\ufffd"},
		{`PrefixEnd("a/")`, PrefixEnd("a/"), "a0"},
		{`PrefixEnd("a\xff\xff")`, PrefixEnd("a\xff\xff"), "b"},
	} {
		if c.got != c.want {
			t.Errorf("%s = %q, want %q", c.call, c.got, c.want)
		}
	}
}
