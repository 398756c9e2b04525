package locks

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// Why is how a tenure ended. Its numbers are those of the wire protocol.
type Why uint8

// The ways in which a tenure ends.
const (
	NotEnded    Why = iota
	Released        // by its holder, or cancelled by it
	Expired         // its session's time ran out
	Closed          // its session was closed by its owner
	Ended           // its session was ended by an operator
	Broken          // an operator broke the grant
	Transferred     // handed over
)

// String names the reason.
func (w Why) String() string {
	names := [...]string{"", "released", "expired", "closed", "ended", "broken", "transferred"}
	if int(w) < len(names) {
		return names[w]
	}
	return fmt.Sprintf("why %d", uint8(w))
}

// Tenure is a grant that is over.
type Tenure struct {
	Token   Token
	Session sessions.ID
	Ended   Why
	// Used is how many tokens of its block the holder of a kept lock has used, or all if it has not said so; 0: it had no block.
	Used  uint16
	Value string // the last one that its holder proclaimed
	Note  *Note  // of the operator who ended it; nil: none
}

// Note is what stands in the history about an end that the holder did not ask for.
type Note struct {
	Reason string
	By     string // the operator, as the client stated it
}

// String joins both, as far as they are known.
func (n *Note) String() string {
	switch {
	case n == nil:
		return ""
	case n.By == "":
		return n.Reason
	}
	return fmt.Sprintf("%s (%s)", n.Reason, n.By)
}

// Holder is a grant in the record of its lock.
type Holder struct {
	Claim    ClaimID
	Order    uint64 // place in the cell's order of acceptance
	Token    Token
	Revision uint64 // of the grant
	Since    int64  // wall milliseconds of the grant
	Mode     Mode
	Permits  uint32
	Capacity uint32
	Delay    sessions.Duration
	Labels   sessions.Labels
	Value    string
	Hold     *Hold  // nil: no bounds
	Kept     bool   // it has a Block of tokens
	Primary  bool   // the lock gives the claim its predecessor, and is not its first by name
	Identity string // that opened the session, as of level 4; empty: not known

	// Predecessor is the last tenure that had ended when this one began. Only the records
	// of shared holders and permits contain it: for an exclusive holder it is the
	// record's Last.
	Predecessor Tenure
}

// Record is the state of a lock in the store. Each change of the holders writes a new one.
type Record struct {
	Holders []Holder // in order of their grants
	Apart   int      // how many holders there are whose rows were not read with the record
	Token   Token    // the newest that was granted
	Delayed sessions.Time
	Surplus sessions.Duration // how much of the delay an operator can end
	Last    Tenure            // the tenure that ended last, except for unused grants
	Ended   []Tenure          // those that ended in the very revision of this record
}

// Free reports whether the lock has no holders.
func (r *Record) Free() bool { return len(r.Holders)+r.Apart == 0 }

// Lock is a lock with holders, waiters or a delay. There may be millions, so the order of
// its fields leaves no gaps.
type Lock struct {
	Name Name

	holders    []*part
	head, tail *part   // the queue
	places     *places // of a long queue, once they were needed
	waiting    int32   // its length
	permits    int32   // how many of holders and waiters are for permits
	weight     int32   // of the holders' labels and values
	unwritten  int32   // how many holders, the newest ones, have no row of their own; see Spread
	token      Token   // the newest that was granted
	last       Tenure

	delayed sessions.Time // when Expire ends the delay, during which no claim is granted; 0: no delay

	earlier []Tenure // those that ended in this step, except last while over is set
	one     [1]*part // memory of most locks' holders

	delay    int32  // index among the delays, -1 for none
	joint    int32  // how many waiters need other locks as well
	pending  int32  // how many waiters have a grace period for this lock
	surplus  uint32 // microseconds at the end of the delay that are due to Hold.Least alone
	used     uint32 // permits that the holders have
	capacity uint32 // which all that are for permits agree on, while there are any
	recalled bool   // token and last are right; else the store is to be asked before they are relied on
	changed  bool   // its record has to be written in this step
	touched  bool   // it may be able to grant
	over     bool   // the last tenure ended in this step
	rows     bool   // its holders have rows; see Spread
}

