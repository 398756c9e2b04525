package sim

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// judge checks what an entry did.
func (x *witness) judge(out machine.Output) {
	var grants []*machine.ClaimState
	x.waits.begin(x.machine.Now(), x.machine.Done())
	x.first = x.first[:0]
	x.rights.begin()
	x.resizes.beginEntry()
	for _, e := range out.Events {
		if e.Kind == machine.SessionOver {
			x.firstCome.ending[e.Session] = true
			if e.Why != locks.NotEnded {
				x.over(e)
			}
		}
	}
	x.firstCome.ended(func(id locks.ClaimID) bool { return x.machine.Locks().Find(id) != nil })
	results := out.Results
	for _, c := range x.asked {
		if c.origin == 0 || len(results) == 0 {
			continue
		}
		p := results[0].Reply
		results = results[1:]
		x.checked++
		x.answered(c, p, out)
		if o, ok := c.op.(*machine.OpenSession); ok && p.FirstClaim != nil { // judged like a command that follows the opening
			c.op, p = o.FirstClaimOf(p.Session), *p.FirstClaim
			x.w.sometimes(openedWithClaim)
			x.answered(c, p, out)
		}
		if p.Claim != nil && p.Claim.Granted {
			grants = append(grants, p.Claim)
		}
	}
	for _, e := range out.Events {
		switch e.Kind {
		case machine.ClaimGranted:
			grants = append(grants, e.Reply.Claim)
			x.turned(e.Reply.Claim)
			x.w.check(InTime, x.waits.over(e.Reply.Claim.ID, true, machine.OK))
			x.w.sometimes(grantAfterWaiting)
			if x.firstCome.any[e.Reply.Claim.ID] {
				x.w.sometimes(anyAfterAll)
			}
		case machine.ClaimOver:
			id := locks.ClaimID{Session: e.Session, Sequence: e.Sequence}
			if items, open := x.firstCome.open[id]; open && e.Reply.Code == machine.CapacityMismatch {
				x.w.sometimes(rejectedByResize)
				x.w.check(Invariants, x.resizes.checkRejection(items))
			}
			x.w.check(InTime, x.waits.over(id, false, e.Reply.Code))
			x.firstCome.over(id)
			switch e.Reply.Code {
			case machine.WaitTimedOut:
				x.w.sometimes(waitTimedOut)
			case machine.PermissionDenied:
				x.w.sometimes(claimForbidden)
				x.rights.ended[id] = true
			}
		case machine.Alive:
			if s := x.lives.sessions[e.Session]; s != nil {
				x.lives.alive(e.Session, s.client.safe(e.Session, e.Number), x.w.now)
			}
		}
	}
	byToken(grants)
	for _, c := range grants {
		x.w.check(Tokens, x.tokens.granted(c.ID, c.Token))
		if c.Kept {
			x.tokens.block(c.Token)
		}
		x.w.check(FirstServed, x.firstCome.chosen(c.ID, c.Names))
		if x.machine.Level() >= 5 && x.firstCome.passes(c.ID, x.holdersDuring(grants)) {
			x.w.sometimes(passedAtOnce)
			if slices.ContainsFunc(out.Events, func(e machine.Event) bool { return e.Reply != nil && e.Reply.Claim == c }) {
				x.w.sometimes(passedLater)
			}
		}
		x.w.check(FirstServed, x.firstCome.granted(c.ID))
		x.waits.granted(c.ID, c.Token)
		x.quotas.of[c.Token] = c.ID.Session
		if len(c.Names) > 1 {
			x.w.sometimes(severalGranted)
		}
	}
	x.before.granted(grants, x.tokens.of)
	for i := range out.Changes {
		x.changed(&out.Changes[i])
	}
	x.did(out)
	if x.w.set.work&Watching != 0 {
		x.watchable(out.Changes)
	}
	if x.w.set.work&Rights != 0 {
		x.limited()
	}
	x.w.check(FirstServed, x.applyCurrentCapacity())
	holders := func(n locks.Name) []locks.Holder { return x.held[n] }
	delayed := func(n locks.Name) bool { return x.waits.done < x.waits.delayed[n] }
	x.w.check(FirstServed, x.firstCome.forgotten(holders, delayed))
	x.w.check(FirstServed, x.firstCome.stuck(holders, delayed))
	for _, w := range out.Wanted {
		if w.Kept {
			x.waits.told[w.Claim] = true
		}
	}
	if x.w.set.work&Keeping != 0 {
		x.w.check(InTime, x.waits.untold(x.firstCome.queues, x.held))
	}
	if x.machine.Locks().Waiting() > 1000 {
		x.w.sometimes(longQueue)
	}
}

