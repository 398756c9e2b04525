package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/memcell"
)

func TestHistoryListsMoreThanAThousandHolders(t *testing.T) {
	const holders = 1010
	c := memcell.NewNode(t, time.Now())
	for range holders {
		c.End(c.Claim("x").Session)
	}
	got := execute(c, "locks", "history", "x")
	checkExit(t, "locks history", got, 0)
	if n := strings.Count(got.out, "\n") - 1; n != holders {
		t.Errorf("the history has %d rows, want %d", n, holders)
	}
}

// The names take more than one response.
func TestSortedKeyListIsNotCutAtTheSizeOfAResponse(t *testing.T) {
	const keys = 700
	c, path := memcell.NewNode(t, time.Now()), strings.Repeat("k", 4000)
	for i := range keys {
		c.Put(fmt.Sprintf("%s%03d", path, i), fmt.Sprintf("%03d", keys-i), 0)
	}
	for flags, want := range map[string]int{"--descending": keys, "--order value": keys, "--order value --limit 650": 650} {
		got := execute(c, append([]string{"kv", "get", "k", "--prefix", "--keys-only"}, strings.Fields(flags)...)...)
		checkExit(t, flags, got, 0)
		names := strings.Fields(strings.ReplaceAll(got.out, path, ""))
		if len(names) != want {
			t.Fatalf("%s: got %d keys, want %d", flags, len(names), want)
		}
		if first, last := names[0], names[want-1]; first != "699" || last != fmt.Sprintf("%03d", keys-want) {
			t.Errorf("%s: got the keys %s to %s, want 699 to %03d", flags, first, last, keys-want)
		}
	}
}
