package machine

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// tenures keeps the last tenures of each lock for longer than the history has them. While the changes of a lock's record are
// kept, its tenures are in them. When changes are dropped, the tenures that ended with them get rows of their own, unless the
// lock has had enough others since. So tenures cost nothing at first, and nothing ever for a lock that changes hands often.
type tenures struct {
	*shared
	held    *locks.Table
	kept    tenureRows
	leaving leaving // what is known of tenures whose history is being dropped
	past    []byte  // reused for every row of tenures
}

// Bounds of the rows, with Limits.Tenures. Past them, the locks whose last tenure ended first lose theirs first.
const (
	TenuresOfLock  = 20
	maxTenureAge   = 30 * 24  // hours
	tenurePart     = 32       // they fill a 32nd of the quota at most
	maxTenureBytes = 64 << 20 // without a quota
)

// PastTenure is a tenure of a lock that is over.
type PastTenure struct {
	locks.Tenure
	Labels       sessions.Labels
	Identity     string // that opened the session; empty: not known
	From, To     uint64 // revisions; From is 0 if it is not known
	Since, Until int64  // wall milliseconds
}

// UsualHold is the median length of tenures in milliseconds, at least 1; 0 if none is known.
func UsualHold(list []PastTenure) uint64 {
	var held []int64
	for _, t := range list {
		if t.Since != 0 && !t.Kept() {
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
	t := PastTenure{Tenure: locks.ReadTenure(r), Labels: sessions.ReadLabels(r), From: r.Uint(), To: r.Uint(), Since: r.Int(), Until: r.Int()}
	if r.Len() > 0 {
		t.Identity = r.Identity()
	}
	return t, r.Done()
}

// tenureRows counts the rows. One in tableTenure has the name of a lock as its key, and a pastList. One in tableOldest has the
// hour of the lock's last end and its name as its key, and no value.
type tenureRows struct {
	tenures int
	bytes   int64 // of all rows of both tables, as store.Store.Bytes counts them
}

func (k *tenureRows) count(name string, tenures, bytes, sign int) {
	const ofRows = 2*(96+2) + 8
	k.tenures += sign * tenures
	k.bytes += int64(sign * (ofRows + 2*len(name) + bytes))
}

// pastList is the tenures of a lock in a row: the hour in which the last one ended, how many there are, and each of them behind
// its length, in the order of their ends.
type pastList struct {
	hour uint64 // since 1970
	n    int
	rest string // of the row, behind both
}

func readPastList(row string) (pastList, error) {
	hour, a := binary.Uvarint([]byte(row[:min(len(row), binary.MaxVarintLen64)]))
	if a <= 0 || len(row) <= a || row[a] == 0 || row[a] > TenuresOfLock {
		return pastList{}, fmt.Errorf("a row of tenures begins with %q", row[:min(len(row), 12)])
	}
	return pastList{hour, int(row[a]), row[a+1:]}, nil
}

// next takes the first tenure out of the rest.
func (l *pastList) next() string {
	size, a := binary.Uvarint([]byte(l.rest[:min(len(l.rest), binary.MaxVarintLen64)]))
	if a <= 0 || size > uint64(len(l.rest)-a) {
		l.n, l.rest = 0, ""
		return ""
	}
	t := l.rest[a : a+int(size)]
	l.n, l.rest = l.n-1, l.rest[a+int(size):]
	return t
}

// hourKey is the key of a lock in tableOldest.
func hourKey(hour uint64, name string) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(name)), hour), name...)
}

// leaving gathers the tenures that changes end, which it takes in their order. A lock's rows of holders change before its record.
type leaving struct {
	holders []locks.Holder // that the next change of a lock's record may end
	now     locks.Record   // reused, as is was
	was     locks.Record
}

func (l *leaving) take(e *store.Event) (over []PastTenure) {
	var err error
	switch {
	case e.Space == store.Holders && e.Deleted:
		var h locks.Holder
		h, err = locks.ReadHolder([]byte(e.Prev.Value))
		l.holders = append(l.holders, h)
	case e.Space == store.Locks && !e.Deleted:
		over, err = l.ended(e)
		l.holders = l.holders[:0]
	}
	if err != nil {
		panic(fmt.Sprintf("machine: revision %d of lock %q: %v", e.Revision(), e.Record.Key, err))
	}
	return over
}

// ended returns the tenures of a lock that ended with a change of its record.
func (l *leaving) ended(e *store.Event) ([]PastTenure, error) {
	if err := l.now.Read([]byte(e.Record.Value)); err != nil || len(l.now.Ended) == 0 {
		return nil, err
	}
	if e.Prev.Exists() {
		if err := l.was.Read([]byte(e.Prev.Value)); err != nil {
			return nil, err
		}
		l.holders = append(l.holders, l.was.Holders...)
	}
	over := make([]PastTenure, len(l.now.Ended))
	for i, t := range l.now.Ended {
		over[i] = PastTenure{Tenure: t, To: e.Revision(), Until: e.Millis}
		for _, h := range l.holders {
			if h.Token == t.Token {
				over[i].Labels, over[i].Identity, over[i].From, over[i].Since = h.Labels, h.Identity, h.Revision, h.Since
			}
		}
	}
	return over, nil
}

// dropped keeps the last tenures that ended with a change whose history is dropped.
func (t *tenures) dropped(e *store.Event) {
	if t.level < 3 {
		return
	}
	if e.Space == store.Locks && t.superseded(e) {
		t.leaving.holders = t.leaving.holders[:0]
		return
	}
	if over := t.leaving.take(e); len(over) > 0 {
		t.keep(e.Record.Key, over[max(0, len(over)-TenuresOfLock):])
	}
}