// answered judges the answer to a command.
func (x *witness) answered(c command, p machine.Reply, out machine.Output) {
	if p.Code == machine.Outdated {
		x.w.sometimes(judgedAgain)
		return // the node judges it again, and sends another one
	}
	if p.Code == machine.OK {
		x.permitted(c, p)
	}
	if q := numbered(c.op); q.Sequence != 0 {
		other, err := x.uses.answered(c.op, q, x.machine.Level(), p)
		x.w.check(OnceOnly, err)
		if other {
			x.w.sometimes(misused)
			return
		}
	}
	x.refusedForQuota(c.op, p)
	if _, ok := endedBy(c.op, x.machine.Level()); ok {
		if p.Code == machine.OK {
			x.first = append(x.first, done{c.op, p, c.by})
		}
		return
	}
	var q *machine.Request
	claim, wait := false, uint64(0)
	switch o := c.op.(type) {
	case *machine.OpenSession:
		x.checkOpenedOnce(o, p)
		if p.Code == machine.OK {
			x.opened(o, p.Session)
			x.owned(p.Session, o.Opener)
		}
		return
	case *machine.ChangeRights:
		if p.Code == machine.OK {
			x.quotas.changed(o)
			if x.rights.changed(x.index, o) {
				x.w.sometimes(rightsChanged)
			}
		}
		return
	case *machine.Resize:
		if p.Code == machine.OK {
			x.resizes.recordResize(o.Capacity, p.Revision)
		}
		return
	case *machine.InUse:
		if p.Code == machine.OK {
			x.reportedInUse(o)
		}
		return
	case *machine.Acquire:
		q, claim = &o.Request, true
		_, repeated := x.once.answers[locks.ClaimID{Session: q.Session, Sequence: q.Sequence}] // it may have been refused at level 4
		if p.Code == machine.Deadlock && x.machine.Level() >= 5 && !repeated {
			x.w.fail(FirstServed, "claim %d of session %d keeps the lock order, and was refused as a deadlock", q.Sequence, q.Session)
		}
		if p.Code == machine.CapacityMismatch && !repeated && !x.firstCome.known[locks.ClaimID{Session: q.Session, Sequence: q.Sequence}] {
			x.w.check(Invariants, x.resizes.checkRejection(o.Items))
		}
		if p.Claim != nil {
			x.accepted(p.Claim, o, out)
			if o.Any {
				x.firstCome.any[p.Claim.ID] = true
			}
		}
		x.waits.asks(locks.ClaimID{Session: q.Session, Sequence: q.Sequence}, o.Delay)
		if wait = o.Wait; o.Try && p.Claim != nil && !p.Claim.Granted {
			wait = uint64(locks.CachedLockTryWait / sessions.Millisecond)
			x.w.sometimes(keptTried)
		}
	case *machine.Campaign:
		q, claim, wait = &o.Request, true, o.Wait
		x.waits.asks(locks.ClaimID{Session: q.Session, Sequence: q.Sequence}, o.Delay)
	case *machine.Release:
		q = &o.Request
	case *machine.Cancel:
		q = &o.Request
		if p.Code == machine.OK {
			x.w.sometimes(cancelled)
			if p.WasGranted {
				x.w.sometimes(cancelledGranted)
			}
			id := locks.ClaimID{Session: q.Session, Sequence: o.Claim}
			if p.WasGranted && x.machine.Level() >= 5 {
				x.before.cancels = append(x.before.cancels, id)
			}
			x.w.check(InTime, x.waits.over(id, false, machine.OK))
			x.firstCome.over(id)
		}
	case *machine.Proclaim:
		q = &o.Request
	case *machine.Resign:
		q = &o.Request
	case *machine.Transfer:
		q = &o.Request
		if p.Code == machine.OK {
			x.waits.handed[o.Token] = true
		}
	case *machine.Txn:
		if o.Session == 0 { // it is of a job, or of the careless tenant, whose ranges of thousands the specification does not know
			if p.Txn == nil || p.Txn.Succeeded {
				x.keys.skip(p.Revision)
			}
			return
		}
		q = &o.Request
	default:
		return
	}
	id := locks.ClaimID{Session: q.Session, Sequence: q.Sequence}
	if _, again := x.once.answers[id]; !again && p.Code == machine.OK {
		x.first = append(x.first, done{c.op, p, c.by})
	}
	elsewhere, err := x.once.answered(id, c.origin, claim, p)
	x.w.check(OnceOnly, err)
	if elsewhere {
		x.w.sometimes(retriedElsewhere)
	}
	switch {
	case p.Code == machine.Held:
		x.w.sometimes(claimTried)
		if p.Session == 0 && p.Position == 1 { // it has no holder and no queue
			x.w.sometimes(lockDelayed)
		}
	case claim && p.Claim != nil && !p.Claim.Granted && x.machine.Sessions().Get(q.Session) != nil: // or it ended in this entry
		x.waits.waits(id, wait)
	}
}

