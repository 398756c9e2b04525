package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/testkit/tier"
)

// isDisposable reports whether compaction may drop a record: in these tests, if the value starts with "free".
func isDisposable(space Space, r Record) bool { return strings.HasPrefix(r.Value, "free") }

var testOptions = Options{QuotaBytes: 40_000, KeepRevisions: 150, KeepMillis: 2000, DropEvents: 40, Disposable: isDisposable}

// isHeldInTest reports whether a lock counts as held in the transactions of these tests.
func isHeldInTest(lock string, token uint64) bool { return lock == "a" && token == 1 }

// modelHarness applies the same random operations to the model and to two stores. The first store commits after every
// step and has a tiny layout. The second store has the default layout, and commits at random times.
type modelHarness struct {
	t               *rapid.T
	unbatched       *Store
	batched         *Store
	tx              *Tx // the open batch of batched, or nil
	model           *model
	millis          int64
	compactRevision uint64 // the highest revision passed to Compact
	rows            map[string]string
	dropped         map[droppedRecord]bool

	openSnapshot *Snapshot // the snapshot in progress on unbatched
	snapshotData []byte
	wantSnapshot []byte // the expected content of the snapshot

	reading      *IncrementalRead // the read in progress on unbatched
	readingQuery Query            // the query of that read
	want         RangeResult

	txnReading *TxnReading // the read-only transaction in progress on unbatched
	readingTxn *Txn        // the request of txnReading
	txnWant    string

	refused, done, readings, txnReadings int // counts of transactions and of incremental reads
}

var (
	drawKey   = rapid.StringMatching(`[abc][ab]?`)
	drawSpace = rapid.SampledFrom([]Space{Keys, Keys, Keys, Locks, Elections})
	drawEnd   = rapid.OneOf(rapid.SampledFrom([]string{"", Everything, "b", "c", "a"}), drawKey)
)

func (m *modelHarness) drawValue(t *rapid.T) string {
	s := rapid.SampledFrom([]string{"", "x", "y", "free", "free2"}).Draw(t, "value")
	if rapid.IntRange(0, 30).Draw(t, "large") == 0 {
		s += strings.Repeat("L", 5000)
	}
	return s
}

// applyToBoth runs a step on both stores.
func (m *modelHarness) applyToBoth(step func(*Tx)) {
	if m.tx == nil {
		m.tx = m.batched.Begin()
	}
	step(m.tx)
	tx := m.unbatched.Begin()
	step(tx)
	tx.Commit()
	m.checkCompaction()
}

// checkCompaction checks that the store has not dropped too much history, and removes the dropped records from the model.
func (m *modelHarness) checkCompaction() {
	s := m.unbatched
	allowed := m.compactRevision
	if rev := s.Revision(); rev > testOptions.KeepRevisions {
		allowed = max(allowed, rev-testOptions.KeepRevisions+1)
	}
	for rev := uint64(2); rev <= m.model.revision(); rev++ {
		if m.model.events[rev][0].Millis <= m.millis-testOptions.KeepMillis {
			allowed = max(allowed, rev+1)
		}
	}
	size := int64(0) // an upper estimate
	for rev := m.model.revision(); rev >= 2; rev-- {
		for _, e := range m.model.events[rev] {
			size += int64(len(e.Record.Key)+len(e.Record.Value)+len(e.Prev.Value)) + 64
		}
		if size > testOptions.QuotaBytes/historyQuotaDivisor { // a chunk has 64 revisions at most
			allowed = max(allowed, min(rev+chunkEvents, s.Revision()))
			break
		}
	}
	if s.Compacted() > allowed || s.Compacted() < m.compactRevision {
		m.t.Fatalf("the store is compacted to revision %d, want a revision between %d and %d", s.Compacted(), m.compactRevision, allowed)
	}
	for name, r := range m.model.current {
		_, ok := s.Get(name.space, name.key)
		if !ok && name.space != Keys && isDisposable(name.space, r) && r.Mod <= s.Compacted() {
			m.dropped[droppedRecord{name, r.Mod}] = true
			delete(m.model.current, name)
		}
	}
}