// superseded reports whether a lock has had TenuresOfLock others since a change. Each change begins or ends a tenure, or ends a
// delay; there is at most one delay for each end, and one begin for each end and each present holder. That does not hold for a
// lock with values, which change any number of times.
func (t *tenures) superseded(e *store.Event) bool {
	now, ok := t.store.Get(store.Locks, e.Record.Key)
	if !ok || now.Create != e.Record.Create || now.Version-e.Record.Version < 3*TenuresOfLock {
		return false
	}
	holders := 0
	if l := t.held.Get(locks.Name(e.Record.Key)); l != nil {
		holders = l.Holders()
	}
	return now.Version-e.Record.Version >= uint64(3*TenuresOfLock+holders) && !t.valued(now)
}

// valued reports whether the holder of a lock has proclaimed a value, or the last one has.
func (t *tenures) valued(rec store.Record) bool {
	r := &t.leaving.now
	t.row = append(t.row[:0], rec.Value...)
	return r.Read(t.row) == nil && (r.Last.Value != "" || len(r.Holders) == 1 && r.Holders[0].Value != "")
}

// keep adds tenures to the row of a lock, and drops others that are too many.
func (t *tenures) keep(name string, over []PastTenure) {
	var was pastList
	if row, ok := t.store.Row(tableTenure, []byte(name)); ok {
		was = mustPastList(row)
		t.kept.count(name, was.n, len(row), -1)
	}
	left := was
	for left.n+len(over) > TenuresOfLock {
		left.next()
	}
	hour := uint64(over[len(over)-1].Until) / 3_600_000
	b := append(binary.AppendUvarint(t.past[:0], hour), byte(left.n+len(over)))
	b = append(b, left.rest...)
	for i := range over {
		t.row = over[i].append(t.row[:0])
		b = record.AppendString(b, t.row)
	}
	t.past = b
	t.tx.Set(tableTenure, []byte(name), b)
	t.kept.count(name, left.n+len(over), len(b), 1)
	if was.n > 0 && was.hour == hour {
		t.trim(false)
		return
	}
	if was.n > 0 {
		t.tx.Unset(tableOldest, hourKey(was.hour, name))
	}
	t.tx.Set(tableOldest, hourKey(hour, name), nil)
	t.trim(true)
}

func mustPastList(row string) pastList {
	l, err := readPastList(row)
	if err != nil {
		panic("machine: " + err.Error())
	}
	return l
}

// trim drops the rows of locks while there are too many, and with old also those that are too old.
func (t *tenures) trim(old bool) {
	most := int64(maxTenureBytes)
	if quota := t.store.Settings().QuotaBytes; quota > 0 {
		most = quota / tenurePart
	}
	for {
		many := t.kept.tenures > t.limits.Tenures || t.kept.bytes > most
		if !many && !old {
			return
		}
		first := ""
		t.store.Rows(tableOldest, nil, func(key, _ string) bool {
			first = key
			return false
		})
		if first == "" || !many && !t.outlived(binary.BigEndian.Uint64([]byte(first))) {
			return
		}
		name := first[8:]
		row, _ := t.store.Row(tableTenure, []byte(name))
		t.kept.count(name, mustPastList(row).n, len(row), -1)
		t.tx.Unset(tableTenure, []byte(name))
		t.tx.Unset(tableOldest, []byte(first))
	}
}

// outlived reports whether a tenure that ended in an hour is too old to be shown.
func (t *tenures) outlived(hour uint64) bool {
	return int64(hour) < t.millis/3_600_000-maxTenureAge
}

// count counts the rows of tenures, and checks them.
func (t *tenures) count() (k tenureRows, err error) {
	t.store.Rows(tableTenure, nil, func(name, row string) bool {
		var l pastList
		if l, err = readPastList(row); err != nil {
			return false
		}
		k.count(name, l.n, len(row), 1)
		for l.n > 0 && err == nil {
			_, err = readPastTenure(l.next())
		}
		if l.rest != "" && err == nil {
			err = fmt.Errorf("%d bytes follow the tenures of lock %q", len(l.rest), name)
		}
		if _, ok := t.store.Row(tableOldest, hourKey(l.hour, name)); !ok && err == nil {
			err = fmt.Errorf("the tenures of lock %q are not ordered by age", name)
		}
		return err == nil
	})
	return k, err
}

func (t *tenures) rebuild() (err error) {
	t.kept, err = t.count()
	return err
}

// check verifies that the rows are as many as counted.
func (t *tenures) check() error {
	k, err := t.count()
	if err == nil && k != t.kept {
		err = fmt.Errorf("%+v rows of tenures, %+v counted", k, t.kept)
	}
	return err
}

// Tenures returns the last tenures of a lock that are over, up to TenuresOfLock, in the order of their ends. It looks at no
// changes of others.
func (t *tenures) Tenures(n locks.Name) []PastTenure {
	var l []PastTenure // the newest first
	now, _ := t.store.Get(store.Locks, string(n))
	for rev, steps := now.Mod, 0; rev != 0 && steps < 3*TenuresOfLock+locks.MaxHolders && len(l) < TenuresOfLock; steps++ {
		var before uint64
		var gone leaving
		for _, e := range t.store.ChangesAt(rev) {
			over := gone.take(&e)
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
		for past := mustPastList(row); past.n > 0; {
			if x, err := readPastTenure(past.next()); err == nil {
				older = append(older, x)
			}
		}
		slices.Reverse(older)
		l = append(l, older...)
	}
	l = slices.DeleteFunc(l[:min(len(l), TenuresOfLock)], func(x PastTenure) bool { return t.outlived(uint64(x.Until) / 3_600_000) })
	slices.Reverse(l)
	return l
}
