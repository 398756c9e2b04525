package admission

import (
	"sync"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// ProbePeriod is how often a probe allowance is refilled. Clients probe every 3 s.
const ProbePeriod = time.Second

// probeAllowance exempts probes, the reads by which holders check their locks, from a quota's rate limit. In each period it
// admits one probe per open session. No session may be read twice, because describing a session with many locks is expensive.
type probeAllowance struct {
	mu        sync.Mutex
	remaining uint64
	probed    map[uint64]bool // sessions that were read in this period; at most one entry per admitted probe
}

func (a *probeAllowance) refill(sessions uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.remaining, a.probed = sessions, nil
}

// take reports whether a probe is exempt from the rate limit. session is 0 for a probe that reads no session.
func (a *probeAllowance) take(session uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.remaining == 0 || a.probed[session] {
		return false
	}
	a.remaining--
	if session != 0 {
		if a.probed == nil {
			a.probed = map[uint64]bool{}
		}
		a.probed[session] = true
	}
	return true
}

// RefillProbes begins a new period for all probe allowances if one is due. It runs on the loop, which owns m.
func (c *Controller) RefillProbes(m *machine.Machine) {
	chains := c.chains.Load()
	if chains == nil || time.Since(c.probesRefilled) < ProbePeriod {
		return
	}
	c.probesRefilled = time.Now()
	for name, chain := range *chains {
		chain.mostSpecific().probes.refill(m.Used(name)[rbac.OpenSessions])
	}
}