// droppedRecord is a record that the store has removed without an event.
type droppedRecord struct {
	name recordName
	mod  uint64
}

// isDropped reports whether the store has dropped a record. A dropped record is missing from earlier revisions too.
func (m *modelHarness) isDropped(space Space, r Record) bool {
	return m.dropped[droppedRecord{recordName{space, r.Key}, r.Mod}]
}

func (m *modelHarness) writeRevisions(t *rapid.T) {
	n := rapid.IntRange(1, 30).Draw(t, "revisions")
	for range n {
		m.millis += int64(rapid.IntRange(0, 20).Draw(t, "millis"))
		type change struct {
			del        bool
			space      Space
			key, value string
			session    uint64
		}
		changes := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) change {
			return change{
				rapid.IntRange(0, 3).Draw(t, "delete") == 0, drawSpace.Draw(t, "space"), drawKey.Draw(t, "key"),
				m.drawValue(t), rapid.Uint64Range(0, 3).Draw(t, "session"),
			}
		}), 0, 3).Draw(t, "changes")
		if len(changes) > 0 && rapid.IntRange(0, 19).Draw(t, "large") == 0 {
			changes = slices.Repeat(changes, 150) // enough history that compaction takes several steps
		}
		m.applyToBoth(func(tx *Tx) {
			tx.BeginRevision(m.millis)
			for _, c := range changes {
				if c.del {
					tx.Delete(c.space, c.key)
				} else if _, err := tx.Put(c.space, c.key, []byte(c.value), c.session); err != nil {
					t.Fatal(err)
				}
			}
			rev, wrote := tx.EndRevision()
			if tx == m.tx {
				return
			}
			for _, c := range changes {
				if c.del {
					m.model.delete(c.space, c.key, m.millis)
				} else {
					m.model.put(c.space, c.key, c.value, c.session, m.millis)
				}
			}
			if wrote != (len(m.model.pending) > 0) {
				t.Fatalf("EndRevision reports wrote = %t, want %t: the model has %d changes", wrote, !wrote, len(m.model.pending))
			}
			m.model.endRevision()
			if rev != m.model.revision() {
				t.Fatalf("EndRevision returned revision %d, want %d", rev, m.model.revision())
			}
		})
	}
}

func (m *modelHarness) drawTxn(t *rapid.T, depth int) *Txn {
	txn := &Txn{}
	for range rapid.IntRange(0, 2).Draw(t, "compares") {
		c := Compare{
			Target:   Target(rapid.IntRange(0, int(numTargets)-1).Draw(t, "target")),
			Relation: Relation(rapid.IntRange(0, int(numRelations)-1).Draw(t, "relation")),
			Key:      drawKey.Draw(t, "key"), End: drawEnd.Draw(t, "end"),
			Value:  rapid.SampledFrom([]string{"", "x", "free"}).Draw(t, "value"),
			Number: rapid.Uint64Range(0, 3).Draw(t, "number"),
		}
		if c.Target == TargetHeldLock {
			c.End, c.Relation = "", rapid.SampledFrom([]Relation{Equal, NotEqual}).Draw(t, "held")
		}
		txn.Compares = append(txn.Compares, c)
	}
	for _, branch := range []*[]Op{&txn.Success, &txn.Failure} {
		for range rapid.IntRange(0, 3).Draw(t, "ops") {
			var op Op
			switch rapid.IntRange(0, 5).Draw(t, "op") {
			case 0, 1:
				op.Put = &PutOp{Key: drawKey.Draw(t, "key"), Prev: rapid.Bool().Draw(t, "prev")}
				op.Put.KeepValue = rapid.IntRange(0, 4).Draw(t, "keep value") == 0
				if !op.Put.KeepValue {
					op.Put.Value = []byte(m.drawValue(t))
				}
				op.Put.KeepSession = rapid.IntRange(0, 4).Draw(t, "keep session") == 0
				if !op.Put.KeepSession {
					op.Put.Session = rapid.Uint64Range(0, 3).Draw(t, "session")
				}
			case 2:
				op.Delete = &DeleteOp{Key: drawKey.Draw(t, "key"), End: drawEnd.Draw(t, "end"), Prev: rapid.Bool().Draw(t, "prev")}
			case 3, 4:
				q := m.drawQuery(t)
				op.Range = &q
			case 5:
				if depth < 3 {
					op.Txn = m.drawTxn(t, depth+1)
				} else {
					q := m.drawQuery(t)
					op.Range = &q
				}
			}
			*branch = append(*branch, op)
		}
	}
	return txn
}

