package machine

import (
	"fmt"
	"strconv"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// OpenSession makes a session, once for each nonce.
type OpenSession struct {
	repeatable
	Nonce  sessions.Nonce
	TTL    uint64 // milliseconds
	Labels sessions.Labels
	Opener string // the identity that opens it; empty while rights are off

	// Lease: the session is a lease, without labels, and gets the ID Wanted if that is not 0.
	Lease  bool
	Wanted sessions.ID
}

// Access implements [Op].
func (*OpenSession) Access() Access { return Access{Takes: true} }

func (*OpenSession) kind() byte     { return kindOpenSession }
func (o *OpenSession) level() Level { return levelIf(o.Lease || o.Opener != "") }
func (*OpenSession) audited() bool  { return false }

func (o *OpenSession) code(c record.Codec) record.Codec {
	record.Array(&c, o.Nonce[:])
	record.Uint(&c, &o.TTL)
	codeLabels(&c, &o.Labels)
	if c.Tail(3, o.Lease || o.Opener != "") {
		record.Bool(&c, &o.Lease)
		record.Uint(&c, &o.Wanted)
		record.String(&c, &o.Opener)
		if !o.Lease && (o.Opener == "" || o.Wanted != 0) {
			c.Fail("neither a lease nor an owner, or an id without a lease")
		}
	}
	return c
}

func (o *OpenSession) check() error {
	if o.Nonce == (sessions.Nonce{}) {
		return fmt.Errorf("the nonce is empty: %d random bytes are wanted", len(o.Nonce))
	}
	if o.Lease {
		if len(o.Labels) > 0 {
			return fmt.Errorf("a lease with %d labels: it has none", len(o.Labels))
		}
		return sessions.CheckLeaseTTL(o.TTL)
	}
	if err := sessions.CheckTTL(o.TTL); err != nil {
		return err
	}
	if o.Opener != "" {
		if err := rights.CheckIdentity(o.Opener); err != nil {
			return err
		}
	}
	return o.Labels.Check()
}

func (o *OpenSession) apply(m *Machine) Reply {
	known := m.sessions.Opened(o.Nonce)
	if known != nil && o.Opener != "" && known.Owner() != "" && known.Owner() != o.Opener {
		return refuse(SessionNotFound, fmt.Errorf("session %d: %w", known.ID, sessions.ErrNotFound))
	}
	if known == nil {
		if p, full := m.full(); full {
			return p
		}
		if p, refused := m.beyond(o.Opener, rights.OpenSessions, 1); refused {
			return p
		}
		if o.Wanted != 0 && m.endings.has(o.Wanted) {
			return refuseSession(fmt.Errorf("session %d: %w: its records still end", o.Wanted, sessions.ErrExists))
		}
	}
	ttl := sessions.Duration(o.TTL) * sessions.Millisecond
	var s *sessions.Session
	var err error
	if o.Lease {
		s, err = m.sessions.Lease(o.Nonce, o.Wanted, ttl, m.now, m.store.Revision())
	} else {
		s, err = m.sessions.Open(o.Nonce, ttl, o.Labels, m.now, m.store.Revision())
	}
	if err != nil {
		return refuseSession(err)
	}
	if known != nil {
		m.accounts.leave(s)
	}
	if o.Opener != "" { // also of a session that was opened while rights were off
		m.sessions.Own(s.ID, o.Opener)
	}
	m.accounts.join(s)
	return Reply{Session: s.ID, TTL: uint64(s.TTL / sessions.Millisecond), Revision: s.Created}
}

// EndSession ends a session: Closed by its owner, Ended by an operator.
type EndSession struct {
	plain
	Session sessions.ID
	Why     locks.Why
	Reason  string
	By      string // the operator, as the client states it
}

// Access implements [Op].
func (o *EndSession) Access() Access {
	if o.Why == locks.Closed {
		return ownSession(o.Session)
	}
	return Access{Sessions: []UsedSession{{ID: o.Session, Others: rights.Break}}}
}

func (*EndSession) kind() byte      { return kindEndSession }
func (o *EndSession) level() Level  { return levelIf(o.By != "") }
func (o *EndSession) audited() bool { return o.Why == locks.Ended }

func (o *EndSession) code(c record.Codec) record.Codec {
	record.Uint(&c, &o.Session)
	record.Byte(&c, &o.Why)
	record.String(&c, &o.Reason)
	codeBy(&c, &o.By)
	return c
}

func (o *EndSession) check() error {
	if o.Why != locks.Closed && o.Why != locks.Ended {
		return fmt.Errorf("a session cannot be ended as %q", o.Why)
	}
	return checkReason(o.Reason, o.By)
}

func (o *EndSession) apply(m *Machine) Reply {
	s := m.sessions.Get(o.Session)
	if s == nil {
		return refuse(SessionNotFound, fmt.Errorf("session %d: %w", o.Session, sessions.ErrNotFound))
	}
	m.endSession(s, o.Why, o.Reason, m.note(o.Reason, o.By))
	if o.Why == locks.Ended {
		m.audit.add(AuditEvent{
			Action: ActionEnd, Kind: rights.Sessions, Name: strconv.FormatUint(uint64(s.ID), 10), Owner: s.Owner(), Session: s.ID, Reason: o.Reason, By: o.By,
		})
	}
	return Reply{}
}
