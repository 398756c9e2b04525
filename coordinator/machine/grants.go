package machine

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// grantTables holds the locks and elections of the cell, with their holders and waiters. It owns both in-memory tables, the
// records of locks and elections, and the rows of waiting claims and candidates. Its election methods are in election.go.
type grantTables struct {
	*commandState
	locks         *locks.Table
	elections     *elections.Table
	lockRecordBuf locks.Record // reused by loadFreeLock

	endedSession func(sessions.ID) locks.HolderSession // describes a session that has ended and still has grants
}

func newGrantTables(s *commandState) *grantTables {
	l := locks.Limits{Claims: s.limits.Claims, ClaimsOfSession: s.limits.ClaimsOfSession, Waiters: s.limits.Waiters}
	g := &grantTables{commandState: s, locks: locks.NewTable(l, &s.lastToken), elections: elections.NewTable(l, &s.lastToken)}
	g.locks.Recall, g.elections.Recall = g.loadFreeLock, g.loadElectionRecord
	g.locks.EnableParking(g.storedLockRecord, max(0, s.limits.AwakeLocks))
	g.trackLostGrants()
	return g
}

// storedLockRecord returns the newest record of a lock, or "".
func (g *grantTables) storedLockRecord(n locks.Name) string {
	rec, _ := g.store.Get(store.Locks, string(n))
	return rec.Value
}

// loadFreeLock reads the last token and the last tenure of a lock without holders from the store.
func (g *grantTables) loadFreeLock(n locks.Name) (locks.Token, locks.Tenure) {
	rec, ok := g.store.Get(store.Locks, string(n))
	if !ok {
		return 0, locks.Tenure{}
	}
	g.rowBuf = append(g.rowBuf[:0], rec.Value...)
	if err := g.lockRecordBuf.Read(g.rowBuf); err != nil {
		panic(fmt.Sprintf("machine: the record of lock %q: %v", n, err))
	}
	return g.lockRecordBuf.Token, g.lockRecordBuf.Last
}

// inRevision runs f as one step, and writes the resulting changes of locks and elections to the store. All changes of holders
// and leaders share one new revision.
func (g *grantTables) inRevision(f func(at locks.Step)) {
	g.tx.BeginRevision(g.wallMillis)
	f(g.nextStep())
	g.locks.Flush((*lockSink)(g))
	g.elections.Flush((*electionSink)(g))
	g.tx.EndRevision()
}

// nextStep returns the context of a step that begins now.
func (g *grantTables) nextStep() locks.Step {
	return locks.Step{
		Now:       g.now,
		Revision:  g.store.Revision() + 1,
		Millis:    g.wallMillis,
		Ceiling:   cachedTokenCeiling(g.level5LockRules, g.wallMillis),
		Level5:    g.level5LockRules,
		KeepsLost: g.keepsLostGrants,

		NotesPreemption: g.recordsSuccession,
	}
}

// hasSetValue reports whether the holder of a grant has set a value. It relies on the fact that nothing else changes a lock's
// record while the lock is held exclusively.
func (g *grantTables) hasSetValue(space store.Space, c *locks.Claim) bool {
	rec, _ := g.store.Get(space, string(c.FirstName()))
	return rec.Mod > c.Revision && !slices.ContainsFunc(c.Items(), func(it locks.Item) bool { return it.Mode != locks.Exclusive })
}

// lockSink writes the changes of the lock table to the store and to the output.
type lockSink grantTables

func (s *lockSink) Lock(l *locks.Lock) {
	if s.level >= 3 {
		owners := (*grantTables)(s).sessionOwnerFunc()
		l.WriteHolderRows(s, owners)
		s.rowBuf = l.AppendCounted(s.rowBuf[:0], owners)
	} else {
		s.rowBuf = l.Append(s.rowBuf[:0], nil)
	}
	if _, err := s.tx.Put(store.Locks, string(l.Name), s.rowBuf, 0); err != nil {
		panic(fmt.Sprintf("machine: the record of lock %q: %v", l.Name, err)) // cannot happen: the record's size is limited
	}
}

func (s *lockSink) SetHolder(n locks.Name, t locks.Token, row []byte) {
	s.tx.SetHolder(string(n), uint64(t), row)
}

func (s *lockSink) UnsetHolder(n locks.Name, t locks.Token) { s.tx.UnsetHolder(string(n), uint64(t)) }

func (s *lockSink) Granted(c *locks.Claim) {
	granted := &struct { // one allocation for both
		reply Reply
		claim ClaimState
	}{reply: Reply{Revision: c.Revision}}
	(*grantTables)(s).fillClaimState(&granted.claim, c)
	granted.reply.Claim = &granted.claim
	s.out.Events = append(s.out.Events, Event{
		Kind: ClaimGranted, Session: c.ID.Session, Sequence: c.ID.Sequence, Revision: c.Revision, Reply: &granted.reply,
	})
}

func (s *lockSink) Wanted(c *locks.Claim) {
	s.out.Wanted = append(s.out.Wanted, Wanted{Claim: c.ID, Cached: c.IsCached()})
}

