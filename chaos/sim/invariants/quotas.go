package invariants

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

var QuotaReached = coverage.Register("request refused for a quota")

// QuotaChecker checks that the cell's usage counters equal a recount, that no usage grows beyond its quota, and that no quota
// rejects a release. Usage that exceeds a lowered quota may stay, but must not grow. The checker must follow all checkers in
// UsageSources.
type QuotaChecker struct {
	sources UsageSources

	limits             map[string]rbac.Amounts // by identity or path
	before             map[string]rbac.Amounts // the usage after the previous entry
	reset              bool                    // whether the current entry changed a quota or the owner of a session
	entriesSinceChange int
	sessionByToken     map[locks.Token]sessions.ID
	grantedFromQueue   map[string]uint64 // the locks granted to waiting claims in the current entry, by identity
}

// UsageSources are the checkers from whose models a QuotaChecker recounts the usage.
type UsageSources struct {
	Auth   *AuthChecker
	FIFO   *FIFOChecker
	Keys   *KeyChecker
	Losses *LossChecker
	Waits  *WaitChecker
}

// NewQuotaChecker returns a checker for an empty log.
func NewQuotaChecker(sources UsageSources) *QuotaChecker {
	return &QuotaChecker{
		sources:          sources,
		limits:           map[string]rbac.Amounts{},
		before:           map[string]rbac.Amounts{},
		sessionByToken:   map[locks.Token]sessions.ID{},
		grantedFromQueue: map[string]uint64{},
	}
}

// Check implements [Checker].
func (c *QuotaChecker) Check(e *AppliedEntry) error {
	for r := range e.validResponses {
		if p := &r.Reply; p.Code == machine.LimitReached && p.Resource != 0 {
			e.cover(QuotaReached)
			if onlyReleases(r.Op) {
				return fmt.Errorf("a %T takes nothing and is refused: %s has %d of %d %v", r.Op, p.Key, p.Number, p.Limit, p.Resource)
			}
		}
		if o, ok := r.Op.(*machine.ChangeRights); ok && r.succeeded() {
			c.applyChanges(o)
		}
		c.reset = c.reset || r.adoptsSession
	}
	for _, event := range e.Output.Events {
		if event.Kind == machine.ClaimGranted {
			g := event.Reply.Claim
			c.grantedFromQueue[c.ownerOf(g.ID.Session)] += uint64(len(g.Names))
		}
	}
	for _, g := range e.Grants {
		c.sessionByToken[g.Token] = g.ID.Session
	}
	if len(c.limits) == 0 {
		return nil
	}
	return c.checkUsage(c.recountUsage(e.Machine), e.Machine.Used)
}

// ownerOf returns the identity whose quotas a session uses.
func (c *QuotaChecker) ownerOf(id sessions.ID) string {
	return cmp.Or(c.sources.Auth.owners[id], rbac.Anonymous)
}

// recountUsage counts what each identity uses, and returns a function that sums the usage of an identity or path.
func (c *QuotaChecker) recountUsage(m *machine.Machine) func(of string) rbac.Amounts {
	all := map[string]rbac.Amounts{}
	add := func(id sessions.ID, r rbac.Resource, n int) {
		if m.Sessions().Get(id) != nil { // what is left of a closed session does not count
			has := all[c.ownerOf(id)]
			has[r] += uint64(n)
			all[c.ownerOf(id)] = has
		}
	}
	for id := range c.sources.Auth.owners {
		add(id, rbac.OpenSessions, 1)
	}
	for held := range c.sources.Losses.held {
		add(c.sessionByToken[held.token], rbac.HeldLocks, 1)
	}
	for id := range c.sources.Waits.waiting {
		add(id.Session, rbac.WaitingClaims, max(1, len(c.sources.FIFO.open[id]))) // a candidate has one place
	}
	return func(of string) (sum rbac.Amounts) {
		for who, has := range all {
			for r := range has {
				if quotaCovers(of, who) {
					sum[r] += has[r]
				}
			}
		}
		for key, list := range c.sources.Keys.keys {
			if rec := list[len(list)-1]; rec.Version > 0 && quotaCovers(of, key) {
				sum[rbac.StoredKeys]++
				sum[rbac.KeyBytes] += uint64(len(rec.Key) + len(rec.Value))
			}
		}
		return sum
	}
}

