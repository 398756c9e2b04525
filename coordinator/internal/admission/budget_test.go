package admission

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/testkit/bubble"
)

// TestEachTenantReservesAtMostHalfOfFreeResponseMemory checks that a greedy tenant leaves as much memory free as it uses, so that
// the next tenant gets memory at once. Requests that get no memory wait, and tenants are served round-robin.
func TestEachTenantReservesAtMostHalfOfFreeResponseMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const answer = 1 << 20
		var u ResponseBudget
		u.SetMemory(memorybudget.Usage{Limit: 8 * 64 * answer}) // Responses get an eighth.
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
			t.Fatalf("the only tenant reserved %d of 64 MiB, want 32", n)
		}
		for range 100 {
			ask("other")
		}
		if n := count("other"); n != 16 {
			t.Fatalf("the second tenant reserved %d of the free 32 MiB, want 16", n)
		}
		ask("small")
		if count("small") != 1 {
			t.Errorf("the third tenant reserved %d MiB, want 1", count("small"))
		}
		forget()
		for range 8 { // each released response lets a waiting request proceed
			u.add("greedy", -2*answer)
		}
		synctest.Wait()
		if !slices.Contains(served, "greedy") || !slices.Contains(served, "other") {
			t.Errorf("the freed memory went to the tenants %q, want both \"greedy\" and \"other\"", served)
		}
		forget()
		time.Sleep(budgetWaitTimeout)
		synctest.Wait()
		if len(u.waiting) != 0 {
			t.Errorf("%d requests still wait after the timeout, want 0", len(u.waiting))
		}
		if !slices.Contains(served, "not greedy") || slices.Contains(served, "greedy") {
			t.Errorf("the outcomes after the timeout are %q, want \"not greedy\" (a rejection) and no \"greedy\" (a reservation)", served)
		}
		for tenant, bytes := range maps.Clone(u.byTenant) {
			u.add(tenant, -bytes)
		}
		if !u.reserve("large", 100*answer, nil) {
			t.Error("reserve of 100 MiB in the empty budget of 64 MiB = false, want true")
		} else if u.hasSpace("large", 1) {
			t.Error("hasSpace = true after 100 MiB were reserved in a budget of 64 MiB, want false")
		}
		u.add("large", -100*answer)
		if u.Used() != 0 || len(u.byTenant) != 0 {
			t.Errorf("after all responses were freed, Used = %d and the usage by tenant is %v, want 0 and no tenants", u.Used(), u.byTenant)
		}
	})
}