func (m *modelHarness) checkTxn(t *rapid.T) {
	txn := m.drawTxn(t, 1)
	txn.Held = isHeldInTest
	apart := m.txnReading == nil && rapid.Bool().Draw(t, "ranges apart")
	if apart {
		restrictToKeys(txn)
	}
	m.millis++
	m.applyToBoth(func(tx *Tx) {
		tx.BeginRevision(m.millis)
		b := txnBudget{t: tx}
		w, err := tx.chooseBranches(&b, txn, txn)
		if err == nil && tx != m.tx {
			err = b.chargeOps(txn, w)
		}
		foreseen := err == nil
		var got TxnResult
		if apart && foreseen && tx != m.tx {
			got, err = tx.Txn(txn.WithoutRanges())
		} else {
			got, err = tx.Txn(*txn)
		}
		if estimated := !apart && tx != m.tx; estimated && err == nil {
			if !foreseen {
				t.Fatalf("txn %+v succeeded, but its budget estimate rejected it", txn)
			}
			if b.returnedBytes != returnedBytes(&got) {
				t.Fatalf("txn %+v: the estimate was %d returned bytes, want the actual %d", txn, b.returnedBytes, returnedBytes(&got))
			}
		}
		_, wrote := tx.EndRevision()
		switch {
		case tx == m.tx:
			return
		case err != nil:
			m.refused++
			if wrote {
				t.Fatalf("a rejected transaction (%v) created a revision", err)
			}
			expected := []error{ErrDuplicateKey, ErrKeyNotFound, ErrCompacted, ErrFuture}
			if !slices.ContainsFunc(expected, func(target error) bool { return errors.Is(err, target) }) {
				t.Fatalf("Txn returned the error %v, want one of %q", err, expected)
			}
			return
		}
		m.done++
		before := &model{current: maps.Clone(m.model.current)}
		want := m.model.applyTxn(before, txn, isHeldInTest, m.isDropped, m.millis)
		m.model.endRevision()
		if apart {
			got.Revision = tx.s.Revision()
			m.txnReading, err = m.unbatched.CompleteTxn(txn, &got)
			if err != nil {
				m.txnReading = nil // all history was compacted, and nothing changed afterwards
				if got.Revision >= m.unbatched.Compacted() {
					t.Fatalf("CompleteTxn failed at revision %d, which is not compacted: %v", got.Revision, err)
				}
			}
			m.readingTxn, m.txnWant = txn, formatNormalized(want)
			return
		}
		if m.model.revision() != tx.s.Revision() || !reflect.DeepEqual(formatNormalized(want), formatNormalized(got)) {
			t.Fatalf("the result of txn %+v differs from the model's\n got %+v at revision %d\nwant %+v at revision %d",
				txn, got, tx.s.Revision(), want, m.model.revision())
		}
	})
}

// formatNormalized formats a result so that empty lists and nil lists look the same.
func formatNormalized(r TxnResult) string {
	var b strings.Builder
	fmt.Fprint(&b, r.Succeeded, r.Revision)
	for _, o := range r.Results {
		switch {
		case o.Range != nil:
			fmt.Fprintf(&b, " range %v", *o.Range)
		case o.Put != nil:
			fmt.Fprintf(&b, " put %v", *o.Put)
		case o.Delete != nil:
			fmt.Fprintf(&b, " delete %v", *o.Delete)
		case o.Txn != nil:
			fmt.Fprintf(&b, " txn (%s)", formatNormalized(*o.Txn))
		}
	}
	return b.String()
}

