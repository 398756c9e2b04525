package sdk

import (
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

func TestGrantChecksOfLargeSessionAreLimitedAndReachLastLock(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c, WithTTL(time.Minute))
		for i := range maxPendingGrantChecks + 10 {
			mustLock(t, s, fmt.Sprint("lock", i))
		}
		last := mustLock(t, s, "last")
		reconnect := func(loseChecks bool) (checks int) {
			received := 0
			whileDisconnected(f, 0, func() {
				for _, n := range f.nodes {
					n.hook = func(r *api.Request) fault {
						switch {
						case r.GetAttachSession() != nil:
							received = 0
							return fault{refuse: &api.Error{Code: api.Code_LIMIT_REACHED}}
						case r.GetAcquire() != nil:
							received++
							return fault{lose: loseChecks}
						}
						return fault{}
					}
				}
				if !loseChecks {
					f.breakLock("last", "it hung")
				}
			})
			time.Sleep(5 * time.Second)
			f.withLock(func() { checks = received })
			return checks
		}
		if checks := reconnect(true); checks != maxPendingGrantChecks {
			t.Errorf("the client sent %d checks without getting a response, want %d", checks, maxPendingGrantChecks)
		}
		reconnect(false)
		wantError(t, "the last lock", last.Err(), ErrBroken)
	})
}