// accepted takes a claim for locks that the cell has accepted, now or before.
func (x *witness) accepted(c *machine.ClaimState, o *machine.Acquire, out machine.Output) {
	if o.Keep {
		x.waits.cachedBy[c.ID] = o.Items[0].Name
	}
	if x.firstCome.known[c.ID] {
		return
	}
	x.firstCome.accepted(c.ID, o.Items)
	x.firstCome.asked(c.ID, o, x.machine.Level())
	if o.Primary > 0 {
		x.before.primary[c.ID] = o.Items[o.Primary].Name
	}
	if !c.Granted && x.machine.Level() >= 5 && x.w.set.work&Keeping != 0 {
		x.waits.allowGrace(c.ID, o, x.cached(o, out), len(x.firstCome.queues[o.Items[0].Name]) == 1)
	}
}

// opened notes a new session and its client, which drew the nonce.
func (x *witness) opened(o *machine.OpenSession, id sessions.ID) {
	if x.lives.sessions[id] != nil {
		return
	}
	asked := x.byNonce[o.Nonce]
	if asked == nil {
		x.w.fail(Harness, "session %d was opened with a nonce that no client drew", id)
		return
	}
	x.lives.sessions[id] = &life{client: asked.client, safe: asked.safe, ttl: time.Duration(o.TTL) * time.Millisecond, heard: x.w.now}
}

// over judges the end of a session.
func (x *witness) over(e machine.Event) {
	waited := false
	for id := range x.waits.waiting {
		if id.Session == e.Session {
			delete(x.waits.waiting, id)
			delete(x.waits.graces, id)
			waited = true
		}
	}
	s := x.lives.sessions[e.Session]
	if s == nil || e.Why != locks.Expired {
		return
	}
	x.w.sometimes(sessionExpired)
	if waited {
		x.w.sometimes(expiredWaiting)
	}
	if s.client.releasing(e.Session) {
		x.w.sometimes(expiredReleasing)
	}
	x.w.check(NeverEarly, x.lives.expired(e.Session, s.client.clock.local(x.w.now)))
	if x.w.healed != 0 {
		since := max(x.w.healed, x.stable) + x.w.set.election()
		x.w.check(NotForEver, x.lives.overdue(e.Session, x.w.now, since, x.w.set.election(), x.w.leader() != nil))
	}
}

// changed judges a change of a record.
func (x *witness) changed(e *store.Event) {
	switch e.Space {
	case store.Elections:
		x.led(e)
	case store.Locks:
		x.shared(e)
	case store.Holders:
		x.w.check(Invariants, x.rows.changed(e))
	case store.Keys:
		x.keys.changed(e)
		if e.Record.Key == jobKey {
			x.w.jobs.recorded(e.Record.Value)
		}
		switch {
		case e.Deleted && e.Prev.Session != 0 && x.machine.Sessions().Get(sessions.ID(e.Prev.Session)) == nil:
			x.w.sometimes(keyOwnedDeleted)
		case !e.Deleted && x.values[e.Record.Value]:
			x.w.fail(OnceOnly, "the value %q of key %q was put twice, the second time at revision %d", e.Record.Value, e.Record.Key, e.Revision())
		case !e.Deleted:
			x.values[e.Record.Value] = true
		}
	}
}

