package locks

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// With [Step.KeepsLost], a grant that its holder did not release keeps its place, because the holder may still be working:
//
//  1. The grant ends as usual, so its token is invalid at once. It becomes a LostGrant.
//  2. The LostGrant blocks the claims that the grant blocked. Other permits and other shared claims stay available.
//  3. The LostGrant is removed when its holder confirms its stop, or when its deadline and lock delay have passed.
//
// The wait-for graph has no edge to a LostGrant, because no wait for one is endless.

// LostGrant is a grant that has ended without a release, and still keeps its place.
type LostGrant struct {
	Token  Token
	Cached bool // the grant had a block of tokens
	Items  []Item
	Labels sessions.Labels
	Delay  sessions.Duration
	// HolderSession describes the session at the time of the loss. Its Deadline is never after the grant's maximum hold time.
	HolderSession

	heapIndex int32
}

// HolderSession is what a LostGrant keeps of its session, which may have ended.
type HolderSession struct {
	Session   sessions.ID
	Owner     string
	Nonce     sessions.Nonce
	RenewedAt sessions.Time // when the session was last renewed
	Deadline  sessions.Time // until when the holder may believe in its grant

	DisconnectedAt sessions.Time // as in [sessions.Session]
}

// Until returns when the grant gives up its place without a confirmation.
func (g *LostGrant) Until() sessions.Time { return g.Deadline + g.Delay }

// Item returns the grant's item for a lock. ok is false if the grant did not hold the lock.
func (g *LostGrant) Item(n Name) (it Item, ok bool) {
	i := slices.IndexFunc(g.Items, func(it Item) bool { return it.Name == n })
	if i < 0 {
		return Item{}, false
	}
	return g.Items[i], true
}

// lostList is a list of lost grants, sorted by token.
type lostList []*LostGrant

// search returns the index of the grant that owns a token.
func (list lostList) search(t Token) (at int, ok bool) {
	return slices.BinarySearchFunc(list, t, func(g *LostGrant, t Token) int {
		if g.Cached && g.Token <= t && t-g.Token < TokenBlockSize {
			return 0
		}
		return cmp.Compare(g.Token, t)
	})
}

func (list lostList) with(g *LostGrant) lostList {
	i, _ := list.search(g.Token)
	return slices.Insert(list, i, g)
}

func (list lostList) without(g *LostGrant) lostList {
	i, _ := list.search(g.Token)
	return slices.Delete(list, i, i+1)
}

// lostPlaces are the places that lost grants keep in one lock. They have the same mode as each other and as the holders.
type lostPlaces struct {
	grants  lostList
	mode    Mode
	permits uint32
}

// lostIndex is the table's view of all lost grants.
type lostIndex struct {
	// SessionOf describes the session of a grant that is ending. It is needed only with [Step.KeepsLost].
	SessionOf func(sessions.ID) HolderSession
	// StoreLost, if not nil, is called when a lost grant is added, changed or removed.
	StoreLost func(g *LostGrant, removed bool)

	lostBySession map[sessions.ID]lostList
	lostDeadlines *sessions.Deadlines[claimDeadlineKey, *LostGrant]
}

func newLostIndex() lostIndex {
	return lostIndex{
		lostBySession: map[sessions.ID]lostList{},
		lostDeadlines: sessions.NewDeadlines(
			func(g *LostGrant) claimDeadlineKey { return claimDeadlineKey{g.Until(), uint64(g.Token)} },
			claimDeadlineKey.before,
			func(g *LostGrant) *int32 { return &g.heapIndex }),
	}
}

// LostBy returns the lost grants of a session, sorted by token. The caller must not modify the list.
func (x *lostIndex) LostBy(id sessions.ID) []*LostGrant { return x.lostBySession[id] }

// NewestLost yields the newest lost grant of each session that has one, in no particular order.
func (x *lostIndex) NewestLost(yield func(*LostGrant) bool) {
	for _, list := range x.lostBySession {
		if !yield(list[len(list)-1]) {
			return
		}
	}
}

// Lost returns the lost grants that keep a place in the lock, sorted by token. The caller must not modify the list.
func (l *Lock) Lost() []*LostGrant {
	if l.lost == nil {
		return nil
	}
	return l.lost.grants
}

