package locks

import (
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// This file encodes and decodes the stored record of a lock.

// Owners returns the identity that opened a session, or "" if it is unknown. A nil Owners treats all identities as unknown.
type Owners func(sessions.ID) string

// Append encodes the lock's record.
func (l *Lock) Append(b []byte, owners Owners) []byte {
	b = append(l.appendResizedPrefix(b), rowVersion)
	b = record.AppendUint(b, uint64(len(l.holders)))
	for _, p := range l.holders {
		b = p.append(b, owners)
	}
	block := AppendStopping(AppendSurplus(nil, sessions.Duration(l.minHoldSurplus)), l.stoppingUntil())
	return record.AppendBlock(l.appendHistory(b), block)
}

// appendHistory encodes the lock's newest token, delay and ended tenures, which is the whole record except for the holders.
func (l *Lock) appendHistory(b []byte) []byte {
	b = record.AppendUint(b, l.newestToken)
	b = record.AppendInt(b, l.delayedUntil)
	b = l.lastTenure.Append(b)
	n := len(l.endedTenures)
	if l.lastEndedThisStep {
		n++
	}
	b = record.AppendUint(b, uint64(n))
	for t := range l.tenuresEndedThisStep {
		b = t.Append(b)
	}
	return b
}

// append encodes a holder.
func (p *claimPart) append(b []byte, owners Owners) []byte {
	var memory [64]byte
	c, mode, block := p.claim, byte(p.item.Mode), memory[:0]
	if owners != nil {
		if identity := owners(c.ID.Session); identity != "" {
			block = record.AppendField(block, record.Identity, identity)
		}
	}
	if c.IsCached() {
		block = appendTokenCount(block, TokenBlockSize)
	}
	if p.isPrimary() {
		block = record.AppendField(block, record.PrimaryLock, "")
	}
	if len(block) > 0 {
		mode |= hasFieldsBit
	}
	b = record.AppendUint(b, c.ID.Session)
	b = record.AppendUint(b, c.ID.Sequence)
	b = record.AppendUint(b, c.Order)
	b = record.AppendUint(b, c.Token)
	b = record.AppendUint(b, c.Revision)
	b = record.AppendInt(b, sessions.Time(c.Since))
	if c.Hold == nil {
		b = append(b, mode)
	} else {
		b = c.Hold.Append(append(b, mode|hasHoldBit))
	}
	b = record.AppendUint(b, p.item.Permits)
	b = record.AppendUint(b, p.item.Capacity)
	b = record.AppendInt(b, c.Delay)
	b = c.Labels.Append(b)
	b = record.AppendString(b, c.Value)
	if p.item.Mode != Exclusive {
		b = c.Predecessor.Append(b)
	}
	return record.AppendBlock(b, block)
}

// hasFieldsBit is set in a holder's mode byte or a tenure's reason byte if the encoding ends with a block of optional fields.
const hasFieldsBit = 0x40

// hasNoteBit is set in the reason byte of an encoded tenure if a Note follows.
const hasNoteBit = 0x80

// Append encodes a tenure.
func (t Tenure) Append(b []byte) []byte {
	b = record.AppendUint(b, t.Token)
	b = record.AppendUint(b, t.Session)
	why := len(b)
	b = record.AppendString(append(b, byte(t.Ended)), t.Value)
	if t.Note != nil {
		b[why] |= hasNoteBit
		b = record.AppendString(record.AppendString(b, t.Note.Reason), t.Note.By)
	}
	var block []byte
	if t.WasCached() {
		block = appendTokenCount(block, t.Used)
	}
	if t.Note != nil && t.Note.Identity != "" {
		block = record.AppendField(block, record.OperatorIdentity, t.Note.Identity)
	}
	if t.EndedUnhealthy() {
		block = record.AppendField(block, record.Unhealthy, "")
	}
	if len(block) > 0 {
		b[why] |= hasFieldsBit
	}
	return record.AppendBlock(b, block)
}

// ReadTenure decodes a tenure that was encoded by [Tenure.Append].
func ReadTenure(r *record.Reader) Tenure {
	t := Tenure{Token: Token(r.Uint()), Session: sessions.ID(r.Uint())}
	why := r.Byte()
	t.Ended, t.Value = EndReason(why&^(hasNoteBit|hasFieldsBit)), r.String()
	if why&hasNoteBit != 0 {
		t.Note = &Note{Reason: r.String(), By: r.String()}
	}
	if why&hasFieldsBit != 0 {
		r.Block(func(f record.Field, value *record.Reader) bool {
			switch {
			case f == record.TokenBlock:
				t.Used = readTokenCount(value)
			case f == record.OperatorIdentity && t.Note != nil:
				t.Note.Identity = value.Rest()
				if t.Note.Identity == "" {
					value.Fail("the operator's identity must not be empty")
				}
			case f == record.Unhealthy && t.Note != nil:
				t.Note.Unhealthy = true
			default:
				return false
			}
			return true
		})
	}
	return t
}

// ReadRecord decodes the output of [Lock.Append] or [Lock.AppendCounted]. The latter may be followed by the rows of the holders.
func ReadRecord(data []byte) (Record, error) {
	var rec Record
	err := rec.Read(data)
	return rec, err
}

// Read decodes data into rec like ReadRecord, and reuses the memory of rec's slices.
func (rec *Record) Read(data []byte) error {
	r := record.NewReader(data)
	rec.Holders, rec.Ended, rec.Apart, rec.Surplus, rec.Resized, rec.Stopping = rec.Holders[:0], rec.Ended[:0], 0, 0, 0, 0
	v := r.Byte()
	if v == resizedVersion {
		rec.readResizedPrefix(r)
		v = r.Byte()
	}
	switch v {
	case rowVersion:
		rec.readHolders(r, r.Count())
		rec.readHistory(r)
		if r.Len() > 0 {
			r.Block(func(f record.Field, value *record.Reader) bool {
				switch f {
				case record.DelaySurplus:
					rec.Surplus = ReadSurplus(value, rec.Delayed)
				case record.Stopping:
					rec.Stopping = readDuration(value)
				default:
					return false
				}
				return true
			})
		}
	case countedVersion:
		rec.readHistory(r)
		if n := r.Uint(); n == 0 || n > MaxHolders {
			r.Fail("%d holders: 1 to %d are allowed", n, MaxHolders)
		} else if r.Len() == 0 {
			rec.Apart = int(n)
		} else {
			rec.readHolders(r, int(n))
		}
	default:
		r.Fail("version %d of a lock: %d and %d are known", v, rowVersion, countedVersion)
	}
	for i := range rec.Holders {
		if h := &rec.Holders[i]; h.Mode == Exclusive {
			h.Predecessor = rec.Last
		}
	}
	return r.Done()
}

// hasOneInlineHolder reports whether data is a record that contains exactly one holder and no resized capacity.
func hasOneInlineHolder(data string) bool {
	return len(data) > 1 && data[0] == rowVersion && data[1] == 1
}

func (rec *Record) readHolders(r *record.Reader, n int) {
	for range n {
		h := readHolder(r)
		if r.Err() != nil {
			return
		}
		rec.Holders = append(rec.Holders, h)
	}
}

func (rec *Record) readHistory(r *record.Reader) {
	rec.Token = Token(r.Uint())
	rec.Delayed = readDuration(r)
	rec.Last = ReadTenure(r)
	for range r.Count() {
		if r.Err() != nil {
			return
		}
		rec.Ended = append(rec.Ended, ReadTenure(r))
	}
}

func readHolder(r *record.Reader) Holder {
	h := Holder{Claim: ClaimID{sessions.ID(r.Uint()), sessions.Sequence(r.Uint())}}
	h.Order, h.Token = r.Uint(), Token(r.Uint())
	h.Revision = r.Uint()
	h.Since = r.Int()
	mode := r.Byte()
	if mode&hasHoldBit != 0 {
		h.Hold = ReadHold(r)
	}
	h.Mode, h.Permits, h.Capacity = Mode(mode&^(hasHoldBit|hasFieldsBit)), r.Uint32(), r.Uint32()
	h.Delay = readDuration(r)
	h.Labels = sessions.ReadLabels(r)
	h.Value = r.String()
	if h.Mode != Exclusive {
		h.Predecessor = ReadTenure(r)
	}
	if mode&hasFieldsBit != 0 {
		r.Block(func(f record.Field, value *record.Reader) bool {
			switch f {
			case record.Identity:
				h.Identity = value.Rest()
			case record.TokenBlock:
				h.Cached = readTokenCount(value) > 0
			case record.PrimaryLock:
				h.Primary = true
			default:
				return false
			}
			return true
		})
	}
	return h
}
