package sim

import (
	"math/rand/v2"
	"time"
)

// clock is the monotonic clock of one machine. Its rate is not exact and may change, and it may jump ahead.
type clock struct {
	rate float64
	base time.Duration // the clock's reading
	at   time.Duration // at this true time
}

// maxSkew is the largest relative error of a clock's rate. The client's deadline allows for a difference of 10 % between two clocks.
const maxSkew = 0.05

func newClock(r *rand.Rand) clock {
	return clock{rate: randomRate(r), base: time.Duration(r.Int64N(int64(time.Hour)))}
}

func randomRate(r *rand.Rand) float64 { return 1 + maxSkew*(2*r.Float64()-1) }

// localTime returns the clock's reading at true time t.
func (c *clock) localTime(t time.Duration) time.Duration {
	return c.base + time.Duration(float64(t-c.at)*c.rate)
}

// trueTime returns the true time at which the clock will read l, if its rate does not change.
func (c *clock) trueTime(l time.Duration) time.Duration {
	return c.at + time.Duration(float64(l-c.base)/c.rate) + 1
}

// adjustRate changes the rate at true time t and lets the clock jump ahead.
func (c *clock) adjustRate(t time.Duration, rate float64, jump time.Duration) {
	c.base, c.at, c.rate = c.localTime(t)+max(jump, 0), t, rate
}