func (m *modelHarness) drawQuery(t *rapid.T) Query {
	q := Query{
		Space: drawSpace.Draw(t, "space"), Key: drawKey.Draw(t, "key"), End: drawEnd.Draw(t, "end"),
		Limit: rapid.Uint64Range(0, 4).Draw(t, "limit"), Order: Order(rapid.IntRange(0, int(numOrders)-1).Draw(t, "order")),
		Descending: rapid.Bool().Draw(t, "descending"), KeysOnly: rapid.Bool().Draw(t, "keys only"),
		CountOnly: rapid.IntRange(0, 4).Draw(t, "count only") == 0,
	}
	if rapid.Bool().Draw(t, "past") {
		q.Revision = rapid.Uint64Range(m.unbatched.Compacted(), m.model.revision()).Draw(t, "revision")
	}
	if rapid.IntRange(0, 3).Draw(t, "bounds") == 0 {
		bound := rapid.Uint64Range(0, m.model.revision()+1)
		q.MinMod, q.MaxMod = bound.Draw(t, "min mod"), bound.Draw(t, "max mod")
		q.MinCreate, q.MaxCreate = bound.Draw(t, "min create"), bound.Draw(t, "max create")
	}
	return q
}

func (m *modelHarness) checkQuery(t *rapid.T) {
	q := m.drawQuery(t)
	got, err := m.unbatched.Range(q)
	if err != nil {
		t.Fatal(err)
	}
	want := m.model.runQuery(q, m.isDropped)
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("Range(%+v)\n got %+v\nwant %+v", q, got, want)
	}
	if q.CountOnly || q.Order != ByKey || q.Descending || q.Revision != 0 || q.MinMod+q.MinCreate+q.MaxMod+q.MaxCreate != 0 {
		return
	}
	q.NoCount = true
	page, err := m.unbatched.Range(q)
	if err != nil {
		t.Fatalf("Range(%+v): %v", q, err)
	}
	if fmt.Sprint(page.Records) != fmt.Sprint(want.Records) || page.More != want.More {
		t.Fatalf("Range(%+v) has the wrong Records or More\n got %+v\nwant %+v", q, page, want)
	}
}

// stepIncrementalRead starts or continues an incremental read. Other operations run between the steps of the read.
func (m *modelHarness) stepIncrementalRead(t *rapid.T) {
	if m.reading == nil {
		q := m.drawQuery(t)
		q.Space = Keys // the store forgets records of the other spaces without an event
		q.NoCount = q.Order == ByKey && !q.Descending && rapid.Bool().Draw(t, "no count")
		reading, err := m.unbatched.Read(q)
		if err != nil {
			t.Fatal(err)
		}
		m.reading, m.readingQuery, m.want = reading, q, m.model.runQuery(q, m.isDropped)
	}
	for range rapid.IntRange(1, 3).Draw(t, "steps") {
		done, err := m.reading.Step(rapid.IntRange(1, 10).Draw(t, "records"))
		if err != nil {
			if at := m.reading.view.q.Revision; !errors.Is(err, ErrCompacted) || at >= m.unbatched.Compacted() {
				t.Fatalf("reading %+v at revision %d returned %v, want no error, or ErrCompacted below revision %d",
					m.readingQuery, at, err, m.unbatched.Compacted())
			}
			m.reading = nil
			return
		}
		if !done {
			continue
		}
		got := m.reading.Result()
		m.reading = nil
		if m.readingQuery.Revision != 0 {
			m.want.Revision = m.unbatched.Revision()
		}
		if m.readingQuery.NoCount {
			m.want.Count = 0
		}
		if fmt.Sprint(got) != fmt.Sprint(m.want) {
			t.Fatalf("incremental read %+v\n got %+v\nwant %+v", m.readingQuery, got, m.want)
		}
		m.readings++
		return
	}
}

// removeWrites removes the write operations from a transaction.
func removeWrites(txn *Txn) {
	for _, ops := range []*[]Op{&txn.Success, &txn.Failure} {
		*ops = slices.DeleteFunc(*ops, func(op Op) bool { return op.Put != nil || op.Delete != nil })
		for _, op := range *ops {
			if op.Txn != nil {
				removeWrites(op.Txn)
			}
		}
	}
}

