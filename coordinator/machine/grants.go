package machine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// grants has the locks and elections of the cell: what sessions hold, and what they wait for. It owns
// both tables, the records of locks and elections, and the rows of waiting claims and candidates.
// Elections have their side of it in election.go.
type grants struct {
	*shared
	locks     *locks.Table
	elections *elections.Table
	recalled  locks.Record // the last one that recall has read; its memory is reused
}

func newGrants(s *shared) *grants {
	l := locks.Limits{Claims: s.limits.Claims, ClaimsOfSession: s.limits.ClaimsOfSession, Waiters: s.limits.Waiters}
	g := &grants{shared: s, locks: locks.NewTable(l, &s.token), elections: elections.NewTable(l, &s.token)}
	g.locks.Recall, g.elections.Recall = g.recall, g.recallElection
	return g
}

// recall returns what the store has of a lock without holders.
func (g *grants) recall(n locks.Name) (locks.Token, locks.Tenure) {
	rec, ok := g.store.Get(store.Locks, string(n))
	if !ok {
		return 0, locks.Tenure{}
	}
	g.row = append(g.row[:0], rec.Value...)
	if err := g.recalled.Read(g.row); err != nil {
		panic(fmt.Sprintf("machine: the record of lock %q: %v", n, err))
	}
	return g.recalled.Token, g.recalled.Last
}

// change runs f as one step and writes its changes of locks and elections. If a holder or
// leader changed, they get one revision.
func (g *grants) change(f func(at locks.Step)) {
	g.tx.BeginRevision(g.millis)
	f(locks.Step{Now: g.now, Revision: g.store.Revision() + 1, Millis: g.millis, Ceiling: ceiling(g.lockRules, g.millis), Level5: g.lockRules})
	g.locks.Flush((*lockSink)(g))
	g.elections.Flush((*electionSink)(g))
	g.tx.EndRevision()
}

// proclaimed reports whether the holder of a grant has set a value. Nothing else changes the record of a lock while it is held
// exclusively.
func (g *grants) proclaimed(space store.Space, c *locks.Claim) bool {
	rec, _ := g.store.Get(space, string(c.First()))
	return rec.Mod > c.Revision && !slices.ContainsFunc(c.Items(), func(it locks.Item) bool { return it.Mode != locks.Exclusive })
}

// lockSink writes what a step changed of the locks.
type lockSink grants

func (s *lockSink) Lock(l *locks.Lock) {
	if s.level >= 3 {
		owners := (*grants)(s).owners()
		l.Spread(s, owners)
		s.row = l.AppendCounted(s.row[:0], owners)
	} else {
		s.row = l.Append(s.row[:0], nil)
	}
	if _, err := s.tx.Put(store.Locks, string(l.Name), s.row, 0); err != nil {
		panic(fmt.Sprintf("machine: the record of lock %q: %v", l.Name, err)) // its size is bounded
	}
}

func (s *lockSink) SetHolder(n locks.Name, t locks.Token, row []byte) {
	s.tx.SetHolder(string(n), uint64(t), row)
}

func (s *lockSink) UnsetHolder(n locks.Name, t locks.Token) { s.tx.UnsetHolder(string(n), uint64(t)) }

func (s *lockSink) Granted(c *locks.Claim) {
	granted := &struct { // in one allocation
		reply Reply
		claim Claimed
	}{reply: Reply{Revision: c.Revision}}
	(*grants)(s).describe(&granted.claim, c)
	granted.reply.Claim = &granted.claim
	s.out.Events = append(s.out.Events, Event{
		Kind: ClaimGranted, Session: c.ID.Session, Sequence: c.ID.Sequence, Revision: c.Revision, Reply: &granted.reply,
	})
}

func (s *lockSink) Wanted(c *locks.Claim) {
	s.out.Wanted = append(s.out.Wanted, Wanted{Claim: c.ID, Kept: c.Kept()})
}

