package authn

import (
	"net"
	"net/netip"
	"time"

	"golang.org/x/time/rate"

	"github.com/conch-lock/conch/coordinator/clientport"
)

const (
	// freeFailuresPerMinute is how many wrong passwords an address may send each minute without being delayed.
	freeFailuresPerMinute = 10
	// maxLoginDelay is the longest delay of a login response. Accounts are never locked, because an attacker could then lock out
	// the owner.
	maxLoginDelay = 2 * time.Second
	// maxTrackedAddresses is how many addresses are counted separately.
	maxTrackedAddresses = 10_000
)

// loginThrottle slows down password guessing. It counts wrong passwords by source address.
type loginThrottle struct {
	bySource map[netip.Prefix]*rate.Limiter
	overflow *rate.Limiter // shared by the addresses that do not fit into bySource
}

func newLoginThrottle() *loginThrottle {
	return &loginThrottle{bySource: map[netip.Prefix]*rate.Limiter{}, overflow: newFailureLimiter()}
}

func newFailureLimiter() *rate.Limiter {
	return rate.NewLimiter(rate.Every(time.Minute/freeFailuresPerMinute), freeFailuresPerMinute)
}

// noteFailure counts a wrong password.
func (a *loginThrottle) noteFailure(from net.Addr) {
	source := clientport.Source(from)
	limit := a.bySource[source]
	if limit == nil {
		if len(a.bySource) >= maxTrackedAddresses {
			for s, l := range a.bySource {
				if l.Tokens() >= freeFailuresPerMinute {
					delete(a.bySource, s)
				}
			}
		}
		limit = a.overflow
		if len(a.bySource) < maxTrackedAddresses {
			limit = newFailureLimiter()
			a.bySource[source] = limit
		}
	}
	limit.Allow()
}

// delay returns how long the next login response to an address is delayed.
func (a *loginThrottle) delay(from net.Addr) time.Duration {
	limit := a.bySource[clientport.Source(from)]
	if limit == nil {
		limit = a.overflow
	}
	missing := 1 - limit.Tokens()
	if missing <= 0 {
		return 0
	}
	return min(maxLoginDelay, time.Duration(missing*float64(time.Minute/freeFailuresPerMinute)))
}
