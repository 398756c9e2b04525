package invariants

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The situations that this file counts.
var (
	stopConfirmed      = coverage.Register("lost grant's stop confirmed")
	confirmedAfterEnd  = coverage.Register("stop confirmed after the end of the session")
	deadlineForced     = coverage.Register("wait for a former holder ended by force")
	grantedBesideLost  = coverage.Register("lock granted beside a lost grant")
	lostGrantWaitedOut = coverage.Register("lost grant kept its place until its deadline")
	severalLocksLost   = coverage.Register("grant of several locks lost")
	electionDelayed    = coverage.Register("election delayed after its leader was lost")
)

// LossChecker checks that a grant that its holder did not release keeps its place until the holder confirms its stop, or until
// its deadline and lock delay have passed. It computes each deadline from the keep-alives. It must follow HolderChecker.
type LossChecker struct {
	entry *AppliedEntry

	sessions    map[sessions.ID]*sessionDeadline
	claims      map[locks.ClaimID][]locks.Item
	delays      map[locks.ClaimID]sessions.Duration // the lock delay that each claim has requested
	grants      map[locks.Token]*trackedGrant
	transferred map[locks.Token]bool           // the leaderships that their leaders handed over
	held        map[heldName]bool              // the current grants of each lock and election
	lost        map[locks.Name][]*trackedGrant // the lost grants that keep a place in each lock or election
}

// heldName is one lock or election of a grant.
type heldName struct {
	name  locks.Name
	token locks.Token
}

type sessionDeadline struct {
	ttl      sessions.Duration
	deadline sessions.Time
	forced   bool // an operator has forced its end
}

// trackedGrant is a grant that is held, or has ended.
type trackedGrant struct {
	token   locks.Token
	tokens  locks.Token // how many tokens it owns
	session sessions.ID
	items   []locks.Item
	delay   sessions.Duration

	confirmed bool   // its holder has confirmed its stop
	forced    bool   // an operator did not wait for its holder
	taken     bool   // an operator or a candidate has ended it
	lostAt    uint64 // the revision at which it became a lost grant
	deadline  sessions.Time
}

// NewLossChecker returns a checker for an empty log.
func NewLossChecker() *LossChecker {
	return &LossChecker{
		delays:      map[locks.ClaimID]sessions.Duration{},
		transferred: map[locks.Token]bool{},
		held:        map[heldName]bool{},
		sessions:    map[sessions.ID]*sessionDeadline{},
		claims:      map[locks.ClaimID][]locks.Item{},
		grants:      map[locks.Token]*trackedGrant{},
		lost:        map[locks.Name][]*trackedGrant{},
	}
}

// WasTaken reports whether an operator or a candidate has ended a grant, and whether the cell then need not wait for its holder.
func (c *LossChecker) WasTaken(t locks.Token) (taken, forced bool) {
	g := c.find(t)
	return g != nil && g.taken, g != nil && g.forced
}

// Check implements [Checker]. The output does not show the order within an entry, so commands count from the start of their entry.
func (c *LossChecker) Check(e *AppliedEntry) error {
	c.entry = e
	for _, event := range e.Output.Events {
		if s := c.sessions[event.Session]; s != nil && event.Kind == machine.Alive {
			s.deadline = max(s.deadline, e.Machine.Now()+s.ttl)
		}
	}
	for r := range e.validResponses {
		c.recordRequest(r)
	}
	for _, g := range e.Grants {
		c.recordGrant(g)
	}
	for r := range e.validResponses {
		if r.succeeded() {
			c.recordShortcut(r)
		} else if g := c.confirmedBy(r); g != nil && r.Reply.Code == machine.SessionNotFound && c.keepsPlace(g) {
			return fmt.Errorf("the holder of token %d cannot confirm its stop, because its session has ended", g.token)
		}
	}
	for _, r := range e.lockRecords {
		if err := c.checkLockRecord(r); err != nil {
			return r.annotate(err)
		}
	}
	for i := range e.Output.Changes {
		if change := &e.Output.Changes[i]; change.Space == store.Elections && !change.Deleted {
			if err := c.checkElectionChange(change); err != nil {
				return fmt.Errorf("%s at revision %d: %w", change.Record.Key, change.Revision(), err)
			}
		}
	}
	for r := range e.validResponses {
		g := c.confirmedBy(r)
		r.confirmsStop = g != nil && g.lostAt != 0
	}
	c.forgetFreedPlaces()
	return nil
}