func (s *lockSink) Queue(c *locks.Claim, row []byte) { s.tx.Set(tableClaim, s.rowKey(c.Order), row) }
func (s *lockSink) Settle(order uint64)              { s.tx.Unset(tableClaim, s.rowKey(order)) }

// sessionOwnerFunc returns a function that maps a session to its owner, for holder records. It returns nil below level 4, where
// these records have no owner.
func (g *grantTables) sessionOwnerFunc() locks.Owners {
	if g.level < 4 {
		return nil
	}
	return func(id sessions.ID) string {
		if s := g.sessions.Get(id); s != nil {
			return s.Owner()
		}
		return ""
	}
}

func (g *grantTables) claimState(c *locks.Claim) *ClaimState {
	d := &ClaimState{}
	g.fillClaimState(d, c)
	return d
}

func (g *grantTables) fillClaimState(d *ClaimState, c *locks.Claim) {
	d.ID, d.Granted, d.Any, d.Cached = c.ID, c.Granted(), c.Any(), c.IsCached()
	d.Names = c.Names(d.singleName[:0])
	if d.Granted {
		d.Token, d.Revision, d.Since = c.Token, c.Revision, c.Since
		d.Predecessor = c.Predecessor
	} else {
		d.Position = g.locks.Position(c)
	}
	d.setHoldLimits(c, g.now)
}

// operatorNote returns the operator's identity, name and reason for the history. It returns nil if all are empty, or below level 3.
func (g *grantTables) operatorNote(reason, by string) *locks.Note {
	if g.level < 3 || (reason == "" && by == "" && g.operatorIdentity == "") {
		return nil
	}
	return &locks.Note{Reason: reason, By: by, Identity: g.operatorIdentity}
}

// notifyClaimEnded tells a session that its claim ended without its request, and caches the outcome p. kind is the command kind
// that created the claim.
func (g *grantTables) notifyClaimEnded(kind byte, c *locks.Claim, p Reply) {
	if g.sessions.Get(c.ID.Session) == nil {
		return
	}
	p.dropUncachedFields(g.level)
	g.sessions.CacheLateReply(c.ID.Session, c.ID.Sequence,
		appendReplyTrailer(p.append(nil, g.level), g.claimDigest(kind, c.Items()), g.lostHolderMayEndDelay && c.Sole()))
	g.out.Events = append(g.out.Events, Event{
		Kind: ClaimOver, Session: c.ID.Session, Sequence: c.ID.Sequence, Revision: p.Revision, Reply: &p,
	})
}

// preventReplay ensures that a delayed duplicate of the request that created c has no effect after c has ended.
func (g *grantTables) preventReplay(kind byte, c *locks.Claim, what string) {
	if c.ID.Sequence > g.sessions.Acked(c.ID.Session) {
		g.cacheCancelledReply(c.ID, g.claimDigest(kind, c.Items()), what)
	}
}

// cacheCancelledReply caches a ClaimCancelled reply for a claim request that may still arrive. digest is 0 if the request's
// content is unknown.
func (g *grantTables) cacheCancelledReply(id locks.ClaimID, digest uint32, what string) {
	p := Reply{Code: ClaimCancelled, Message: "the claim " + what, Revision: g.store.Revision()}
	g.sessions.CacheReply(id.Session, id.Sequence, appendReplyTrailer(p.append(nil, g.level), digest, false))
}

// nextDeadline returns when the next wait, lock delay or maximum hold time ends. ok is false if there is no such deadline.
func (g *grantTables) nextDeadline() (at sessions.Time, ok bool) {
	at, ok = g.locks.Due()
	if due, some := g.elections.Due(); some && (!ok || due < at) {
		return due, true
	}
	return at, ok
}

// expireNext ends the wait, lock delay or hold with the earliest deadline. On a tie, a lock comes before an election.
func (g *grantTables) expireNext() {
	at, locked := g.locks.Due()
	if due, some := g.elections.Due(); some && (!locked || due < at) {
		g.expireElection()
		return
	}
	var c *locks.Claim
	g.inRevision(func(at locks.Step) { _, c = g.locks.Expire(at) })
	switch {
	case c == nil:
	case c.IsQueuedTry():
		p := claimErrorReply(g.locks.TryTimeoutError(c))
		p.Revision, p.Awaited = g.store.Revision(), awaitedBy(kindAcquire, c)
		g.notifyClaimEnded(kindAcquire, c, p)
	default:
		g.notifyExpired(kindAcquire, c, "the claim was not granted before its wait ended")
	}
}

// notifyExpired tells a session that its claim has reached its wait timeout or its maximum hold time.
func (g *grantTables) notifyExpired(kind byte, c *locks.Claim, what string) {
	p := Reply{Code: WaitTimedOut, Message: what, Revision: g.store.Revision(), Awaited: awaitedBy(kind, c)}
	if c.Granted() {
		p = Reply{Code: ClaimExpired, Revision: p.Revision, Token: c.Token}
	}
	g.notifyClaimEnded(kind, c, p)
}

func awaitedBy(kind byte, c *locks.Claim) Awaited {
	return Awaited{Election: kind == kindCampaign, Names: c.Names(nil)}
}

