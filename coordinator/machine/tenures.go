package machine

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// tenureArchive keeps the most recent tenures of each lock after the store's history has dropped them. While a lock's changes
// are in the history, its tenures can be read from there. When changes are compacted, the tenures that ended in them are copied
// to rows, unless the lock has had enough newer tenures. Tenures therefore cost nothing at first, and never cost anything for a
// lock that changes hands often.
type tenureArchive struct {
	*commandState
	lockTable *locks.Table
	totals    tenureTotals
	scanner   tenureScanner // extracts tenures from the history that is being dropped
	listBuf   []byte        // reused to encode each row
}

// Limits on the tenure archive, in addition to Limits.Tenures. Beyond them, the locks whose last tenure ended earliest are
// evicted first.
const (
	// TenuresOfLock is the number of past tenures that are kept for each lock.
	TenuresOfLock      = 20
	maxTenureAgeHours  = 30 * 24
	tenureQuotaDivisor = 32       // the archive takes at most 1/32 of the storage quota
	maxTenureBytes     = 64 << 20 // applies if there is no storage quota
)

// PastTenure is a lock tenure that has ended.
type PastTenure struct {
	locks.Tenure
	Labels       sessions.Labels
	Identity     string // the owner of the holder's session, or empty if unknown
	From, To     uint64 // first and last revision; From is 0 if unknown
	Since, Until int64  // start and end in Unix milliseconds
}

// UsualHold returns the median duration of the tenures in milliseconds, and at least 1. It returns 0 if no duration is known.
func UsualHold(list []PastTenure) uint64 {
	var held []int64
	for _, t := range list {
		if t.Since != 0 && !t.WasCached() {
			held = append(held, max(1, t.Until-t.Since))
		}
	}
	if len(held) == 0 {
		return 0
	}
	slices.Sort(held)
	return uint64(held[len(held)/2])
}

func (t *PastTenure) append(b []byte) []byte {
	b = t.Tenure.Append(b)
	b = t.Labels.Append(b)
	b = record.AppendUint(b, t.From)
	b = record.AppendUint(b, t.To)
	b = record.AppendInt(b, sessions.Time(t.Since))
	b = record.AppendInt(b, sessions.Time(t.Until))
	return record.AppendIdentity(b, t.Identity)
}

func readPastTenure(row string) (PastTenure, error) {
	r := record.NewReader([]byte(row))
	t := PastTenure{
		Tenure: locks.ReadTenure(r),
		Labels: sessions.ReadLabels(r),
		From:   r.Uint(),
		To:     r.Uint(),
		Since:  r.Int(),
		Until:  r.Int(),
	}
	if r.Len() > 0 {
		t.Identity = r.Identity()
	}
	return t, r.Done()
}

// tenureTotals is the size of the tenure archive. Each archived lock has two rows: tableTenure maps its name to a tenureList,
// and tableTenureByAge has an empty row whose key is the hour of the last tenure's end, followed by the name.
type tenureTotals struct {
	tenures int
	bytes   int64 // size of all rows in both tables, as store.Store.Bytes counts them
}

func (k *tenureTotals) adjust(name string, tenures, bytes, sign int) {
	const ofRows = 2*(96+2) + 8
	k.tenures += sign * tenures
	k.bytes += int64(sign * (ofRows + 2*len(name) + bytes))
}

// tenureList is the row with the archived tenures of one lock. It stores the hour in which the last tenure ended, the number of
// tenures, and each length-prefixed tenure in the order in which they ended.
type tenureList struct {
	lastEndHour uint64 // hours since 1970
	count       int
	encoded     string // the encoded tenures that have not been popped yet
}

func readTenureList(row string) (tenureList, error) {
	hour, a := binary.Uvarint([]byte(row[:min(len(row), binary.MaxVarintLen64)]))
	if a <= 0 || len(row) <= a || row[a] == 0 || row[a] > TenuresOfLock {
		return tenureList{}, fmt.Errorf("a row of tenures begins with %q", row[:min(len(row), 12)])
	}
	return tenureList{hour, int(row[a]), row[a+1:]}, nil
}

// popFirst removes and returns the first encoded tenure.
func (l *tenureList) popFirst() string {
	size, a := binary.Uvarint([]byte(l.encoded[:min(len(l.encoded), binary.MaxVarintLen64)]))
	if a <= 0 || size > uint64(len(l.encoded)-a) {
		l.count, l.encoded = 0, ""
		return ""
	}
	t := l.encoded[a : a+int(size)]
	l.count, l.encoded = l.count-1, l.encoded[a+int(size):]
	return t
}

// tenureAgeKey returns the key of a lock in tableTenureByAge.
func tenureAgeKey(hour uint64, name string) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(name)), hour), name...)
}