// applyChanges records the quotas that a command sets or removes.
func (c *QuotaChecker) applyChanges(o *machine.ChangeRights) {
	for _, x := range o.Changes {
		if q, ok := x.Item.(*rbac.Quota); ok {
			c.limits[q.Of] = q.Limits
			if x.Remove {
				delete(c.limits, q.Of)
			}
			c.reset, c.entriesSinceChange = true, 0
		}
	}
}

// maxRecountEntries is how many entries the cell may take to count the keys under a new quota.
const maxRecountEntries = 100

// quotaCovers reports whether the quota named of applies to the identity who.
func quotaCovers(of, who string) bool {
	return of == who || of == rbac.Everybody || (strings.HasSuffix(of, "/") && strings.HasPrefix(who, of))
}

// checkUsage checks the usage after an entry. all returns the recounted usage, and counted returns the cell's counters.
func (c *QuotaChecker) checkUsage(all func(of string) rbac.Amounts, counted func(of string) rbac.Amounts) error {
	defer func() {
		c.reset = false
		c.entriesSinceChange++
		clear(c.grantedFromQueue)
	}()
	for _, of := range slices.Sorted(maps.Keys(c.limits)) {
		limits := c.limits[of]
		is, was := all(of), c.before[of]
		c.before[of] = is
		says := counted(of)
		for r, n := range is {
			ofKeys := r == int(rbac.StoredKeys) || r == int(rbac.KeyBytes)
			switch {
			case ofKeys && (limits[rbac.StoredKeys]+limits[rbac.KeyBytes] == 0 || c.entriesSinceChange < maxRecountEntries):
				continue // they are not counted, or not all
			case says[r] != n:
				return fmt.Errorf("%s has %d %v, and the cell counts %d", of, n, rbac.Resource(r), says[r])
			case c.reset || limits[r] == 0:
				continue
			}
			most := max(limits[r], was[r])
			for who, turned := range c.grantedFromQueue { // a claim that waited is granted when its turn comes
				if r == int(rbac.HeldLocks) && quotaCovers(of, who) {
					most += turned
				}
			}
			if n > most {
				return fmt.Errorf("%s has %d %v after %d, and may have %d", of, n, rbac.Resource(r), was[r], limits[r])
			}
		}
		// A waiting claim is granted even if its owner then exceeds the quota of held locks. The excess uses up the quota
		// of waiting claims, so held and waiting together never exceed the sum of both quotas.
		const held, waits = rbac.HeldLocks, rbac.WaitingClaims
		beyond := func(has rbac.Amounts) uint64 { return has[waits] + max(has[held], limits[held]) - limits[held] }
		if most := max(limits[waits], beyond(was)); !c.reset && limits[held] > 0 && limits[waits] > 0 && beyond(is) > most {
			return fmt.Errorf("%s holds %d locks and waits for %d, %d and %d before, and may hold %d and wait for %d",
				of, is[held], is[waits], was[held], was[waits], limits[held], limits[waits])
		}
	}
	return nil
}

// onlyReleases reports whether a command adds nothing that a quota limits.
func onlyReleases(op machine.Op) bool {
	switch o := op.(type) {
	case *machine.Release, *machine.Cancel, *machine.Resign, *machine.EndSession, *machine.Break:
		return true
	case *machine.Txn:
		return !slices.ContainsFunc(slices.Concat(o.Txn.Success, o.Txn.Failure), func(x store.Op) bool { return x.Put != nil })
	}
	return false
}
