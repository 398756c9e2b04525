package admission

import (
	"testing"
	"time"
)

// TestRateLimitChargesExpensiveRequestAsSeveralRequests checks that an expensive request is served and is charged as one request per
// step, and that later requests wait for at most a minute.
func TestRateLimitChargesExpensiveRequestAsSeveralRequests(t *testing.T) {
	b := &quota{name: "team-a/"}
	b.setRate(10)
	s, now := &quotaChain{quotas: []*quota{b}}, time.Unix(1000, 0)
	refusedFor := func() (wait time.Duration) {
		for ; ; wait += 100 * time.Millisecond {
			if _, e := s.take(now.Add(wait)); e == nil {
				return wait
			}
		}
	}
	if wait := refusedFor(); wait != 0 {
		t.Errorf("the first request waits for %v, want 0s", wait)
	}
	s.charge(now, 28) // the rate limit had 9 requests left
	if wait := refusedFor(); wait != 2*time.Second {
		t.Errorf("after a request that counts as 28, the next one waits for %v, want 2 s", wait)
	}
	now = now.Add(time.Hour)
	s.charge(now, 1_000_000)
	if wait := refusedFor(); wait < maxDebtSeconds*time.Second || wait > (maxDebtSeconds+2)*time.Second {
		t.Errorf("after a request that counts as a million, the next one waits for %v, want %d to %d s",
			wait, maxDebtSeconds, maxDebtSeconds+2)
	}
}