func newLock(n Name) *Lock {
	l := &Lock{Name: n, delay: -1}
	l.holders = l.one[:0]
	return l
}

// Waiting is how many claims wait for the lock.
func (l *Lock) Waiting() int { return int(l.waiting) }

// Holders is how many claims hold it.
func (l *Lock) Holders() int { return len(l.holders) }

// Holder returns the claim that has held the lock longest; nil for none.
func (l *Lock) Holder() *Claim {
	if len(l.holders) == 0 {
		return nil
	}
	return l.holders[0].claim
}

// First is the claim that waits in the first place, nil when none waits.
func (l *Lock) First() *Claim {
	if l.head == nil {
		return nil
	}
	return l.head.claim
}

// Delayed returns the end of the delay; 0 without one.
func (l *Lock) Delayed() sessions.Time { return l.delayed }

// Waiters calls f for each waiting claim in order, until it returns false.
func (l *Lock) Waiters(f func(c *Claim, item Item) bool) {
	for p := l.head; p != nil; p = p.next {
		if !f(p.claim, p.item) {
			return
		}
	}
}

// Holding calls f for each claim that holds the lock, the first one first, until it returns false.
func (l *Lock) Holding(f func(c *Claim, item Item) bool) {
	for _, p := range l.holders {
		if !f(p.claim, p.item) {
			return
		}
	}
}

// admits reports whether a claim could hold the lock beside those that do.
func (l *Lock) admits(it Item, weight int) bool {
	if l.delayed != 0 {
		return false
	}
	return l.fits(it, weight)
}

// fits is admits without regard to a delay.
func (l *Lock) fits(it Item, weight int) bool {
	if len(l.holders) == 0 {
		return true
	}
	if len(l.holders) >= MaxHolders || int(l.weight)+weight > MaxHeldBytes {
		return false
	}
	held := l.holders[0].item
	switch it.Mode {
	case Shared:
		return held.Mode == Shared
	case Permits:
		return held.Mode == Permits && held.Capacity == it.Capacity && it.Permits <= it.Capacity-l.used
	}
	return false
}

// enqueue puts a claim behind all that go before it: the last place, unless it
// has a smaller rank than others.
func (l *Lock) enqueue(p *part) {
	p.prev = l.ahead(p)
	if p.prev != nil {
		p.next, p.prev.next = p.prev.next, p
	} else {
		p.next, l.head = l.head, p
	}
	if p.next != nil {
		p.next.prev = p
	} else {
		l.tail = p
	}
	if l.places != nil {
		l.places.add(p)
	}
	l.waiting++
	if p.claim.joint() {
		l.joint++
	}
	l.count(p.item, 1)
}

// ahead returns the part behind which a new one is queued; nil for none.
func (l *Lock) ahead(p *part) *part {
	q := l.tail
	switch {
	case q == nil || q.claim.Rank <= p.claim.Rank:
		return q
	}
	if s := l.long(); s != nil {
		return s.ahead(p)
	}
	for q != nil && q.claim.Rank > p.claim.Rank {
		q = q.prev
	}
	return q
}

// count keeps account of those that are for permits.
func (l *Lock) count(it Item, by int32) {
	if it.Mode == Permits {
		l.permits += by
		l.capacity = it.Capacity
	}
}

func (l *Lock) dequeue(p *part) {
	if p.prev != nil {
		p.prev.next = p.next
	} else {
		l.head = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	} else {
		l.tail = p.prev
	}
	p.prev, p.next = nil, nil
	l.waiting--
	if p.claim.joint() {
		l.joint--
	}
	if l.waiting < longWalk/2 {
		l.places = nil
	} else if l.places != nil {
		l.places.remove(p)
	}
	l.count(p.item, -1)
}

