package elections

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/locks"
)

// TestHistoryTrimDropsOldestTermsFirst checks that the oldest tenures are dropped first, and that the newest tenure is kept
// whatever its size.
func TestHistoryTrimDropsOldestTermsFirst(t *testing.T) {
	for _, x := range []struct {
		bytes, left int
	}{{0, 1}, {99, 1}, {100, 1}, {199, 1}, {200, 2}, {399, 3}, {400, 4}, {1 << 20, 4}} {
		h := NewHistory(10)
		for term := range uint64(4) {
			r := Record{Term: term + 1, Token: locks.Token(term + 1), Leader: &Leader{Revision: term + 1, Value: string(make([]byte, 100))}}
			h.Add(&r, term+1, 0)
		}
		h.Trim(x.bytes)
		list := h.Tenures()
		if len(list) != x.left {
			t.Errorf("Trim(%d) leaves %d terms, want %d", x.bytes, len(list), x.left)
		} else if list[len(list)-1].Term != 4 || list[0].Term != uint64(5-x.left) {
			t.Errorf("Trim(%d) leaves %s, want the terms %d to 4", x.bytes, fmt.Sprint(list), 5-x.left)
		}
	}
	NewHistory(1).Trim(0) // Trimming an empty history works.
}