// FindLost returns the lost grant of lock n that owns a token, or nil.
func (t *Table) FindLost(n Name, token Token) *LostGrant {
	if l := t.byName[n]; l != nil && l.lost != nil {
		if i, ok := l.lost.grants.search(token); ok {
			return l.lost.grants[i]
		}
	}
	return nil
}

// stoppingUntil returns when the last lost grant of a lock without holders gives up its place, and otherwise 0.
func (l *Lock) stoppingUntil() (until sessions.Time) {
	if len(l.holders) > 0 {
		return 0
	}
	for _, g := range l.Lost() {
		until = max(until, g.Until())
	}
	return until
}

// compatibleWithLost reports whether a claim for the item fits beside the lost grants.
func (l *Lock) compatibleWithLost(it Item) bool {
	switch {
	case l.lost == nil:
		return true
	case it.Mode == Exclusive || it.Mode != l.lost.mode || len(l.holders)+len(l.lost.grants) >= MaxHolders:
		return false
	}
	free := l.freePermits()
	return it.Mode == Shared || it.Permits <= free-min(free, l.lost.permits)
}

// lossOf returns the LostGrant that c becomes if it ends now for the given reason, or nil if c gives up its place at once.
func (t *Table) lossOf(at Step, c *Claim, why EndReason) *LostGrant {
	if !at.KeepsLost || why == Released || c.flags&handedOver != 0 {
		return nil
	}
	s := t.SessionOf(c.ID.Session)
	if ends := c.Hold.Ends(); ends != 0 {
		s.Deadline = min(s.Deadline, ends)
	}
	if at.Force || why == Closed || s.Deadline < at.Now {
		s.Deadline = at.Now
	}
	if s.Deadline+c.Delay <= at.Now {
		return nil
	}
	return &LostGrant{Token: c.Token, Cached: c.IsCached(), Items: c.Items(), Labels: c.Labels, Delay: c.Delay, HolderSession: s}
}

// ReopensAt returns the earliest time at which another claim can be granted if c ends now for the given reason, unless its holder
// confirms its stop. The result may be in the past.
func (t *Table) ReopensAt(at Step, c *Claim, why EndReason) sessions.Time {
	until := c.closedUntil(at, why)
	if g := t.lossOf(at, c, why); g != nil {
		until = max(until, g.Until())
	}
	return until
}

// addLost gives a lost grant its places. Its locks must be in the table.
func (t *Table) addLost(g *LostGrant) {
	for _, it := range g.Items {
		l := t.byName[it.Name]
		if l.lost == nil {
			l.lost = &lostPlaces{mode: it.Mode}
		}
		l.lost.grants = l.lost.grants.with(g)
		l.lost.permits += it.Permits
		l.countPermitClaim(it, 1)
	}
	t.lostBySession[g.Session] = t.lostBySession[g.Session].with(g)
	t.lostDeadlines.Push(g)
}

// removeLost frees the places of a lost grant, without granting them to waiters.
func (t *Table) removeLost(g *LostGrant) {
	for _, it := range g.Items {
		l := t.byName[it.Name]
		l.lost.grants = l.lost.grants.without(g)
		l.lost.permits -= it.Permits
		if len(l.lost.grants) == 0 {
			l.lost = nil
		}
		l.countPermitClaim(it, -1)
		t.scheduleRecheck(l)
	}
	t.lostBySession[g.Session] = t.lostBySession[g.Session].without(g)
	if len(t.lostBySession[g.Session]) == 0 {
		delete(t.lostBySession, g.Session)
	}
	t.lostDeadlines.Remove(g)
	t.storeLost(g, true)
}

// storeLost reports a change of a lost grant. Only the record of a lock without holders shows lost grants.
func (t *Table) storeLost(g *LostGrant, removed bool) {
	for _, it := range g.Items {
		if l := t.byName[it.Name]; len(l.holders) == 0 {
			t.markChanged(l)
		} else {
			t.maybeIdle = append(t.maybeIdle, l)
		}
	}
	if t.StoreLost != nil {
		t.StoreLost(g, removed)
	}
}

// ConfirmStop removes a lost grant whose holder has stopped, and grants its places to the waiters.
func (t *Table) ConfirmStop(at Step, g *LostGrant) {
	t.removeLost(g)
	t.grantEligible(at)
}

// SkipDeadlines moves the deadlines of lost grants to the present, so that only their lock delays remain.
func (t *Table) SkipDeadlines(at Step, grants []*LostGrant) {
	for _, g := range slices.Clone(grants) {
		switch {
		case g.Deadline <= at.Now:
		case g.Delay == 0:
			t.removeLost(g)
		default:
			g.Deadline = at.Now
			t.lostDeadlines.Fix(g)
			t.storeLost(g, false)
		}
	}
	t.grantEligible(at)
}