func (l *Lock) hold(p *part) {
	l.holders = append(l.holders, p)
	l.unwritten++
	l.used += p.item.Permits
	l.weight += int32(p.claim.weight())
	l.count(p.item, 1)
}

func (l *Lock) drop(p *part) {
	i, _ := l.find(p.claim.Token)
	last := len(l.holders) - 1
	if i > last-int(l.unwritten) {
		l.unwritten--
	}
	copy(l.holders[i:], l.holders[i+1:])
	l.holders[last] = nil
	l.holders = l.holders[:last]
	l.used -= p.item.Permits
	l.weight -= int32(p.claim.weight())
	l.count(p.item, -1)
}

// end notes that a tenure has ended in this step.
func (l *Lock) end(t Tenure) {
	if l.over {
		l.earlier = append(l.earlier, l.last)
	}
	l.last, l.over = t, true
}

// endUnused is end for a tenure that does not become the predecessor of the next one.
func (l *Lock) endUnused(t Tenure) {
	if l.over {
		l.earlier = append(l.earlier, l.last)
	}
	l.earlier, l.over = append(l.earlier, t), false
}

// ended yields the tenures that ended in this step.
func (l *Lock) ended(yield func(Tenure) bool) {
	for _, t := range l.earlier {
		if !yield(t) {
			return
		}
	}
	if l.over {
		yield(l.last)
	}
}

// find returns the place of the holder that has a token: they are in the order of their tokens.
func (l *Lock) find(t Token) (at int, ok bool) {
	return slices.BinarySearchFunc(l.holders, t, func(p *part, t Token) int {
		if c := p.claim; c.Token <= t && t-c.Token < Token(c.Tokens()) {
			return 0
		}
		return cmp.Compare(p.claim.Token, t)
	})
}

// free reports whether the lock has neither holders nor a delay. Its record then matters only
// as long as its history.
func (l *Lock) free() bool { return len(l.holders) == 0 && l.delayed == 0 }

// idle reports whether the table can forget the lock.
func (l *Lock) idle() bool { return l.free() && l.head == nil }

// Record is the lock as it stands now.
func (l *Lock) Record() Record {
	r := Record{Token: l.token, Delayed: l.delayed, Surplus: sessions.Duration(l.surplus), Last: l.last, Ended: slices.Collect(l.ended)}
	for _, p := range l.holders {
		r.Holders = append(r.Holders, p.holder())
	}
	return r
}

func (p *part) holder() Holder {
	c := p.claim
	return Holder{
		Claim: c.ID, Order: c.Order, Token: c.Token, Revision: c.Revision, Since: c.Since,
		Mode: p.item.Mode, Permits: p.item.Permits, Capacity: p.item.Capacity,
		Delay: c.Delay, Labels: c.Labels, Value: c.Value, Hold: c.Hold, Kept: c.Kept(), Primary: p.primary(), Predecessor: c.Predecessor,
	}
}

// primary reports whether the part gives its claim the predecessor in place of the first part.
func (p *part) primary() bool { return p.claim.primary > 0 && p == &p.claim.parts[p.claim.primary] }

// Owners tells which identity opened a session; empty: none is known. A nil one knows none.
type Owners func(sessions.ID) string

// Append encodes the lock's record.
func (l *Lock) Append(b []byte, owners Owners) []byte {
	b = append(b, rowVersion)
	b = record.AppendUint(b, uint64(len(l.holders)))
	for _, p := range l.holders {
		b = p.append(b, owners)
	}
	return record.AppendBlock(l.appendPast(b), AppendSurplus(nil, sessions.Duration(l.surplus)))
}

// appendPast encodes all of the record but the holders.
func (l *Lock) appendPast(b []byte) []byte {
	b = record.AppendUint(b, l.token)
	b = record.AppendInt(b, l.delayed)
	b = l.last.Append(b)
	n := len(l.earlier)
	if l.over {
		n++
	}
	b = record.AppendUint(b, uint64(n))
	for t := range l.ended {
		b = t.Append(b)
	}
	return b
}