// led judges a change of the leader of an election.
func (x *witness) led(e *store.Event) {
	if wrong := x.leaders.observe(e); wrong != "" {
		x.w.fail(Leaders, "%s at revision %d: %s", e.Record.Key, e.Revision(), wrong)
	}
	if e.Deleted {
		return
	}
	r, err := elections.ReadRecord([]byte(e.Record.Value))
	if err == nil {
		err = x.waits.election(locks.Name(e.Record.Key), r)
	}
	if err != nil {
		x.w.fail(InTime, "%s at revision %d: %v", e.Record.Key, e.Revision(), err)
	}
	if r.Ended && x.before.unused[r.Last.Token] {
		x.leaders.markUnused(locks.Name(e.Record.Key), r.Last.Token)
	}
	if r.Delayed != 0 {
		x.w.sometimes(electionDelayed)
	}
}

// did compares the commands that were answered with success for the first time with the changes of the entry.
func (x *witness) did(out machine.Output) {
	changes := out.Changes
	for _, d := range x.first {
		if t, ok := endedBy(d.op, x.machine.Level()); ok {
			if x.machine.Level() >= 5 {
				t.note.Identity = d.by
			}
			if wrong := forced(t, d.reply.Revision, out); wrong != "" {
				x.w.fail(Ended, "%s", wrong)
			}
			if t.note.By != "" {
				x.w.sometimes(askerNoted)
			}
			x.w.sometimes(t.situation())
			continue
		}
		switch o := d.op.(type) {
		case *machine.Txn:
			if err := x.keys.txn(&o.Txn, d.reply.Txn); err != nil {
				x.w.fail(Specified, "the transaction of request %d of session %d, at revision %d: %v", o.Sequence, o.Session, d.reply.Revision, err)
			}
		case *machine.Proclaim, *machine.Resign, *machine.Transfer:
			if wrong := carriedOut(o, d.reply, changes); wrong != "" {
				x.w.fail(Leaders, "%s", wrong)
			}
		}
	}
	x.w.check(Specified, x.keys.end(changes,
		func(id uint64) bool { return x.machine.Sessions().Get(sessions.ID(id)) != nil },
		func(id uint64) bool { return x.machine.Owns(sessions.ID(id)) }))
}

// shared judges a change of the holders of a lock.
func (x *witness) shared(e *store.Event) {
	if e.Deleted {
		delete(x.held, locks.Name(e.Record.Key))
		return
	}
	name := locks.Name(e.Record.Key)
	r, err := locks.ReadRecord([]byte(e.Record.Value))
	if err == nil {
		err = x.rows.complete(name, &r)
	}
	if err != nil {
		x.w.fail(Invariants, "the record of lock %q: %v", name, err)
		return
	}
	x.held[name] = r.Holders
	x.keys.lock(name, e.Revision(), r)
	if err := x.waits.lock(name, r); err != nil {
		x.w.fail(InTime, "lock %q at revision %d: %v", name, e.Revision(), err)
	}
	if e.Record.Create == e.Revision() { // the record of a free lock is forgotten with its history
		delete(x.before.last, name)
	}
	skipped, err := x.before.lock(name, e.Revision(), r)
	if x.w.check(Invariants, err); skipped {
		x.w.sometimes(passedOn)
	}
	if err = compatible(r); name == elastic {
		err = x.checkElasticRecord(r, e.Revision())
	}
	if err != nil {
		x.w.fail(Invariants, "lock %q at revision %d: %v", e.Record.Key, e.Revision(), err)
	}
	if len(r.Holders) > 1 {
		if r.Holders[0].Mode == locks.Shared {
			x.w.sometimes(sharedTogether)
		} else {
			x.w.sometimes(permitsTogether)
		}
		if len(r.Holders) > 200 {
			x.w.sometimes(sharedByHundreds)
		}
	}
}
