package admission

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

// TestRoomForAnswers checks that a greedy tenant leaves as much memory free as it uses, so that the next tenant gets memory at
// once. Requests that get no memory wait, and tenants are served round-robin.
func TestRoomForAnswers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const answer = 1 << 20
		var u ResponseBudget
		u.SetMemoryLimit(memoryDivisor * 64 * answer)
		var served []string
		var mu sync.Mutex
		ask := func(tenant string) {
			then := func(ok bool) {
				mu.Lock()
				defer mu.Unlock()
				served = append(served, tenant)
				if !ok {
					served[len(served)-1] = "not " + tenant
				}
			}
			if u.reserve(tenant, answer, then) {
				then(true)
			}
		}
		forget := func() {
			mu.Lock()
			defer mu.Unlock()
			served = nil
		}
		count := func(tenant string) int { return int(u.byTenant[tenant] / answer) }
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
		for range 8 { // each released response lets a waiting request proceed
			u.add("greedy", -2*answer)
		}
		synctest.Wait()
		if !slices.Contains(served, "greedy") || !slices.Contains(served, "other") {
			t.Errorf("tenants do not take turns: %q", served)
		}
		forget()
		time.Sleep(budgetWaitTimeout)
		synctest.Wait()
		if len(u.waiting) != 0 || !slices.Contains(served, "not greedy") || slices.Contains(served, "greedy") {
			t.Errorf("%d wait for ever, and %q were told", len(u.waiting), served)
		}
		for tenant, bytes := range maps.Clone(u.byTenant) {
			u.add(tenant, -bytes)
		}
		if !u.reserve("large", 100*answer, nil) || u.hasSpace("large", 1) {
			t.Error("an answer that is larger than the whole room does not get all of it")
		}
		u.add("large", -100*answer)
		if u.Used() != 0 || len(u.byTenant) != 0 {
			t.Errorf("%d bytes of %v stay reckoned", u.Used(), u.byTenant)
		}
	})
}