// restrictToKeys makes a transaction read only the Keys space, because the store drops records of the other spaces without
// an event.
func restrictToKeys(txn *Txn) {
	for _, ops := range [][]Op{txn.Success, txn.Failure} {
		for _, op := range ops {
			if op.Txn != nil {
				restrictToKeys(op.Txn)
			} else if op.Range != nil {
				op.Range.Space = Keys
			}
		}
	}
}

// stepIncrementalTxn starts or continues an incremental read-only transaction. Other operations run between the steps of
// the transaction.
func (m *modelHarness) stepIncrementalTxn(t *rapid.T) {
	if m.txnReading == nil {
		txn := m.drawTxn(t, 1)
		removeWrites(txn)
		restrictToKeys(txn)
		txn.Held = isHeldInTest
		if !txn.ReadsOnly() {
			t.Fatalf("ReadsOnly = false for the transaction %+v, which has no writes", txn)
		}
		tx := m.unbatched.Begin()
		tx.BeginRevision(m.millis)
		want, err := tx.Txn(*txn)
		tx.EndRevision()
		tx.Commit()
		if err != nil {
			t.Fatal(err)
		}
		m.txnReading, m.readingTxn, m.txnWant = m.unbatched.ReadTxn(txn), txn, formatNormalized(want)
	}
	r := m.txnReading
	for range rapid.IntRange(1, 3).Draw(t, "steps") {
		from := r.revision
		done, err := r.Step(rapid.IntRange(1, 30).Draw(t, "work"))
		again := !r.completing && r.revision != from
		if err != nil || again { // compaction has dropped a revision
			if err != nil && !errors.Is(err, ErrCompacted) {
				t.Fatalf("txn %+v at revision %d returned %v, want no error or ErrCompacted", m.readingTxn, from, err)
			}
			if again && from >= m.unbatched.Compacted() {
				t.Fatalf("txn %+v restarted, although its revision %d is not compacted", m.readingTxn, from)
			}
			m.txnReading = nil
			return
		}
		if !done {
			continue
		}
		if got := formatNormalized(*r.Result()); got != m.txnWant {
			t.Fatalf("incremental txn %+v\n got %s\nwant %s", m.readingTxn, got, m.txnWant)
		}
		m.txnReading = nil
		m.txnReadings++
		return
	}
}

func (m *modelHarness) checkEventsSince(t *rapid.T) {
	from := rapid.Uint64Range(0, m.model.revision()+2).Draw(t, "from")
	maxEvents := rapid.IntRange(1, 100).Draw(t, "max events")
	maxBytes := rapid.SampledFrom([]int{1, 100, 10_000, 1 << 20}).Draw(t, "max bytes")
	if from < m.unbatched.WatchableFrom() {
		if _, _, err := m.unbatched.Since(from, maxEvents, maxBytes); !errors.Is(err, ErrCompacted) {
			t.Fatalf("Since(%d) with history from revision %d returned %v, want ErrCompacted", from, m.unbatched.WatchableFrom(), err)
		}
		from = m.unbatched.WatchableFrom()
	}
	var want []Event
	for rev := from; rev <= m.model.revision(); rev++ {
		want = append(want, m.model.events[rev]...)
	}
	next := from
	for next <= m.unbatched.Revision() {
		events, after, err := m.unbatched.Since(next, maxEvents, maxBytes)
		if err != nil {
			t.Fatalf("Since(%d): %v", next, err)
		}
		if after <= next {
			t.Fatalf("Since(%d) returned the next revision %d, want a later one", next, after)
		}
		if len(events) == 0 && next > 1 {
			t.Fatalf("Since(%d) returned no events, want at least one", next)
		}
		if len(events) > len(want) || !slices.Equal(events, want[:len(events)]) {
			t.Fatalf("Since(%d)\n got %+v\nwant a prefix of %+v", next, events, want)
		}
		one := len(events) > 0 && events[0].Revision() == events[len(events)-1].Revision()
		if !one && len(events) > maxEvents {
			t.Fatalf("Since(%d) returned %d events of several revisions, want at most %d", next, len(events), maxEvents)
		}
		want, next = want[len(events):], after
	}
	if len(want) > 0 || next != max(from, m.unbatched.Revision()+1) {
		t.Fatalf("Since from revision %d missed %d events and returned the next revision %d, want 0 missed events and revision %d",
			from, len(want), next, max(from, m.unbatched.Revision()+1))
	}
}

