package elections

import (
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/internal/termreason"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Record is the stored state of an election. A new version is written at each revision that changes the leader or the leader's
// value.
type Record struct {
	Term   uint64       // term of the newest leader, starting at 1
	Token  locks.Token  // fencing token of the newest leader
	Leader *Leader      // nil if there is no leader
	Last   locks.Tenure // the tenure that ended last
	Ended  bool         // Last ended at the revision of this record

	// PassedOn is the predecessor of the tenure Last if that tenure was cancelled before its caller led, and nil otherwise.
	PassedOn *locks.Tenure

	// Delayed is when the delay after a lost leader ends, or 0 if there is no delay. The record is not rewritten when the delay
	// ends.
	Delayed sessions.Time
	Surplus sessions.Duration // the part of the delay that is due only to a minimum hold time, which an operator can end
	// Stopping is when the last leader gives up its place as a [locks.LostGrant], or 0. It is only for display, because the record
	// is not rewritten if that happens earlier.
	Stopping  sessions.Time
	Successor locks.ClaimID // the candidate that leads after the delay if it still waits; zero means the head of the queue
}

// Leader describes the current leader in the stored record of an election.
type Leader struct {
	Claim    locks.ClaimID
	Order    uint64 // position in the cell-wide order in which claims were accepted
	Revision uint64 // revision at which the tenure began; later revisions of the record are proclamations
	Since    int64  // wall-clock time at which the tenure began, in milliseconds
	Labels   sessions.Labels
	Value    string            // the last value that the leader proclaimed
	Delay    sessions.Duration // how long the election stays without a leader if this leader is lost
	Hold     *locks.Hold       // minimum and maximum time as leader; nil for no limits
	Identity string            // identity that opened the session; empty if unknown, as always below level 4
	Terms
	CampaignedAt, ElectedAt sessions.Time
}

// Predecessor returns the predecessor of the leader, or of the next leader if there is none.
func (r *Record) Predecessor() locks.Tenure {
	if r.PassedOn != nil {
		return *r.PassedOn
	}
	return r.Last
}

// unusedTenure returns the last tenure if it was cancelled before its caller led, and the zero value otherwise.
func (r *Record) unusedTenure() locks.Tenure {
	if r.PassedOn != nil {
		return r.Last
	}
	return locks.Tenure{}
}

// Disposable reports whether compaction may delete the record: there is no leader and no delay, and the last leader resigned or
// closed its session.
func (r *Record) Disposable(now sessions.Time) bool {
	ended := r.Predecessor().Ended
	return r.Leader == nil && max(r.Delayed, r.Stopping) <= now &&
		(ended == locks.NotEnded || ended == locks.Released || ended == locks.Closed)
}

// Removed reports whether the last term removed the election. The record remains until its history is compacted, so that terms
// keep counting for observers, but listings and metrics omit the election.
func (r *Record) Removed() bool {
	last := r.Predecessor()
	return r.Leader == nil && last.Ended == locks.Released && last.Note != nil && last.Note.Reason == termreason.Removed
}

// The encoding versions of a record. delayVersion appends the delay fields, and holdVersion also appends the leader's hold time
// limits.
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
	case r.Delayed != 0 || (r.Leader != nil && r.Leader.Delay != 0):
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
		b = record.AppendInt(b, l.CampaignedAt)
		b = record.AppendInt(b, l.ElectedAt)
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
		b = record.AppendUint(b, r.Successor.Session)
		b = record.AppendUint(b, r.Successor.Sequence)
	}
	return record.AppendBlock(b, r.encodeFields())
}

// encodeFields encodes the block of optional fields at the end of the record.
func (r *Record) encodeFields() (block []byte) {
	if r.Leader != nil && r.Leader.Identity != "" {
		block = record.AppendField(block, record.Identity, r.Leader.Identity)
	}
	block = locks.AppendSurplus(block, r.Surplus)
	if r.PassedOn != nil {
		block = record.AppendField(block, record.PassedOn, r.PassedOn.Append(nil))
	}
	block = locks.AppendStopping(block, r.Stopping)
	if r.Stopping != 0 && r.Delayed == 0 && r.Successor != (locks.ClaimID{}) {
		successor := record.AppendUint(record.AppendUint(nil, r.Successor.Session), r.Successor.Sequence)
		block = record.AppendField(block, record.DesignatedSuccessor, successor)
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
	case f == record.Stopping && rec.Leader == nil:
		rec.Stopping = readTime(value)
	case f == record.DesignatedSuccessor && rec.Stopping != 0:
		rec.Successor = locks.ClaimID{Session: sessions.ID(value.Uint()), Sequence: sessions.Sequence(value.Uint())}
	default:
		return false
	}
	return true
}

// ReadRecord decodes a record that was encoded by [Record.Append].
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
		l.CampaignedAt, l.ElectedAt = readTime(r), readTime(r)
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
		minDelay := sessions.Duration(1)
		if version == holdVersion {
			minDelay = 0
		}
		l.Delay = sessions.Duration(r.Int())
		if l.Delay < minDelay || l.Delay > locks.MaxDelay {
			r.Fail("a lock delay of %d µs: %d to %d are allowed", l.Delay, minDelay, locks.MaxDelay)
		}
		if version == holdVersion {
			l.Hold = locks.ReadHold(r)
		}
		return
	}
	rec.Delayed = readTime(r)
	if rec.Delayed == 0 || version == holdVersion {
		r.Fail("an election without a leader and without a delay has a version with one")
	}
	rec.Successor = locks.ClaimID{Session: sessions.ID(r.Uint()), Sequence: sessions.Sequence(r.Uint())}
}