func (c *LossChecker) recordRequest(r *Response) {
	switch o := r.Op.(type) {
	case *machine.OpenSession:
		if r.succeeded() && c.sessions[r.Reply.Session] == nil {
			ttl := sessions.Duration(r.Reply.TTL) * sessions.Millisecond
			c.sessions[r.Reply.Session] = &sessionDeadline{ttl: ttl, deadline: c.entry.Machine.Now() + ttl}
		}
	case *machine.Acquire:
		if r.Reply.Claim != nil {
			c.claims[r.requestID()] = o.Items
		}
		c.recordDelay(r.requestID(), o.Delay)
	case *machine.Campaign:
		c.recordDelay(r.requestID(), o.Delay)
	case *machine.Transfer:
		if r.succeeded() && r.isSessionRequest() {
			c.transferred[o.Token] = true
		}
	}
}

func (c *LossChecker) recordDelay(id locks.ClaimID, millis uint64) {
	if millis > 0 {
		c.delays[id] = sessions.Duration(millis) * sessions.Millisecond
	}
}

func (c *LossChecker) recordGrant(state *machine.ClaimState) {
	if c.grants[state.Token] != nil {
		return
	}
	g := &trackedGrant{token: state.Token, tokens: 1, session: state.ID.Session, delay: c.delays[state.ID]}
	if state.Cached {
		g.tokens = locks.TokenBlockSize
	}
	if state.Election {
		g.items = []locks.Item{{Name: state.Names[0]}}
	}
	for _, it := range c.claims[state.ID] {
		if slices.Contains(state.Names, it.Name) {
			g.items = append(g.items, it)
		}
	}
	c.grants[g.token] = g
}

// find returns the grant that owns a token, or nil.
func (c *LossChecker) find(t locks.Token) *trackedGrant {
	for first := t; first > 0 && t-first < locks.TokenBlockSize; first-- {
		if g := c.grants[first]; g != nil && t-first < g.tokens {
			return g
		} else if g != nil {
			break
		}
	}
	return nil
}

// recordShortcut records a successful command that may end a wait early.
func (c *LossChecker) recordShortcut(r *Response) {
	c.recordConfirmation(r)
	switch o := r.Op.(type) {
	case *machine.Resign:
		if o.Force {
			c.force(c.find(o.Token))
		}
	case *machine.Break:
		if o.Force {
			c.force(c.find(o.Token))
		}
	case *machine.EndSession:
		if o.Force || o.Why == locks.Closed {
			c.skipDeadlinesOf(o.Session, o.Force)
		}
	}
}

// confirmedBy returns the grant whose stop a command confirms, or nil.
func (c *LossChecker) confirmedBy(r *Response) *trackedGrant {
	var g *trackedGrant
	if o, ok := r.Op.(*machine.Release); ok && bool(o.Ended) {
		g = c.find(o.Token)
	} else if o, ok := r.Op.(*machine.Resign); ok && bool(o.Ended) {
		g = c.find(o.Token)
	}
	if g == nil || g.session != r.requestID().Session {
		return nil
	}
	return g
}

// keepsPlace reports whether a grant is lost, and still keeps its place.
func (c *LossChecker) keepsPlace(g *trackedGrant) bool {
	return slices.Contains(c.places(g.items[0].Name, c.entry.Machine.Now()), g)
}

func (c *LossChecker) recordConfirmation(r *Response) {
	g := c.confirmedBy(r)
	if g == nil {
		return
	}
	if g.lostAt != 0 && !g.confirmed {
		c.entry.cover(stopConfirmed)
		if r.Reply.WithoutSession {
			c.entry.cover(confirmedAfterEnd)
		}
	}
	g.confirmed = true
}

func (c *LossChecker) force(g *trackedGrant) {
	if g == nil {
		return
	}
	if g.deadline > c.entry.Machine.Now() {
		c.entry.cover(deadlineForced)
	}
	g.forced, g.deadline = true, min(g.deadline, c.entry.Machine.Now())
}

func (c *LossChecker) skipDeadlinesOf(id sessions.ID, forced bool) {
	now := c.entry.Machine.Now()
	if s := c.sessions[id]; s != nil {
		s.deadline, s.forced = min(s.deadline, now), s.forced || forced
	}
	for _, list := range c.lost {
		for _, g := range list {
			if g.session == id {
				g.forced, g.deadline = g.forced || forced, min(g.deadline, now)
			}
		}
	}
}