// tenureScanner extracts ended tenures from store events, which it must receive in order. The events for a lock's holder rows
// precede the event for its record.
type tenureScanner struct {
	holders  []locks.Holder // holders whose tenures the next change of a lock's record may end
	current  locks.Record   // decoding buffer, like previous
	previous locks.Record
}

func (l *tenureScanner) scanEvent(e *store.Event) (over []PastTenure) {
	var err error
	switch {
	case e.Space == store.Holders && e.Deleted:
		var h locks.Holder
		h, err = locks.ReadHolder([]byte(e.Prev.Value))
		l.holders = append(l.holders, h)
	case e.Space == store.Locks && !e.Deleted:
		over, err = l.endedTenures(e)
		l.holders = l.holders[:0]
	}
	if err != nil {
		panic(fmt.Sprintf("machine: revision %d of lock %q: %v", e.Revision(), e.Record.Key, err))
	}
	return over
}

// endedTenures returns the tenures that ended with a change of a lock's record.
func (l *tenureScanner) endedTenures(e *store.Event) ([]PastTenure, error) {
	if err := l.current.Read([]byte(e.Record.Value)); err != nil || len(l.current.Ended) == 0 {
		return nil, err
	}
	if e.Prev.Exists() {
		if err := l.previous.Read([]byte(e.Prev.Value)); err != nil {
			return nil, err
		}
		l.holders = append(l.holders, l.previous.Holders...)
	}
	over := make([]PastTenure, len(l.current.Ended))
	for i, t := range l.current.Ended {
		over[i] = PastTenure{Tenure: t, To: e.Revision(), Until: e.Millis}
		for _, h := range l.holders {
			if h.Token == t.Token {
				over[i].Labels, over[i].Identity, over[i].From, over[i].Since = h.Labels, h.Identity, h.Revision, h.Since
			}
		}
	}
	return over, nil
}

// onHistoryDropped archives the tenures that ended in an event which compaction is dropping.
func (t *tenureArchive) onHistoryDropped(e *store.Event) {
	if t.level < 3 {
		return
	}
	if e.Space == store.Locks && t.isSuperseded(e) {
		t.scanner.holders = t.scanner.holders[:0]
		return
	}
	if over := t.scanner.scanEvent(e); len(over) > 0 {
		t.archiveTenures(e.Record.Key, over[max(0, len(over)-TenuresOfLock):])
	}
}

// isSuperseded reports whether a lock has had at least TenuresOfLock tenures since the event e. It infers this from the record's
// version: each change begins a tenure, ends a tenure or ends a delay, and there is at most one delay per end, and one begin per
// end or current holder. That reasoning fails for a lock with values and for a resized semaphore, which can change any number of
// times.
func (t *tenureArchive) isSuperseded(e *store.Event) bool {
	now, ok := t.store.Get(store.Locks, e.Record.Key)
	if !ok || now.Create != e.Record.Create || now.Version-e.Record.Version < 3*TenuresOfLock {
		return false
	}
	if _, resized := t.lockTable.Resized(locks.Name(e.Record.Key)); resized {
		return false
	}
	holders := 0
	if l := t.lockTable.Get(locks.Name(e.Record.Key)); l != nil {
		holders = l.Holders()
	}
	return now.Version-e.Record.Version >= uint64(3*TenuresOfLock+holders) && !t.lockHasValue(now)
}

// lockHasValue reports whether the current or the previous holder of a lock has set a value.
func (t *tenureArchive) lockHasValue(rec store.Record) bool {
	r := &t.scanner.current
	t.rowBuf = append(t.rowBuf[:0], rec.Value...)
	return r.Read(t.rowBuf) == nil && (r.Last.Value != "" || (len(r.Holders) == 1 && r.Holders[0].Value != ""))
}

// archiveTenures appends tenures to a lock's row, and evicts older tenures that exceed the limits.
func (t *tenureArchive) archiveTenures(name string, over []PastTenure) {
	var was tenureList
	if row, ok := t.store.Row(tableTenure, []byte(name)); ok {
		was = mustReadTenureList(row)
		t.totals.adjust(name, was.count, len(row), -1)
	}
	left := was
	for left.count+len(over) > TenuresOfLock {
		left.popFirst()
	}
	hour := uint64(over[len(over)-1].Until) / 3_600_000
	b := append(binary.AppendUvarint(t.listBuf[:0], hour), byte(left.count+len(over)))
	b = append(b, left.encoded...)
	for i := range over {
		t.rowBuf = over[i].append(t.rowBuf[:0])
		b = record.AppendString(b, t.rowBuf)
	}
	t.listBuf = b
	t.tx.Set(tableTenure, []byte(name), b)
	t.totals.adjust(name, left.count+len(over), len(b), 1)
	if was.count > 0 && was.lastEndHour == hour {
		t.evictTenures(false)
		return
	}
	if was.count > 0 {
		t.tx.Unset(tableTenureByAge, tenureAgeKey(was.lastEndHour, name))
	}
	t.tx.Set(tableTenureByAge, tenureAgeKey(hour, name), nil)
	t.evictTenures(true)
}