func (m *modelHarness) compact(t *rapid.T) {
	rev := rapid.Uint64Range(m.unbatched.Compacted()/2, m.model.revision()+1).Draw(t, "revision")
	compacted := m.unbatched.Compacted()
	m.applyToBoth(func(tx *Tx) {
		err := tx.Compact(rev)
		switch {
		case rev <= compacted:
			if !errors.Is(err, ErrCompacted) {
				t.Fatalf("Compact(%d) after a compaction to %d = %v, want ErrCompacted", rev, compacted, err)
			}
		case rev > m.model.revision():
			if !errors.Is(err, ErrFuture) {
				t.Fatalf("Compact(%d) at revision %d = %v, want ErrFuture", rev, m.model.revision(), err)
			}
		case err != nil:
			t.Fatalf("Compact(%d) = %v, want nil", rev, err)
		default:
			m.compactRevision = rev
		}
	})
}

func (m *modelHarness) autoCompact(t *rapid.T) {
	m.millis += int64(rapid.IntRange(0, 1000).Draw(t, "millis"))
	m.applyToBoth(func(tx *Tx) { tx.AutoCompact(m.millis) })
}

func (m *modelHarness) writeRow(t *rapid.T) {
	key, value := drawKey.Draw(t, "key"), m.drawValue(t)
	unset := rapid.Bool().Draw(t, "unset")
	m.applyToBoth(func(tx *Tx) {
		if unset {
			if _, had := m.rows[key]; tx.Unset('t', []byte(key)) != had && tx != m.tx {
				t.Fatalf("Unset of row %q = %v, want %v", key, !had, had)
			}
			return
		}
		tx.Set('t', []byte(key), []byte(value))
	})
	delete(m.rows, key)
	if !unset {
		m.rows[key] = value
	}
	got := map[string]string{}
	m.unbatched.Rows('t', nil, func(key, value string) bool {
		got[key] = value
		return true
	})
	if !maps.Equal(got, m.rows) {
		t.Fatalf("the table has the rows %q, want %q", got, m.rows)
	}
}

func (m *modelHarness) stepSnapshot(t *rapid.T) {
	if m.openSnapshot == nil {
		m.wantSnapshot, m.snapshotData = snapshotBytes(m.unbatched), nil
		m.openSnapshot = m.unbatched.Snapshot()
	}
	for range rapid.IntRange(0, 3).Draw(t, "pieces") {
		piece, done := m.openSnapshot.Next(nil)
		m.snapshotData = append(m.snapshotData, piece...)
		if !done {
			continue
		}
		m.openSnapshot.Close()
		m.openSnapshot = nil
		if !bytes.Equal(m.snapshotData, m.wantSnapshot) {
			t.Fatalf("a snapshot that was read during writes differs from the state at its start")
		}
		m.restoreStore(t, m.snapshotData)
		return
	}
}

