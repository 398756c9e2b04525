package coordinator

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestRoomForAnswers: a tenant that takes all it can get leaves as much free, and the next one needs nobody to give
// anything back. Who finds no room waits, and tenants take turns.
func TestRoomForAnswers(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const answer = 1 << 20
		var u unread
		u.fit(unreadPart * 64 * answer)
		var served []string
		var mu sync.Mutex
		ask := func(tenant string) {
			then := func(room bool) {
				mu.Lock()
				defer mu.Unlock()
				if served = append(served, tenant); !room {
					served[len(served)-1] = "not " + tenant
				}
			}
			if u.take(tenant, answer, then) {
				then(true)
			}
		}
		forget := func() {
			mu.Lock()
			defer mu.Unlock()
			served = nil
		}
		count := func(tenant string) int { return int(u.by[tenant] / answer) }
		for range 100 {
			ask("greedy")
		}
		if n := count("greedy"); n != 32 {
			t.Fatalf("one tenant has %d of 64", n)
		}
		for range 100 {
			ask("other")
		}
		if n := count("other"); n != 16 {
			t.Fatalf("the second has %d of the 32 that were free", n)
		}
		ask("small")
		if count("small") != 1 {
			t.Error("there is no room for a third")
		}
		forget()
		for range 8 { // each is followed by one that waits
			u.add("greedy", -2*answer)
		}
		synctest.Wait()
		if !slices.Contains(served, "greedy") || !slices.Contains(served, "other") {
			t.Errorf("tenants do not take turns: %q", served)
		}
		forget()
		time.Sleep(roomPatience)
		synctest.Wait()
		if len(u.waiting) != 0 || !slices.Contains(served, "not greedy") || slices.Contains(served, "greedy") {
			t.Errorf("%d wait for ever, and %q were told", len(u.waiting), served)
		}
		for tenant, bytes := range maps.Clone(u.by) {
			u.add(tenant, -bytes)
		}
		if !u.take("large", 100*answer, nil) || u.has("large", 1) {
			t.Error("an answer that is larger than the whole room does not get all of it")
		}
		if u.add("large", -100*answer); u.total() != 0 || len(u.by) != 0 {
			t.Errorf("%d bytes of %v stay reckoned", u.total(), u.by)
		}
	})
}