func mustReadTenureList(row string) tenureList {
	l, err := readTenureList(row)
	if err != nil {
		panic("machine: " + err.Error())
	}
	return l
}

// evictTenures removes the rows of the least recently used locks while the archive is too large. If checkAge is set, it also
// removes rows that are too old.
func (t *tenureArchive) evictTenures(checkAge bool) {
	maxBytes := int64(maxTenureBytes)
	if quota := t.store.Settings().QuotaBytes; quota > 0 {
		maxBytes = quota / tenureQuotaDivisor
	}
	for {
		many := t.totals.tenures > t.limits.Tenures || t.totals.bytes > maxBytes
		if !many && !checkAge {
			return
		}
		first := ""
		t.store.Rows(tableTenureByAge, nil, func(key, _ string) bool {
			first = key
			return false
		})
		if first == "" || (!many && !t.isTooOld(binary.BigEndian.Uint64([]byte(first)))) {
			return
		}
		name := first[8:]
		row, _ := t.store.Row(tableTenure, []byte(name))
		t.totals.adjust(name, mustReadTenureList(row).count, len(row), -1)
		t.tx.Unset(tableTenure, []byte(name))
		t.tx.Unset(tableTenureByAge, []byte(first))
	}
}

// isTooOld reports whether a tenure that ended in the given hour is too old to be shown.
func (t *tenureArchive) isTooOld(hour uint64) bool {
	return int64(hour) < t.wallMillis/3_600_000-maxTenureAgeHours
}

// recountTenures validates all rows of the archive, and returns their totals.
func (t *tenureArchive) recountTenures() (k tenureTotals, err error) {
	t.store.Rows(tableTenure, nil, func(name, row string) bool {
		var l tenureList
		l, err = readTenureList(row)
		if err != nil {
			return false
		}
		k.adjust(name, l.count, len(row), 1)
		for l.count > 0 && err == nil {
			_, err = readPastTenure(l.popFirst())
		}
		if l.encoded != "" && err == nil {
			err = fmt.Errorf("%d bytes follow the tenures of lock %q", len(l.encoded), name)
		}
		if _, ok := t.store.Row(tableTenureByAge, tenureAgeKey(l.lastEndHour, name)); !ok && err == nil {
			err = fmt.Errorf("the tenures of lock %q are not ordered by age", name)
		}
		return err == nil
	})
	return k, err
}

func (t *tenureArchive) rebuild() (err error) {
	t.totals, err = t.recountTenures()
	return err
}

// check verifies that t.totals matches the rows.
func (t *tenureArchive) check() error {
	k, err := t.recountTenures()
	if err == nil && k != t.totals {
		err = fmt.Errorf("%+v rows of tenures, %+v counted", k, t.totals)
	}
	return err
}

// Tenures returns up to TenuresOfLock of a lock's most recent ended tenures, in the order in which they ended. It reads only the
// revisions that changed this lock.
func (t *tenureArchive) Tenures(n locks.Name) []PastTenure {
	var l []PastTenure // newest first
	now, _ := t.store.Get(store.Locks, string(n))
	for rev, steps := now.Mod, 0; rev != 0 && steps < 3*TenuresOfLock+locks.MaxHolders && len(l) < TenuresOfLock; steps++ {
		var before uint64
		var gone tenureScanner
		for _, e := range t.store.ChangesAt(rev) {
			over := gone.scanEvent(&e)
			if e.Space == store.Locks && e.Record.Key == string(n) {
				slices.Reverse(over)
				l = append(l, over...)
				before = e.Prev.Mod
			}
		}
		rev = before
	}
	if row, ok := t.store.Row(tableTenure, []byte(n)); ok {
		var older []PastTenure
		for past := mustReadTenureList(row); past.count > 0; {
			if x, err := readPastTenure(past.popFirst()); err == nil {
				older = append(older, x)
			}
		}
		slices.Reverse(older)
		l = append(l, older...)
	}
	l = slices.DeleteFunc(l[:min(len(l), TenuresOfLock)], func(x PastTenure) bool { return t.isTooOld(uint64(x.Until) / 3_600_000) })
	slices.Reverse(l)
	return l
}