// append encodes a holder.
func (p *part) append(b []byte, owners Owners) []byte {
	var memory [64]byte
	c, mode, block := p.claim, byte(p.item.Mode), memory[:0]
	if owners != nil {
		if identity := owners(c.ID.Session); identity != "" {
			block = record.AppendField(block, record.Identity, identity)
		}
	}
	if c.Kept() {
		block = appendTokenCount(block, Block)
	}
	if p.primary() {
		block = record.AppendField(block, record.PrimaryLock, "")
	}
	if len(block) > 0 {
		mode |= fielded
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
		b = c.Hold.Append(append(b, mode|bounded))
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

// fielded is added to the mode of a holder, or the reason of a tenure's end, if it ends with a block of fields.
const fielded = 0x40

// noted is added to the reason of a tenure's end where a note follows.
const noted = 0x80

// Append encodes a tenure.
func (t Tenure) Append(b []byte) []byte {
	b = record.AppendUint(b, t.Token)
	b = record.AppendUint(b, t.Session)
	why := len(b)
	b = record.AppendString(append(b, byte(t.Ended)), t.Value)
	if t.Note != nil {
		b[why] |= noted
		b = record.AppendString(record.AppendString(b, t.Note.Reason), t.Note.By)
	}
	if t.Kept() {
		b[why] |= fielded
		b = record.AppendBlock(b, appendTokenCount(nil, t.Used))
	}
	return b
}

// ReadTenure reads what Append wrote.
func ReadTenure(r *record.Reader) Tenure {
	t := Tenure{Token: Token(r.Uint()), Session: sessions.ID(r.Uint())}
	why := r.Byte()
	t.Ended, t.Value = Why(why&^(noted|fielded)), r.String()
	if why&noted != 0 {
		t.Note = &Note{Reason: r.String(), By: r.String()}
	}
	if why&fielded != 0 {
		r.Block(func(f record.Field, value *record.Reader) bool {
			if f == record.TokenBlock {
				t.Used = readTokenCount(value)
			}
			return f == record.TokenBlock
		})
	}
	return t
}

// ReadRecord reads what Lock.Append or Lock.AppendCounted wrote, the latter with or without
// the rows of the holders behind it.
func ReadRecord(data []byte) (Record, error) {
	var rec Record
	err := rec.Read(data)
	return rec, err
}

// Read replaces the record as ReadRecord reads it. It uses the memory of its lists again.
func (rec *Record) Read(data []byte) error {
	r := record.NewReader(data)
	rec.Holders, rec.Ended, rec.Apart, rec.Surplus = rec.Holders[:0], rec.Ended[:0], 0, 0
	switch v := r.Byte(); v {
	case rowVersion:
		rec.readHolders(r, r.Count())
		rec.readPast(r)
		if r.Len() > 0 {
			r.Block(func(f record.Field, value *record.Reader) bool {
				if f == record.DelaySurplus {
					rec.Surplus = ReadSurplus(value, rec.Delayed)
				}
				return f == record.DelaySurplus
			})
		}
	case countedVersion:
		rec.readPast(r)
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

func (rec *Record) readHolders(r *record.Reader, n int) {
	for range n {
		h := readHolder(r)
		if r.Err() != nil {
			return
		}
		rec.Holders = append(rec.Holders, h)
	}
}

func (rec *Record) readPast(r *record.Reader) {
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
	if mode&bounded != 0 {
		h.Hold = ReadHold(r)
	}
	h.Mode, h.Permits, h.Capacity = Mode(mode&^(bounded|fielded)), r.Uint32(), r.Uint32()
	h.Delay = readDuration(r)
	h.Labels = sessions.ReadLabels(r)
	h.Value = r.String()
	if h.Mode != Exclusive {
		h.Predecessor = ReadTenure(r)
	}
	if mode&fielded != 0 {
		r.Block(func(f record.Field, value *record.Reader) bool {
			switch f {
			case record.Identity:
				h.Identity = value.Rest()
			case record.TokenBlock:
				h.Kept = readTokenCount(value) > 0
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
