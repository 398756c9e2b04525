package machine

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// Campaign makes its session a candidate in an election.
type Campaign struct {
	Request
	Name     locks.Name
	Value    []byte
	Priority int64
	Preempt  bool
	Tenure   uint64 // milliseconds before which it is not pre-empted
	Aging    uint64 // milliseconds of waiting that add 1 to the priority; 0: the interval in use
	Try      bool
	Wait     uint64 // milliseconds, 0 for ever
	Labels   sessions.Labels
	Delay    uint64 // milliseconds without a leader after its leadership ends, unless it resigns
	Hold
}

// Access implements [Op].
func (o *Campaign) Access() Access { return toLead(o.Session, o.Name) }

func (*Campaign) kind() byte     { return kindCampaign }
func (o *Campaign) level() Level { return levelIf(o.Delay != 0 || !o.Hold.none()) }
func (*Campaign) audited() bool  { return false }

func (o *Campaign) code(c record.Codec) record.Codec {
	o.Request.code(&c)
	record.String(&c, &o.Name)
	record.Bytes(&c, &o.Value)
	record.Int(&c, &o.Priority)
	record.Bool(&c, &o.Preempt)
	record.Uint(&c, &o.Tenure, &o.Aging)
	record.Bool(&c, &o.Try)
	record.Uint(&c, &o.Wait)
	codeLabels(&c, &o.Labels)
	if c.Tail(3, o.Delay != 0 || !o.Hold.none()) {
		record.Uint(&c, &o.Delay)
		if o.Hold.code(&c); o.Delay == 0 && o.Hold.none() {
			c.Fail("a lock delay of 0: it is left out")
		}
	}
	return c
}

func (o *Campaign) check() error {
	if err := o.Request.check(); err != nil {
		return err
	}
	if err := o.Name.Check(); err != nil {
		return err
	}
	if err := elections.CheckValue(o.Value); err != nil {
		return err
	}
	// The comparison is in milliseconds: a large number could overflow in microseconds, and seem
	// to be allowed.
	for _, x := range []struct {
		what        string
		millis      uint64
		least, most sessions.Duration
	}{
		{"a minimum tenure", o.Tenure, 0, elections.MaxTenure},
		{"an aging interval", o.Aging, elections.MinAging, elections.MaxAging},
		{"a wait", o.Wait, 0, locks.MaxWait},
		{"a lock delay", o.Delay, 0, locks.MaxDelay},
	} {
		least, most := uint64(x.least/sessions.Millisecond), uint64(x.most/sessions.Millisecond)
		if x.millis != 0 && x.millis < least || x.millis > most {
			return fmt.Errorf("%s of %d ms: %d to %d are allowed, and 0", x.what, x.millis, least, most)
		}
	}
	if o.Priority < elections.MinPriority || o.Priority > elections.MaxPriority {
		return fmt.Errorf("priority %d: %d to %d are allowed", o.Priority, elections.MinPriority, elections.MaxPriority)
	}
	if err := o.Hold.check(); err != nil {
		return err
	}
	return o.Labels.Check()
}

func (o *Campaign) terms() elections.Terms {
	return elections.Terms{
		Priority: int(o.Priority), Preempt: o.Preempt,
		Tenure: sessions.Duration(o.Tenure) * sessions.Millisecond,
		Aging:  sessions.Duration(o.Aging) * sessions.Millisecond,
	}
}

// apply makes a candidate. The answer to a repeated command is its state while it stands, and its
// remembered outcome afterwards.
func (o *Campaign) apply(m *Machine) Reply {
	id := locks.ClaimID{Session: o.Session, Sequence: o.Sequence}
	if c := m.elections.Find(id); c != nil && m.sessions.Get(o.Session) != nil {
		if m.digests && !o.made(m, c) {
			return usedTwice(o.Request)
		}
		return Reply{Claim: m.candidacy(c)}
	}
	if m.locks.Find(id) != nil {
		return inUse(id, "a claim for locks")
	}
	return m.once(o, false, func() Reply {
		if p, full := m.full(); full {
			return p
		}
		var c, ended *elections.Candidate
		var err error
		least, most := o.bounds()
		q := elections.Request{
			ID: id, Name: o.Name, Value: o.Value, Labels: m.labelsOf(o.Session, o.Labels), Terms: o.terms(), Try: o.Try, Least: least, Most: most,
			Wait:  sessions.Duration(o.Wait) * sessions.Millisecond,
			Delay: sessions.Duration(o.Delay) * sessions.Millisecond,
		}
		if p, refused := m.beyondCandidacy(&q); refused {
			return p
		}
		m.change(func(at locks.Step) { c, ended, err = m.elections.Campaign(at, q) })
		if err != nil {
			p := refuseClaim(err)
			if errors.Is(err, elections.ErrAging) {
				p.Code = AgingMismatch
			}
			return p
		}
		m.preempted(ended)
		return Reply{Claim: m.candidacy(c)}
	})
}

