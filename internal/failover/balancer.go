package failover

import "time"

const (
	// maxBalancerAttempts is the number of attempts after which a race makes no extra ones. If a load balancer picks one of three
	// nodes at random, that many attempts all reach the same node in one of 531,000 races.
	maxBalancerAttempts = 12
	// extraAttemptInterval is the longest time between extra attempts. It fits them all into a call's default timeout.
	extraAttemptInterval = 200 * time.Millisecond
	// retryStep is how much each failed attempt adds to the pause before the next one, up to extraAttemptInterval.
	retryStep = 50 * time.Millisecond
)

// Balancer is an endpoint that may pick a node at random for each connection, as a Kubernetes Service does. Several attempts in a row
// can then reach the same bad node, so a race makes extra attempts there. Earlier attempts stay open, because their node may only be slow.
type Balancer struct {
	Endpoint string
	// Delay is the time from the start of the race in which an extra attempt begins only if no other attempt is running.
	Delay time.Duration
	// MaxDegradedAttempts is the number of attempts after which a race settles for a degraded result. Until then, and until Delay is
	// over, each degraded result starts the next attempt at once.
	MaxDegradedAttempts int
	// Final reports whether an error rules out extra attempts. It may be nil.
	Final func(err error) bool
}

// PossibleBalancer returns the balancer among the endpoints that a user has configured. A single endpoint counts as one, and a list
// has none.
func PossibleBalancer(endpoints []string) Balancer {
	if len(endpoints) != 1 {
		return Balancer{}
	}
	return Balancer{Endpoint: endpoints[0], Delay: repeatDelay, MaxDegradedAttempts: maxBalancerAttempts}
}

// extraAttempts schedules the extra attempts of one race.
type extraAttempts struct {
	Balancer
	timer     *time.Timer // fires when the next extra attempt is due
	began     time.Time
	addresses []Target // empty until a pass has resolved the endpoint
	attempts  int      // at the endpoint, including those of the passes
	stopped   bool     // an attempt has failed with a final error
}

func newExtraAttempts(b Balancer) *extraAttempts {
	x := &extraAttempts{Balancer: b, began: time.Now(), timer: time.NewTimer(b.Delay)}
	if b.Endpoint == "" {
		x.timer.Stop()
	}
	return x
}

func (x *extraAttempts) recordAddresses(resolved []Target) {
	if resolved[0].Endpoint == x.Endpoint {
		x.addresses = resolved
	}
}

func (x *extraAttempts) recordAttempt(target Target) {
	if target.Endpoint == x.Endpoint && target.Address != "" {
		x.attempts++
	}
}

func (x *extraAttempts) recordFailure(err error) {
	x.stopped = x.stopped || (x.Final != nil && x.Final(err))
}

// interval returns the time between extra attempts. A short delay says that time is running out.
func (x *extraAttempts) interval() time.Duration {
	return min(max(x.Delay/4, retryStep), extraAttemptInterval)
}

func (x *extraAttempts) hasNext() bool {
	return len(x.addresses) > 0 && x.attempts < maxBalancerAttempts && !x.stopped
}

// expedite brings the next extra attempt forward, because all attempts have failed or were degraded. It returns false if none is left.
func (x *extraAttempts) expedite(degraded bool) bool {
	if degraded {
		x.timer.Reset(0)
		return x.hasNext() && x.attempts < x.MaxDegradedAttempts && time.Since(x.began) < x.Delay
	}
	x.timer.Reset(min(time.Duration(x.attempts)*retryStep, x.interval()))
	return x.hasNext()
}

// next returns the target of the extra attempt that is due, if there is one, and restarts the timer.
func (x *extraAttempts) next() (Target, bool) {
	x.timer.Reset(max(x.interval(), x.Delay-time.Since(x.began)))
	if !x.hasNext() {
		return Target{}, false
	}
	return x.addresses[x.attempts%len(x.addresses)], true
}
