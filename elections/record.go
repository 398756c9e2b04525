package elections

import (
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// Record is the state of an election as it stands in the store: one at each
// revision that changed its leader or what the leader proclaims.
type Record struct {
	Term   uint64       // of the newest leader, 1 for the first
	Token  locks.Token  // of the newest leader
	Leader *Leader      // nil: none
	Last   locks.Tenure // the tenure that ended last
	Ended  bool         // it ended in the very revision of this record

	// PassedOn is the predecessor that Last found, if its caller never led; nil otherwise.
	PassedOn *locks.Tenure

	// Delayed is the end of the delay after a leader; 0: there is none. The record does not
	// change when the delay is over.
	Delayed sessions.Time
	Surplus sessions.Duration // how much of the delay an operator can end
	Heir    locks.ClaimID     // leads after the delay if it still waits; zero: the first in the queue
}

// Leader is the leader in the record of an election.
type Leader struct {
	Claim    locks.ClaimID
	Order    uint64 // place in the cell's order of acceptance
	Revision uint64 // of its beginning; a later one of the record is a proclamation
	Since    int64  // wall milliseconds of its beginning
	Labels   sessions.Labels
	Value    string            // what it proclaimed last
	Delay    sessions.Duration // how long there is no leader after its loss
	Hold     *locks.Hold       // nil: it leads for as long as it likes
	Identity string            // that opened the session, as of level 4; empty: not known
	Terms
	Stood, Began sessions.Time
}

// Predecessor returns the predecessor of the leader, or of the next leader if there is none.
func (r *Record) Predecessor() locks.Tenure {
	if r.PassedOn != nil {
		return *r.PassedOn
	}
	return r.Last
}

// unused returns the last tenure if its caller never led, and the zero value otherwise.
func (r *Record) unused() locks.Tenure {
	if r.PassedOn != nil {
		return r.Last
	}
	return locks.Tenure{}
}

// Disposable reports whether the record can go with its history: there is no leader and no
// delay, and the last leader resigned or closed its session.
func (r *Record) Disposable(now sessions.Time) bool {
	ended := r.Predecessor().Ended
	return r.Leader == nil && r.Delayed <= now && (ended == locks.NotEnded || ended == locks.Released || ended == locks.Closed)
}

// The versions of a record: a plain one, one that ends with what it has of delays, and one
// that ends with those and the bounds of the leader's time.
const (
	recordVersion byte = iota + 1
	delayVersion
	holdVersion
)

// Append encodes the record.
func (r *Record) Append(b []byte) []byte {
	version := recordVersion
	switch {
	case r.Leader != nil && r.Leader.Hold != nil:
		version = holdVersion
	case r.Delayed != 0 || r.Leader != nil && r.Leader.Delay != 0:
		version = delayVersion
	}
	b = append(b, version)
	b = record.AppendUint(b, r.Term)
	b = record.AppendUint(b, r.Token)
	b = record.AppendBool(b, r.Leader != nil)
	if l := r.Leader; l != nil {
		b = record.AppendUint(b, l.Claim.Session)
		b = record.AppendUint(b, l.Claim.Sequence)
		b = record.AppendUint(b, l.Order)
		b = record.AppendUint(b, l.Revision)
		b = record.AppendInt(b, l.Since)
		b = l.Labels.Append(b)
		b = record.AppendString(b, l.Value)
		b = l.Terms.append(b)
		b = record.AppendInt(b, l.Stood)
		b = record.AppendInt(b, l.Began)
	}
	b = r.Last.Append(b)
	b = record.AppendBool(b, r.Ended)
	switch {
	case version == recordVersion:
	case r.Leader != nil:
		b = record.AppendInt(b, r.Leader.Delay)
		if version == holdVersion {
			b = r.Leader.Hold.Append(b)
		}
	default:
		b = record.AppendInt(b, r.Delayed)
		b = record.AppendUint(b, r.Heir.Session)
		b = record.AppendUint(b, r.Heir.Sequence)
	}
	return record.AppendBlock(b, r.fields())
}

// fields encodes the block at the end of the record.
func (r *Record) fields() (block []byte) {
	if r.Leader != nil && r.Leader.Identity != "" {
		block = record.AppendField(block, record.Identity, r.Leader.Identity)
	}
	block = locks.AppendSurplus(block, r.Surplus)
	if r.PassedOn != nil {
		block = record.AppendField(block, record.PassedOn, r.PassedOn.Append(nil))
	}
	return block
}

func (rec *Record) readField(f record.Field, value *record.Reader) bool {
	switch {
	case f == record.Identity && rec.Leader != nil:
		rec.Leader.Identity = value.Rest()
	case f == record.DelaySurplus:
		rec.Surplus = locks.ReadSurplus(value, rec.Delayed)
	case f == record.PassedOn:
		found := locks.ReadTenure(value)
		rec.PassedOn = &found
	default:
		return false
	}
	return true
}

// ReadRecord reads what Append wrote.
func ReadRecord(data []byte) (Record, error) {
	r := record.NewReader(data)
	version := r.Byte()
	if version < recordVersion || version > holdVersion {
		r.Fail("version %d of an election: %d to %d are known", version, recordVersion, holdVersion)
	}
	rec := Record{Term: r.Uint(), Token: locks.Token(r.Uint())}
	if r.Bool() {
		l := &Leader{Claim: locks.ClaimID{Session: sessions.ID(r.Uint()), Sequence: sessions.Sequence(r.Uint())}}
		l.Order, l.Revision, l.Since = r.Uint(), r.Uint(), r.Int()
		l.Labels = sessions.ReadLabels(r)
		l.Value = r.String()
		l.Terms = readTerms(r)
		l.Stood, l.Began = readTime(r), readTime(r)
		rec.Leader = l
	}
	rec.Last = locks.ReadTenure(r)
	rec.Ended = r.Bool()
	if version > recordVersion {
		rec.readDelay(r, version)
	}
	if r.Len() > 0 {
		r.Block(rec.readField)
	}
	if rec.Term == 0 || rec.Token == 0 {
		r.Fail("an election with term %d and token %d was never led", rec.Term, rec.Token)
	}
	if err := r.Done(); err != nil {
		return Record{}, err
	}
	return rec, nil
}

func (rec *Record) readDelay(r *record.Reader, version byte) {
	if l := rec.Leader; l != nil {
		least := sessions.Duration(1)
		if version == holdVersion {
			least = 0
		}
		if l.Delay = sessions.Duration(r.Int()); l.Delay < least || l.Delay > locks.MaxDelay {
			r.Fail("a lock delay of %d µs: %d to %d are allowed", l.Delay, least, locks.MaxDelay)
		}
		if version == holdVersion {
			l.Hold = locks.ReadHold(r)
		}
		return
	}
	if rec.Delayed = readTime(r); rec.Delayed == 0 || version == holdVersion {
		r.Fail("an election without a leader and without a delay has a version with one")
	}
	rec.Heir = locks.ClaimID{Session: sessions.ID(r.Uint()), Sequence: sessions.Sequence(r.Uint())}
}