func (m *modelHarness) restoreStore(t *rapid.T, b []byte) {
	s, err := Restore(testOptions, bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(snapshotBytes(s), b) {
		t.Fatal("a snapshot of the restored store differs from the snapshot that was restored")
	}
}

// restartFromSnapshot replaces a store with a new store that is restored from a snapshot.
func (m *modelHarness) restartFromSnapshot(t *rapid.T) {
	if m.openSnapshot != nil {
		return
	}
	s, err := restoreInto(newWithLayout(testOptions, drawLayout(t)), bytes.NewReader(snapshotBytes(m.unbatched)))
	if err != nil {
		t.Fatal(err)
	}
	s.Gradual = m.batched.Gradual
	m.unbatched.Close()
	m.unbatched, m.reading, m.txnReading = s, nil, nil
}

// commitBatch commits the open batch of the batched store, after which both stores are equal.
func (m *modelHarness) commitBatch(t *rapid.T) {
	if m.tx != nil {
		m.tx.Commit()
		m.tx = nil
	}
	if m.unbatched.Hash() != m.batched.Hash() {
		t.Fatal("the batched and the unbatched store have different hashes after the same operations")
	}
}

func (m *modelHarness) checkState(t *rapid.T) {
	if err := m.unbatched.Check(); err != nil {
		t.Fatal(err)
	}
	if full := m.unbatched.Bytes() >= testOptions.QuotaBytes; full && !m.unbatched.Full() {
		t.Fatalf("Full = false with %d bytes, want true from the quota of %d on", m.unbatched.Bytes(), testOptions.QuotaBytes)
	}
	for session := range uint64(4) {
		var want []string
		for name, r := range m.model.current {
			if name.space == Keys && r.Session == session && session != 0 {
				want = append(want, name.key)
			}
		}
		slices.Sort(want)
		if got := m.unbatched.Owned(session, 1000); !slices.Equal(got, want) {
			t.Fatalf("session %d owns the keys %q, want %q", session, got, want)
		}
	}
}

// runModel applies random operations to two stores and the model, and returns the machine with its counts.
func runModel(t *rapid.T) *modelHarness {
	m := &modelHarness{t: t, unbatched: newWithLayout(testOptions, drawLayout(t)), batched: New(testOptions), model: newModel()}
	m.rows, m.dropped = map[string]string{}, map[droppedRecord]bool{}
	m.batched.Gradual = rapid.Bool().Draw(t, "gradual")
	m.unbatched.Gradual = m.batched.Gradual
	defer func() {
		m.batched.Close()
		m.unbatched.Close()
	}()
	t.Repeat(map[string]func(*rapid.T){
		"revisions":   m.writeRevisions,
		"txn":         m.checkTxn,
		"txn2":        m.checkTxn,
		"query":       m.checkQuery,
		"query2":      m.checkQuery,
		"read":        m.stepIncrementalRead,
		"read2":       m.stepIncrementalRead,
		"readTxn":     m.stepIncrementalTxn,
		"readTxn2":    m.stepIncrementalTxn,
		"since":       m.checkEventsSince,
		"compact":     m.compact,
		"autoCompact": m.autoCompact,
		"row":         m.writeRow,
		"snapshot":    m.stepSnapshot,
		"restart":     m.restartFromSnapshot,
		"commit":      m.commitBatch,
		"":            m.checkState,
	})
	return m
}

func TestStoreMatchesModelUnderRandomOperations(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { runModel(t) })
}

// TestRandomOperationsCoverRejectedTxnsAndIncrementalReads checks that the generators of runModel reach the rare cases. Its inputs are
// fixed, because a small random sample can miss a case by chance.
func TestRandomOperationsCoverRejectedTxnsAndIncrementalReads(t *testing.T) {
	tier.Require(t, tier.CI, "tests the generator of another test")
	refused, done, readings, txnReadings := 0, 0, 0, 0
	run := rapid.MakeFuzz(func(t *rapid.T) {
		m := runModel(t)
		refused += m.refused
		done += m.done
		readings += m.readings
		txnReadings += m.txnReadings
	})
	random, input := rand.NewChaCha8([32]byte{1}), make([]byte, 1<<20)
	for range 50 {
		_, _ = random.Read(input)
		t.Run("input", func(t *testing.T) { run(t, input) })
	}
	for _, c := range []struct {
		what      string
		got, want int
	}{
		{"applied transactions", done, 20},
		{"rejected transactions", refused, 5},
		{"incremental reads", readings, 20},
		{"incremental transactions", txnReadings, 20},
	} {
		if c.got < c.want {
			t.Errorf("the generators produced %d %s, want at least %d", c.got, c.what, c.want)
		}
	}
}