// made reports whether a candidate comes from this command. The value counts until the leader proclaims another one.
func (o *Campaign) made(m *Machine, c *elections.Candidate) bool {
	if c.Election != o.Name || int64(c.Priority) != o.Priority || c.Preempt != o.Preempt {
		return false
	}
	return c.Value == string(o.Value) || c.Granted() && m.proclaimed(store.Elections, c.Claim)
}

// Leadership is the common part of a leader's commands. With session and sequence, a command is
// exactly-once. Without them it is an operator's, and applies to the session that leads with the
// token.
type Leadership struct {
	Request
	Name  locks.Name
	Token locks.Token
}

func (o *Leadership) code(c *record.Codec) {
	o.Request.code(c)
	record.String(c, &o.Name)
	record.Uint(c, &o.Token)
}

func (o *Leadership) check() error {
	if o.Session != 0 || o.Sequence != 0 {
		if err := o.Request.check(); err != nil {
			return err
		}
	}
	return checkGrant(o.Name, o.Token)
}

// once is [Machine.once] for a command that a leader has numbered; f runs in any case for others.
// A needed command gives something back if its session leads.
func (o *Leadership) once(m *Machine, op numbered, needed bool, f func() Reply) Reply {
	if o.Session == 0 || o.Sequence == 0 {
		return f()
	}
	c := m.elections.Leading(o.Name, o.Token)
	return m.once(op, needed && c != nil && c.ID.Session == o.Session, f)
}

func refuseLeader(err error) Reply {
	code := InvalidArgument
	switch {
	case errors.Is(err, elections.ErrNotLeader):
		code = NotHolder
	case errors.Is(err, elections.ErrMismatch):
		code = TokenMismatch
	case errors.Is(err, elections.ErrNotCandidate):
		code = NotFound
	}
	return refuse(code, err)
}

// Proclaim replaces the value of the leader (Name, Token), or with OfLock that of the holder.
type Proclaim struct {
	Leadership
	Value  []byte
	OfLock bool
}

// Access implements [Op].
func (o *Proclaim) Access() Access {
	if o.OfLock {
		return toAcquire(&Acquire{Request: o.Request, Items: []locks.Item{{Name: o.Name}}})
	}
	return toLead(o.Session, o.Name)
}

func (*Proclaim) kind() byte    { return kindProclaim }
func (*Proclaim) level() Level  { return Released }
func (*Proclaim) audited() bool { return false }

func (o *Proclaim) code(c record.Codec) record.Codec {
	o.Leadership.code(&c)
	record.Bytes(&c, &o.Value)
	return c
}

func (o *Proclaim) check() error {
	if err := o.Leadership.check(); err != nil {
		return err
	}
	if o.OfLock {
		return o.checkOfLock()
	}
	return elections.CheckValue(o.Value)
}

func (o *Proclaim) apply(m *Machine) Reply {
	return o.once(m, o, false, func() Reply {
		if p, full := m.full(); full {
			return p
		}
		if o.OfLock {
			return o.applyToLock(m)
		}
		var err error
		m.change(func(at locks.Step) { err = m.elections.Proclaim(at, o.Session, o.Name, o.Token, o.Value) })
		if err != nil {
			return refuseLeader(err)
		}
		return Reply{}
	})
}

// Resign ends the leadership (Name, Token). An operator's breaks it, or ends the rest of its minimum hold time. One without a sequence comes from
// another process that works under the leader's token, and the cell notifies the leader's session. If the
// leadership was lost before and has Ended, it ends the delay of the election.
type Resign struct {
	Leadership
	Ended
	Reason string // an operator's
	By     string // the operator, as the client states it
}

// Access implements [Op].
func (o *Resign) Access() Access {
	if o.Session != 0 {
		return ownSession(o.Session)
	}
	return toLead(0, o.Name)
}