func (s *lockSink) Queue(order uint64, row []byte) { s.tx.Set(tableClaim, s.key(order), row) }
func (s *lockSink) Settle(order uint64)            { s.tx.Unset(tableClaim, s.key(order)) }

// owners is who opened each session, as the rows of holders have it from level 4 on.
func (g *grants) owners() locks.Owners {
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

// claimed returns the state of a claim.
func (g *grants) claimed(c *locks.Claim) *Claimed {
	d := &Claimed{}
	g.describe(d, c)
	return d
}

func (g *grants) describe(d *Claimed, c *locks.Claim) {
	d.ID, d.Granted, d.Any, d.Kept = c.ID, c.Granted(), c.Any(), c.Kept()
	d.Names = c.Names(d.one[:0])
	if d.Granted {
		d.Token, d.Revision, d.Since = c.Token, c.Revision, c.Since
		d.Predecessor = c.Predecessor
	} else {
		d.Position = g.locks.Position(c)
	}
	d.bound(c, g.now)
}

// note is what the history keeps of an operator, from level 3 on.
func (g *grants) note(reason, by string) *locks.Note {
	if g.level < 3 || reason == "" && by == "" {
		return nil
	}
	return &locks.Note{Reason: reason, By: by}
}

// claimOver notifies the session of a claim of a kind that ended without its request, and
// remembers the outcome.
func (g *grants) claimOver(kind byte, c *locks.Claim, p Reply) {
	if g.sessions.Get(c.ID.Session) == nil {
		return
	}
	p.unword(g.level)
	g.sessions.KeepLate(c.ID.Session, c.ID.Sequence, appendNotes(p.append(nil, g.level), g.digestOf(kind, c.Items()), g.losses && c.Sole()))
	g.out.Events = append(g.out.Events, Event{
		Kind: ClaimOver, Session: c.ID.Session, Sequence: c.ID.Sequence, Revision: p.Revision, Reply: &p,
	})
}

// rejectReplay keeps a late copy of the request for a claim of a kind from taking effect after the
// end of the claim.
func (g *grants) rejectReplay(kind byte, c *locks.Claim, what string) {
	if c.ID.Sequence > g.sessions.Acked(c.ID.Session) {
		g.reject(c.ID, g.digestOf(kind, c.Items()), what)
	}
}

// reject answers a claim that is still to come. The digest is 0 if it is not known what for.
func (g *grants) reject(id locks.ClaimID, digest uint32, what string) {
	p := Reply{Code: ClaimCancelled, Message: "the claim " + what, Revision: g.store.Revision()}
	g.sessions.Keep(id.Session, id.Sequence, appendNotes(p.append(nil, g.level), digest, false))
}

// timers returns when the next wait, delay or hold ends; ok is false if there is none.
func (g *grants) timers() (at sessions.Time, ok bool) {
	at, ok = g.locks.Due()
	if due, some := g.elections.Due(); some && (!ok || due < at) {
		return due, true
	}
	return at, ok
}

// expireOne ends the wait, delay or hold that is due first; of a lock before that of an election.
func (g *grants) expireOne() {
	at, locked := g.locks.Due()
	if due, some := g.elections.Due(); some && (!locked || due < at) {
		g.expireElection()
		return
	}
	var c *locks.Claim
	g.change(func(at locks.Step) { _, c = g.locks.Expire(at) })
	switch {
	case c == nil:
	case c.Brief():
		p := refuseClaim(g.locks.InTheWay(c))
		p.Revision = g.store.Revision()
		g.claimOver(kindAcquire, c, p)
	default:
		g.expired(kindAcquire, c, "the claim was not granted before its wait ended")
	}
}

// expired notifies the session of a claim that waited, or held its locks, as long as it may.
func (g *grants) expired(kind byte, c *locks.Claim, what string) {
	p := Reply{Code: WaitTimedOut, Message: what, Revision: g.store.Revision()}
	if c.Granted() {
		p = Reply{Code: ClaimExpired, Revision: p.Revision, Token: c.Token}
	}
	g.claimOver(kind, c, p)
}

// waiting lists what sessions wait for, as far as pick chooses it.
func (g *grants) waiting(of []*sessions.Session, pick func(*sessions.Session, rights.Kind, ...locks.Name) bool) (claims []*locks.Claim, candidates []*elections.Candidate) {
	for _, s := range of {
		g.locks.Claims(s.ID, func(c *locks.Claim) {
			if !c.Granted() && pick(s, rights.Locks, c.Names(nil)...) {
				claims = append(claims, c)
			}
		})
		g.elections.Of(s.ID, func(c *elections.Candidate) {
			if !c.Granted() && pick(s, rights.Elections, c.Election) {
				candidates = append(candidates, c)
			}
		})
	}
	return claims, candidates
}

// recallKept has sessions give back the locks that they keep, as far as pick chooses them.
func (g *grants) recallKept(of []*sessions.Session, pick func(*sessions.Session, rights.Kind, ...locks.Name) bool) {
	for _, s := range of {
		g.locks.Claims(s.ID, func(c *locks.Claim) {
			if c.Kept() && pick(s, rights.Locks, c.First()) {
				(*lockSink)(g).Wanted(c)
			}
		})
	}
}

// withdraw cancels waiting claims and candidacies without granting one of them. Below level 5 the latest claim goes
// first, because it is last in its queues.
func (g *grants) withdraw(at locks.Step, claims []*locks.Claim, candidates []*elections.Candidate) {
	slices.SortFunc(claims, func(a, b *locks.Claim) int { return cmp.Compare(b.Order, a.Order) })
	if at.Level5 {
		g.locks.Withdraw(at, claims)
	} else {
		for _, c := range claims {
			g.locks.Cancel(at, c)
		}
	}
	for _, c := range candidates { // behind a leader or a delay, in any order
		g.elections.Cancel(at, c)
	}
}

// has returns how many locks and elections a session holds, and how many places in queues it has.
func (g *grants) has(id sessions.ID) (held, waiting int) {
	held = g.locks.HeldBy(id) + g.elections.HeldBy(id)
	return held, g.locks.Items(id) + g.elections.Items(id) - held
}

// rebuild makes both tables from the rows of the store.
func (g *grants) rebuild(newest counters) (err error) {
	restorer := locks.NewRestorer(g.locks, int(g.store.Len(store.Locks)))
	for _, x := range []struct {
		space   store.Space
		restore func(store.Record) error
	}{
		{store.Locks, func(rec store.Record) error { return restorer.Lock(locks.Name(rec.Key), g.row) }},
		{store.Holders, func(rec store.Record) error { return restorer.Holder(locks.Name(store.HeldLock(rec)), g.row) }},
	} {
		g.store.Visit(store.Query{Space: x.space, End: store.Everything}, func(rec store.Record) bool {
			g.row = append(g.row[:0], rec.Value...)
			err = x.restore(rec)
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	if err := g.rows(tableClaim, restorer.Claim); err != nil {
		return err
	}
	if err := restorer.Finish(newest.claim); err != nil {
		return err
	}
	return g.rebuildElections(newest.candidate)
}

// Locks is the table of locks, to be read only.
func (g *grants) Locks() *locks.Table { return g.locks }

// ObserveLocks has f called for each claim of locks that is granted, with NotEnded, and for
// each grant that ends. It must not change anything.
func (g *grants) ObserveLocks(f func(locks.Step, *locks.Claim, locks.Why)) { g.locks.Observe = f }

// Claims lists the claims of a session in order of acceptance.
func (g *grants) Claims(id sessions.ID) []*Claimed {
	var l []*Claimed
	g.locks.Claims(id, func(c *locks.Claim) { l = append(l, g.claimed(c)) })
	return l
}

// Done is the cluster time up to which all waits and delays of locks that fell due have ended. It is Now, unless there is
// work left for the next entry.
func (g *grants) Done() sessions.Time {
	if at, ok := g.locks.Due(); ok && at <= g.now {
		return at - 1
	}
	return g.now
}
