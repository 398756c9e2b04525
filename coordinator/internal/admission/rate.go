package admission

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
)

// quota is this node's state for one quota of a cell. It survives changes of the permission table. Only the request rate and the
// share of an overloaded node are enforced here; the state machine enforces all other limits of a quota.
type quota struct {
	tenant
	rate   atomic.Pointer[rate.Limiter] // nil if the rate is unlimited
	probes probeAllowance
}

// quotaChain is the immutable list of the nested quotas that apply to an identity.
type quotaChain struct {
	quotas []*quota // from the narrowest to the widest; never empty
	tenant *tenant  // of the widest quota that is not for everybody; nil if there is no such quota
}

func (c *quotaChain) mostSpecific() *quota { return c.quotas[0] }

// SetTable adopts the quotas of a new permission table. It runs on the loop.
func (c *Controller) SetTable(t *rbac.Table) {
	if t.Quotas() == 0 {
		c.chains.Store(nil)
		return
	}
	old, quotas := c.chains.Load(), map[string]*quota{}
	t.Each(rbac.KeyQuota, "", func(_ string, item rbac.Item) bool {
		config := item.(*rbac.Quota)
		q := &quota{name: config.Of}
		if old != nil && (*old)[config.Of] != nil {
			q = (*old)[config.Of].mostSpecific()
		}
		q.setRate(config.Limits[rbac.RequestRate])
		quotas[config.Of] = q
		return true
	})
	chains := make(map[string]*quotaChain, len(quotas))
	for name := range quotas {
		chains[name] = newQuotaChain(name, quotas)
	}
	c.chains.Store(&chains)
}

// newQuotaChain returns the chain that begins with the named quota.
func newQuotaChain(name string, quotas map[string]*quota) *quotaChain {
	chain := &quotaChain{}
	for ; name != ""; name = rbac.Wider(name) {
		if q := quotas[name]; q != nil {
			chain.quotas = append(chain.quotas, q)
			if name != rbac.Everybody {
				chain.tenant = &q.tenant
			}
		}
	}
	return chain
}

// checkRate charges a request to the rate limits of its sender, and rejects the request if a limit is exceeded.
func (c *Controller) checkRate(quotas *quotaChain, r Request) *api.Error {
	if quotas == nil || c.isRateExempt(quotas, r) {
		return nil
	}
	exceeded, e := quotas.take(time.Now())
	if e != nil {
		c.onRateLimited(exceeded.name, rbac.RequestRate)
	}
	return e
}

// isRateExempt reports whether a request is free of charge. It uses up the probe allowance for a probe.
func (c *Controller) isRateExempt(quotas *quotaChain, r Request) bool {
	if r.Call.Kind.NeverShed || r.Call.Kind.IsHandshake {
		return true
	}
	probes := &quotas.mostSpecific().probes
	switch q := r.Message.(type) {
	case *api.LoginRequest: // the client is still anonymous, and logins have their own limit
		return true
	case *api.WhoAmIRequest: // streams send it every few seconds to check that their node has a quorum
		return r.Stream != nil
	case *api.ShowSessionRequest:
		return probes.take(q.GetSession())
	case *api.TxnRequest:
		return onlyDeletes(q) || (onlyChecksTokens(q) && probes.take(0))
	case *api.ChangeRightsRequest: // otherwise nobody could raise a quota that other clients use up
		return c.isAuthAdmin(r.Call.Caller)
	}
	return false
}

// isAuthAdmin reports whether a caller may change all permissions. While authentication is disabled, local administrators may.
func (c *Controller) isAuthAdmin(caller service.Caller) bool {
	if p := c.principal(caller); p.Mode.Enabled() {
		return p.Permissions.May(rbac.ToAll(rbac.Identities, rbac.Admin))
	}
	return caller.CheckLocal() == nil
}

// setRate sets the allowed requests per second, which is also the burst size. 0 removes the limit.
func (q *quota) setRate(perSecond uint64) {
	switch old := q.rate.Load(); {
	case perSecond == 0:
		q.rate.Store(nil)
	case old == nil || old.Limit() != rate.Limit(perSecond):
		q.rate.Store(rate.NewLimiter(rate.Limit(perSecond), int(min(perSecond, math.MaxInt32))))
	}
}

// take charges one request to every quota of the chain. If any rate limit is exceeded, take charges nothing and returns that
// quota with an error.
func (c *quotaChain) take(now time.Time) (exceeded *quota, e *api.Error) {
	taken := make([]*rate.Reservation, 0, 8)
	for _, q := range c.quotas {
		limit := q.rate.Load()
		if limit == nil {
			continue
		}
		r := limit.ReserveN(now, 1)
		taken = append(taken, r)
		if wait := r.DelayFrom(now); wait > 0 {
			for _, r := range taken {
				r.CancelAt(now)
			}
			e := apierror.Overloaded("%s: rate limit of %.0f requests per second exceeded on this node: send fewer requests, or raise the quota (conch auth quota set)",
				q.name, limit.Limit())
			e.RetryAfterMs = max(apierror.RetryOverload, uint64((wait+time.Millisecond-1)/time.Millisecond))
			return q, e
		}
	}
	return nil, nil
}

// maxDebtSeconds is the longest time for which requests are rejected because of an earlier expensive request.
const maxDebtSeconds = 60

// charge adds n requests to every quota of the chain after the fact, so that later requests have to wait.
func (c *quotaChain) charge(now time.Time, n int) {
	for _, q := range c.quotas {
		limit := q.rate.Load()
		for left := n; limit != nil && left > 0 && limit.TokensAt(now) > -maxDebtSeconds*float64(limit.Limit()); left -= limit.Burst() {
			limit.ReserveN(now, min(left, limit.Burst()))
		}
	}
}

// onlyDeletes reports whether a transaction does nothing but delete keys.
func onlyDeletes(q *api.TxnRequest) bool {
	for _, ops := range [][]*api.Op{q.GetSuccess(), q.GetFailure()} {
		for _, op := range ops {
			if op.GetDelete() == nil && (op.GetTxn() == nil || !onlyDeletes(op.GetTxn())) {
				return false
			}
		}
	}
	return len(q.GetSuccess())+len(q.GetFailure()) > 0
}

// onlyChecksTokens reports whether a transaction is a read that does nothing but check fencing tokens.
func onlyChecksTokens(q *api.TxnRequest) bool {
	return len(q.GetSuccess())+len(q.GetFailure()) == 0 && q.GetSession() == 0 && !q.GetLarge() &&
		!slices.ContainsFunc(q.GetCompares(), func(c *api.Compare) bool { return c.GetTarget() != api.Compare_HELD_LOCK })
}