// Append encodes the row of a lost grant, without its token.
func (g *LostGrant) Append(b []byte) []byte {
	b = record.AppendBool(b, g.Cached)
	b = record.AppendUint(b, uint64(len(g.Items)))
	for _, it := range g.Items {
		b = it.Append(b)
	}
	b = g.Labels.Append(b)
	return g.HolderSession.Append(record.AppendInt(b, g.Delay))
}

// Append encodes the session.
func (s HolderSession) Append(b []byte) []byte {
	b = record.AppendUint(b, s.Session)
	b = record.AppendString(b, s.Owner)
	b = record.AppendString(b, s.Nonce[:])
	b = record.AppendInt(b, s.RenewedAt)
	b = record.AppendInt(b, s.Deadline)
	return record.AppendBlock(b, sessions.AppendDisconnected(nil, s.DisconnectedAt))
}

// ReadHolderSession decodes the output of [HolderSession.Append], which must be the rest of the input.
func ReadHolderSession(r *record.Reader) HolderSession {
	s := HolderSession{Session: sessions.ID(r.Uint()), Owner: r.String()}
	copy(s.Nonce[:], r.Bytes())
	s.RenewedAt, s.Deadline = readDuration(r), readDuration(r)
	if r.Len() > 0 {
		r.Block(func(f record.Field, value *record.Reader) bool {
			if f == record.Disconnected {
				s.DisconnectedAt = readDuration(value)
			}
			return f == record.Disconnected
		})
	}
	return s
}

// ReadLostGrant decodes the output of [LostGrant.Append].
func ReadLostGrant(token Token, row []byte) (*LostGrant, error) {
	r := record.NewReader(row)
	g := &LostGrant{Token: token, Cached: r.Bool()}
	n := r.Count()
	if n < 1 || n > MaxItems {
		return nil, fmt.Errorf("lost grant %d has %d locks: must be between 1 and %d", token, n, MaxItems)
	}
	for i := range n {
		g.Items = append(g.Items, ReadItem(r))
		if i > 0 && g.Items[i-1].Name >= g.Items[i].Name {
			r.Fail("lock %q is out of order", g.Items[i].Name)
		}
	}
	g.Labels, g.Delay = sessions.ReadLabels(r), readDuration(r)
	g.HolderSession = ReadHolderSession(r)
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("lost grant %d: %w", token, err)
	}
	return g, nil
}

// AppendStopping appends a Stopping field to a block of optional fields, unless until is 0.
func AppendStopping(block []byte, until sessions.Time) []byte {
	if until == 0 {
		return block
	}
	return record.AppendField(block, record.Stopping, record.AppendInt(nil, until))
}

// checkLost verifies the places that lost grants keep in a lock, and returns how many of them have permits.
func (t *Table) checkLost(l *Lock, now sessions.Time) (withPermits int32, err error) {
	if l.lost == nil {
		return 0, nil
	}
	var permits uint32
	for _, g := range l.lost.grants {
		it, ok := g.Item(l.Name)
		if !ok || it.Mode != l.lost.mode || g.Until() <= now || !slices.Contains(t.lostBySession[g.Session], g) {
			return 0, fmt.Errorf("the lost grant %+v keeps a %v place at %d", g, l.lost.mode, now)
		}
		permits += it.Permits
		if it.Mode == Permits {
			withPermits++
		}
	}
	places := len(l.holders) + len(l.lost.grants)
	switch {
	case len(l.lost.grants) == 0 || permits != l.lost.permits:
		return 0, fmt.Errorf("%d lost grants have %d permits, %d counted", len(l.lost.grants), permits, l.lost.permits)
	case (l.lost.mode == Exclusive && places > 1) || (len(l.holders) > 0 && l.holders[0].item.Mode != l.lost.mode):
		return 0, fmt.Errorf("%d holders beside %d lost %v grants", len(l.holders), len(l.lost.grants), l.lost.mode)
	case l.usedPermits+permits > t.resizes[l.Name].largestCapacity(l.capacity):
		return 0, fmt.Errorf("%d held and %d lost permits of %d", l.usedPermits, permits, l.capacity)
	}
	return withPermits, nil
}