// waitingClaims returns the waiting claims and candidates of the given sessions for which pick returns true.
func (g *grantTables) waitingClaims(
	of []*sessions.Session, pick func(*sessions.Session, rbac.Kind, ...locks.Name) bool,
) (claims []*locks.Claim, candidates []*elections.Candidate) {
	for _, s := range of {
		g.locks.WaitingOrCached(s.ID, func(c *locks.Claim) {
			if !c.Granted() && pick(s, rbac.Locks, c.Names(nil)...) {
				claims = append(claims, c)
			}
		})
		g.elections.ForEachCandidacy(s.ID, func(c *elections.Candidate) {
			if !c.Granted() && pick(s, rbac.Elections, c.Election) {
				candidates = append(candidates, c)
			}
		})
	}
	return claims, candidates
}

// recallCachedLocks asks the given sessions to return the cached locks for which pick returns true.
func (g *grantTables) recallCachedLocks(of []*sessions.Session, pick func(*sessions.Session, rbac.Kind, ...locks.Name) bool) {
	for _, s := range of {
		g.locks.WaitingOrCached(s.ID, func(c *locks.Claim) {
			if c.IsCached() && pick(s, rbac.Locks, c.FirstName()) {
				(*lockSink)(g).Wanted(c)
			}
		})
	}
}

// cancelWaiting cancels waiting claims and candidacies, without granting any of them in the process. Below level 5 the newest
// claim is cancelled first, because it is last in its queues.
func (g *grantTables) cancelWaiting(at locks.Step, claims []*locks.Claim, candidates []*elections.Candidate) {
	slices.SortFunc(claims, func(a, b *locks.Claim) int { return cmp.Compare(b.Order, a.Order) })
	if at.Level5 {
		g.locks.Withdraw(at, claims)
	} else {
		for _, c := range claims {
			g.locks.Cancel(at, c)
		}
	}
	for _, c := range candidates { // order is irrelevant: they all wait behind a leader or a delay
		g.elections.Cancel(at, c)
	}
}

// countClaims returns how many locks and elections a session holds, and how many it waits for.
func (g *grantTables) countClaims(id sessions.ID) (held, waiting int) {
	held = g.locks.HeldBy(id) + g.elections.HeldBy(id)
	return held, g.locks.Items(id) + g.elections.Items(id) - held
}

// HasClaims reports whether a session holds or waits for a lock or an election, or keeps a place after a loss.
func (g *grantTables) HasClaims(id sessions.ID) bool {
	return g.locks.Items(id)+g.elections.Items(id) > 0 || g.HasLost(id)
}

// rebuild reconstructs the lock and election tables from the rows of the store.
func (g *grantTables) rebuild(newest idCounters) error {
	lostLocks, lostLeaderships, err := g.readLostGrants()
	if err != nil {
		return err
	}
	restorer := locks.NewRestorer(g.locks, int(g.store.Len(store.Locks)))
	restorer.Lost(lostLocks)
	if err := g.restoreResizes(restorer); err != nil {
		return err
	}
	for _, x := range []struct {
		space   store.Space
		restore func(store.Record) error
	}{
		{store.Locks, func(rec store.Record) error { return restorer.Lock(locks.Name(rec.Key), g.rowBuf) }},
		{store.Holders, func(rec store.Record) error { return restorer.Holder(locks.Name(store.HeldLock(rec)), g.rowBuf) }},
	} {
		g.store.Visit(store.Query{Space: x.space, End: store.Everything}, func(rec store.Record) bool {
			g.rowBuf = append(g.rowBuf[:0], rec.Value...)
			err = x.restore(rec)
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	if err := g.eachRow(tableClaim, restorer.Claim); err != nil {
		return err
	}
	if err := restorer.Finish(newest.lastClaimOrder); err != nil {
		return err
	}
	return g.rebuildElections(newest.lastCandidateOrder, lostLeaderships)
}

// Locks returns the lock table. The caller must not modify it.
func (g *grantTables) Locks() *locks.Table { return g.locks }

// ObserveLocks registers f to be called when a lock claim is granted, with the reason NotEnded, and when a grant ends. f must
// not modify the state.
func (g *grantTables) ObserveLocks(f func(locks.Step, *locks.Claim, locks.EndReason)) {
	g.locks.Observe = f
}

// Claims lists the claims of a session in order of acceptance.
func (g *grantTables) Claims(id sessions.ID) []*ClaimState {
	return slices.Collect(g.ClaimsOf(id))
}

// ClaimsOf yields the claims of a session in order of acceptance.
func (g *grantTables) ClaimsOf(id sessions.ID) iter.Seq[*ClaimState] {
	return func(yield func(*ClaimState) bool) {
		for c := range g.locks.ClaimsOf(id) {
			if !yield(g.claimState(c)) {
				return
			}
		}
	}
}

// ExpiredUpTo returns the cluster time up to which all expired lock waits and delays have been processed. That is Now, unless work is
// left for the next entry.
func (g *grantTables) ExpiredUpTo() sessions.Time {
	if at, ok := g.locks.Due(); ok && at <= g.now {
		return at - 1
	}
	return g.now
}