func (*Resign) kind() byte      { return kindResign }
func (o *Resign) level() Level  { return levelIf(o.By != "") }
func (o *Resign) audited() bool { return o.Session == 0 }

func (o *Resign) code(c record.Codec) record.Codec {
	o.Leadership.code(&c)
	record.String(&c, &o.Reason)
	codeBy(&c, &o.By)
	return c
}

func (o *Resign) check() error {
	var err error
	if o.Session != 0 && o.Sequence == 0 && o.Acked == 0 {
		err = checkGrant(o.Name, o.Token)
	} else {
		err = o.Leadership.check()
	}
	if err != nil {
		return err
	}
	return checkReason(o.Reason, o.By)
}

func (o *Resign) apply(m *Machine) Reply {
	return o.once(m, o, true, func() Reply {
		if bool(o.Ended) && m.elections.Leading(o.Name, o.Token) == nil && m.lost(o.Session, o.Token) {
			ended := false
			m.change(func(at locks.Step) { ended = m.elections.EndDelay(at, o.Name, o.Token) })
			if ended {
				return Reply{}
			}
		}
		if o.Session == 0 && o.breakSurplus(m) {
			return Reply{}
		}
		var c *elections.Candidate
		var err error
		note := m.note(o.Reason, o.By)
		m.change(func(at locks.Step) {
			at.Note = note
			if o.Session == 0 {
				c, err = m.elections.Break(at, o.Name, o.Token)
			} else {
				c, err = m.elections.Resign(at, o.Session, o.Name, o.Token)
			}
		})
		switch e := m.elections.Get(o.Name); {
		case err != nil && o.Session == 0 && e != nil:
			r := e.Record()
			return m.refuseBreak(err, o.Token, r.Token, r.Delayed)
		case err != nil:
			return refuseLeader(err)
		case o.Session == 0:
			m.leaderOver(c, ClaimBroken, "an operator ended the leadership: "+o.Reason, note)
			m.audit.interfered(ActionBreak, rights.Elections, o.Name, c.ID.Session, c.Token, o.Reason, o.By)
		case o.Sequence == 0:
			m.leaderOver(c, ClaimCancelled, "it was resigned in the leader's name: "+o.Reason, note)
		default:
			m.rejectReplay(kindCampaign, c.Claim, "was resigned")
		}
		return Reply{}
	})
}

// Transfer hands the leadership (Name, Token) over to a candidate of session To.
type Transfer struct {
	Leadership
	To     sessions.ID
	Reason string // an operator's
	By     string // the operator, as the client states it
}

// Access implements [Op].
func (o *Transfer) Access() Access { return toLead(o.Session, o.Name) }

func (*Transfer) kind() byte      { return kindTransfer }
func (o *Transfer) level() Level  { return levelIf(o.By != "") }
func (o *Transfer) audited() bool { return o.Session == 0 }

func (o *Transfer) code(c record.Codec) record.Codec {
	o.Leadership.code(&c)
	record.Uint(&c, &o.To)
	record.String(&c, &o.Reason)
	codeBy(&c, &o.By)
	return c
}

func (o *Transfer) check() error {
	if err := o.Leadership.check(); err != nil {
		return err
	}
	if o.To == 0 {
		return fmt.Errorf("the candidate is missing: 0 is no session")
	}
	return checkReason(o.Reason, o.By)
}

func (o *Transfer) apply(m *Machine) Reply {
	return o.once(m, o, true, func() Reply {
		var c *elections.Candidate
		var err error
		note := m.note(o.Reason, o.By)
		m.change(func(at locks.Step) {
			at.Note = note
			c, err = m.elections.Transfer(at, o.Session, o.Name, o.Token, o.To)
		})
		switch {
		case err != nil:
			return refuseLeader(err)
		case o.Session == 0:
			m.leaderOver(c, ClaimTransferred, fmt.Sprintf("an operator handed the leadership over to session %d: %s", o.To, o.Reason), note)
			m.audit.interfered(ActionTransfer, rights.Elections, o.Name, c.ID.Session, c.Token, o.Reason, o.By)
		default:
			m.rejectReplay(kindCampaign, c.Claim, "was handed over")
		}
		next := m.elections.Get(o.Name).Leader()
		if next == nil { // a delay comes first
			return Reply{}
		}
		return Reply{Token: next.Token}
	})
}