func (c *LossChecker) checkLockRecord(r lockRecord) error {
	for _, x := range r.Ended {
		delete(c.held, heldName{r.name, x.Token})
		c.endTenure(r.name, x, r.revision)
	}
	lost := c.places(r.name, c.entry.Machine.Now())
	for i, h := range r.Holders {
		c.held[heldName{r.name, h.Token}] = true
		if h.Revision != r.revision || len(lost) == 0 {
			continue
		}
		it := locks.Item{Name: r.name, Mode: h.Mode, Permits: h.Permits, Capacity: cmp.Or(r.Resized, h.Capacity)}
		if !fitsBeside(it, r.Holders[:i], lost) {
			return c.earlyGrantError(h.Token, lost)
		}
		c.entry.cover(grantedBesideLost)
	}
	return nil
}

func (c *LossChecker) checkElectionChange(change *store.Event) error {
	n := locks.Name(change.Record.Key)
	r, err := elections.ReadRecord([]byte(change.Record.Value))
	if err != nil {
		return err
	}
	if r.Delayed != 0 || r.Stopping != 0 {
		c.entry.cover(electionDelayed)
	}
	if r.Ended {
		delete(c.held, heldName{n, r.Last.Token})
	}
	// A leader that hands over keeps no place. A preempted leader does, although its record looks the same.
	if r.Ended && !c.transferred[r.Last.Token] {
		c.endTenure(n, r.Last, change.Revision())
	}
	if r.Leader != nil {
		c.held[heldName{n, r.Token}] = true
	}
	if lost := c.places(n, c.entry.Machine.Now()); r.Leader != nil && len(lost) > 0 {
		return c.earlyGrantError(r.Token, lost)
	}
	return nil
}

func (c *LossChecker) earlyGrantError(t locks.Token, lost []*trackedGrant) error {
	return fmt.Errorf("token %d was granted at %v, and the holder of token %d may be working until %v",
		t, c.entry.Machine.Now(), lost[0].token, lost[0].freedAt())
}

// endTenure gives a grant that was not released its place in lock or election n.
func (c *LossChecker) endTenure(n locks.Name, x locks.Tenure, revision uint64) {
	g := c.grants[x.Token]
	if g == nil || x.Ended == locks.Released {
		return
	}
	g.taken = x.Ended != locks.Expired && x.Ended != locks.Closed
	s := c.sessions[g.session]
	g.forced, g.lostAt, g.deadline = g.forced || s.forced, revision, c.entry.Machine.Now()
	if !g.forced {
		g.deadline = max(g.deadline, s.deadline)
	}
	c.lost[n] = append(c.lost[n], g)
	if len(g.items) > 1 {
		c.entry.cover(severalLocksLost)
	}
}

// freedAt returns the time at which a lost grant gives up its place.
func (g *trackedGrant) freedAt() sessions.Time { return g.deadline + g.delay }

// places returns the lost grants that keep a place in n at a time.
func (c *LossChecker) places(n locks.Name, at sessions.Time) (list []*trackedGrant) {
	for _, g := range c.lost[n] {
		if !g.confirmed && at < g.freedAt() {
			list = append(list, g)
		}
	}
	return list
}

func (c *LossChecker) forgetFreedPlaces() {
	for n, list := range c.lost {
		c.lost[n] = c.places(n, c.entry.Machine.ExpiredUpTo())
		if slices.ContainsFunc(list, func(g *trackedGrant) bool { return g.taken && !g.confirmed && !g.forced }) && len(c.lost[n]) == 0 {
			c.entry.cover(lostGrantWaitedOut)
		}
		if len(c.lost[n]) == 0 {
			delete(c.lost, n)
		}
	}
}

// blocks reports whether the lost grants, together with the holders, keep a claim for the item waiting after the last entry.
func (c *LossChecker) blocks(it locks.Item, holders []locks.Holder) bool {
	return len(c.lost[it.Name]) > 0 && !fitsBeside(it, holders, c.lost[it.Name])
}

// fitsBeside reports whether a lock can be granted in addition to its holders and lost grants.
func fitsBeside(it locks.Item, holders []locks.Holder, lost []*trackedGrant) bool {
	all := slices.Clone(holders)
	for _, g := range lost {
		x := g.items[slices.IndexFunc(g.items, func(x locks.Item) bool { return x.Name == it.Name })]
		all = append(all, locks.Holder{Mode: x.Mode, Permits: x.Permits})
	}
	for i := range all {
		all[i].Capacity = it.Capacity
	}
	return fitsWithHolders(it, all)
}
