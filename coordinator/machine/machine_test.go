package machine

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// applyOps applies one entry with commands, and returns the replies.
func applyOps(t *testing.T, m *Machine, ops ...Op) []Reply {
	t.Helper()
	b := (&Header{}).Append(nil)
	for i, op := range ops {
		b = Command{Origin: 1, Request: uint64(i + 1), Op: op}.Append(b)
	}
	index, term := m.Applied()
	m.Begin()
	if err := m.Apply(index+1, term, b); err != nil {
		t.Fatal(err)
	}
	var l []Reply
	for _, r := range m.Commit().Results {
		l = append(l, r.Reply)
	}
	if err := m.Check(); err != nil {
		t.Fatal(err)
	}
	return l
}

func newMachine(t *testing.T) *Machine {
	m := New(Limits{})
	t.Cleanup(func() { m.Close() })
	applyOps(t, m, &OpenSession{Nonce: sessions.Nonce{1}, TTL: 10_000})
	return m
}

// TestEntryOfUnknownFeatureLevelIsNotApplied checks that only an entry of an unknown feature level causes an error, and that such
// an entry changes nothing.
func TestEntryOfUnknownFeatureLevelIsNotApplied(t *testing.T) {
	m := newMachine(t)
	m.Begin()
	err := m.Apply(2, 1, []byte{byte(Newest) + 1, 0})
	m.Commit()
	if !errors.Is(err, ErrLevel) {
		t.Fatalf("Apply of an entry of an unknown level = %v, want ErrLevel", err)
	}
	if index, _ := m.Applied(); index != 1 {
		t.Fatalf("after the rejected entry the applied index is %d, want 1", index)
	}
}

// TestCommandWithNewerFieldIsMalformedUntilFeatureLevelRises checks that a command with fields of a higher feature level is malformed
// below that level, as in the first release, and takes effect from that level on.
func TestCommandWithNewerFieldIsMalformedUntilFeatureLevelRises(t *testing.T) {
	m := newMachine(t)
	applyOps(t, m, &Acquire{Request: Request{1, 1, 0}, Items: []locks.Item{{Name: "a"}}})
	o := &Break{Name: "a", Token: 1, Reason: "x", By: "root"}
	if p := applyOps(t, m, o); p[0].Code != InvalidArgument {
		t.Fatalf("below feature level 3, a Break with the field By got the reply %+v, want InvalidArgument", p[0])
	}
	if m.MalformedCount() != 1 {
		t.Fatalf("%d commands are counted as malformed, want 1", m.MalformedCount())
	}
	if m.Locks().Held("a", 1) == nil {
		t.Fatal("a break below its feature level released the lock")
	}
	m.Begin()
	index, term := m.Applied()
	if err := m.Apply(index+1, term, (&Header{Level: 3}).Append(nil)); err != nil {
		t.Fatal(err)
	}
	m.Commit()
	if p := applyOps(t, m, o); p[0].Code != OK || m.Locks().Held("a", 1) != nil {
		t.Fatalf("at feature level 3, a Break with the field By got the reply %+v and left the holder %v, want OK and no holder",
			p[0], m.Locks().Held("a", 1))
	}
}

// TestLogEntryWithMalformedHeaderIsCountedAndIgnored checks that an entry with a malformed header is counted, and changes nothing else, not
// even the time.
func TestLogEntryWithMalformedHeaderIsCountedAndIgnored(t *testing.T) {
	m := newMachine(t)
	for i, header := range [][]byte{
		{byte(Oldest)},
		(&Header{Elapsed: -1}).Append(nil),
		(&Header{Elapsed: MaxElapsed + 1}).Append(nil),
		(&Header{Elapsed: 5, KeepAlives: []KeepAlive{{0, 1}}}).Append(nil),
		(&Header{Elapsed: 5, KeepAlives: []KeepAlive{{2, 1}, {1, 1}}}).Append(nil),
	} {
		m.Begin()
		if err := m.Apply(uint64(i+2), 1, Command{Op: &EndSession{Session: 1, Why: locks.Closed}}.Append(header)); err != nil {
			t.Fatal(err)
		}
		m.Commit()
		if m.MalformedCount() != uint64(i+1) {
			t.Fatalf("after the header %x, the malformed count is %d, want %d", header, m.MalformedCount(), i+1)
		}
		if m.Now() != 0 {
			t.Fatalf("after the malformed header %x, the cluster time is %d, want 0", header, m.Now())
		}
		if m.Sessions().Len() != 1 {
			t.Fatalf("after the malformed header %x, %d sessions are open, want 1", header, m.Sessions().Len())
		}
	}
}

// TestSnapshotOfANewCellCanBeRestored checks that a snapshot of a new cell's state can be restored.
func TestSnapshotOfANewCellCanBeRestored(t *testing.T) {
	a, b := New(Limits{}), New(Limits{})
	defer func() {
		a.Close()
		b.Close()
	}()
	for _, at := range []uint64{0, 1} {
		if at > 0 {
			if err := a.Restore(strings.NewReader(""), at, at); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Restore(bytes.NewReader(snapshotOf(a)), at, at); err != nil {
			t.Fatal(err)
		}
		if a.Store().Hash() != b.Store().Hash() {
			t.Fatalf("at index %d the restored state has a different hash than the original", at)
		}
		if err := b.Restore(bytes.NewReader(snapshotOf(a)), at+1, at); !strings.Contains(fmt.Sprint(err), "the state is that of entry") {
			t.Fatalf("Restore with the wrong index = %v, want an error that names the snapshot's entry", err)
		}
	}
}

// TestRetryOfTxnWithOversizedReplyIsRejectedWithoutEffect checks that a reply that is too large to be stored for retries is returned once.
// A retry is rejected for that reason, and has no effect.
func TestRetryOfTxnWithOversizedReplyIsRejectedWithoutEffect(t *testing.T) {
	m := newMachine(t)
	big := store.Op{Put: &store.PutOp{Key: "big", Value: make([]byte, 300<<10)}}
	applyOps(t, m, &Txn{Txn: store.Txn{Success: []store.Op{big}}})
	o := &Txn{Request: Request{1, 1, 0}, Txn: store.Txn{Success: []store.Op{
		{Range: &store.Query{Key: "big"}}, {Put: &store.PutOp{Key: "k"}},
	}}}
	p := applyOps(t, m, o, o)
	if p[0].Code != OK {
		t.Fatalf("the transaction returned code %d (%s), want OK", p[0].Code, p[0].Message)
	}
	if n := len(p[0].Txn.Results[0].Range.Records[0].Value); n != 300<<10 {
		t.Fatalf("the transaction returned a value of %d bytes, want all 300 KiB", n)
	}
	if p[1].Code != SequenceTooOld {
		t.Fatalf("the retry returned code %d, want SequenceTooOld", p[1].Code)
	}
	if p[1].Revision != p[0].Revision {
		t.Fatalf("the retry returned revision %d, want %d", p[1].Revision, p[0].Revision)
	}
	if m.Store().Revision() != p[0].Revision {
		t.Fatalf("after the retry the store's revision is %d, want the unchanged %d", m.Store().Revision(), p[0].Revision)
	}
}

// TestTxnWithOversizedResultIsRejectedWithoutEffect checks that a transaction that would read or write too much is rejected for that
// reason, and has no effect. A retry gets the same response.
func TestTxnWithOversizedResultIsRejectedWithoutEffect(t *testing.T) {
	m := newMachine(t)
	var gets []store.Op
	for i := range 3 {
		key := string(rune('a' + i))
		applyOps(t, m, &Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: key, Value: make([]byte, store.MaxReturned/3)}}}}})
		gets = append(gets, store.Op{Range: &store.Query{Key: key}})
	}
	revision := m.Store().Revision()
	put := store.Op{Put: &store.PutOp{Key: "d"}}
	o := &Txn{Request: Request{1, 1, 0}, Txn: store.Txn{Success: append([]store.Op{put}, gets...)}}
	for _, p := range applyOps(t, m, o, o) {
		if p.Code != LimitReached {
			t.Errorf("the oversized transaction returned code %v, want LimitReached", p.Code)
		}
		for _, want := range []string{"at most", "nothing happened"} {
			if !strings.Contains(p.Message, want) {
				t.Errorf("the rejection is %q, want it to contain %q", p.Message, want)
			}
		}
	}
	if now := m.Store().Revision(); now != revision {
		t.Errorf("after the rejected transaction the revision is %d, want the unchanged %d", now, revision)
	}
	o = &Txn{Request: Request{1, 2, 0}, Txn: store.Txn{Success: append([]store.Op{put}, gets[:2]...)}}
	if p := applyOps(t, m, o); p[0].Code != OK || p[0].Revision != revision+1 {
		t.Errorf("a transaction within the result size limit returned code %d (%q) at revision %d, want OK at revision %d",
			p[0].Code, p[0].Message, p[0].Revision, revision+1)
	}
}

// TestMinEncodedSizeUnderestimatesTxnResultByAtMost10Percent checks that minEncodedSize is no larger than the encoded size of a result, and
// not much smaller.
func TestMinEncodedSizeUnderestimatesTxnResultByAtMost10Percent(t *testing.T) {
	r := store.Record{Key: "key", Value: strings.Repeat("v", 50), Create: 2, Mod: 3, Version: 1}
	results := []store.OpResult{
		{Range: &store.RangeResult{Records: []store.Record{r, r}}},
		{Delete: &store.DeleteResult{Prevs: []store.Record{r, r, r}}},
		{Put: &store.PutResult{Prev: r}},
		{Put: &store.PutResult{}},
	}
	result := &store.TxnResult{Results: append(results, store.OpResult{Txn: &store.TxnResult{Results: results}})}
	is := len((&Reply{Txn: result}).append(nil, Oldest))
	if least := minEncodedSize(result); least > is || least < is*9/10 {
		t.Errorf("minEncodedSize = %d, want 90 to 100%% of the encoded size, %d bytes", least, is)
	}
}

// TestSessionWithFullReplyCacheCanReleaseButNotAcquire checks that a session that acknowledges no replies can release all its locks, but
// cannot acquire more.
func TestSessionWithFullReplyCacheCanReleaseButNotAcquire(t *testing.T) {
	m := newMachine(t)
	q := sessions.Sequence(0)
	next := func() Request {
		q++
		return Request{1, q, 0}
	}
	for range 3 {
		p := applyOps(t, m, &Acquire{Request: next(), Items: []locks.Item{{Name: locks.Name(rune('a' + q))}}})
		if p[0].Code != OK {
			t.Fatalf("an acquire got the reply %+v, want OK", p[0])
		}
	}
	for range sessions.MaxReplies {
		applyOps(t, m, &Release{Request: next(), Name: "z", Token: 99})
	}
	for i, x := range []struct {
		op   Op
		want Code
	}{
		{&Release{Request: next(), Name: "z", Token: 99}, LimitReached},
		{&Acquire{Request: next(), Items: []locks.Item{{Name: "z"}}}, LimitReached},
		{&Cancel{Request: next(), Claim: 77777}, LimitReached},
		{&Release{Request: next(), Name: "c", Token: 2}, OK},
		{&Release{Request: next(), Name: "b", Token: 1}, OK},
		{&Cancel{Request: next(), Claim: 3}, OK},
		{&Release{Request: Request{1, q + 1, q - 1}, Name: "z", Token: 99}, NotHolder},
	} {
		p := applyOps(t, m, x.op)
		if p[0].Code != x.want {
			t.Fatalf("step %d: %T got the reply %+v, want code %d", i, x.op, p[0], x.want)
		}
		if want := x.want == LimitReached; p[0].CacheFull != want {
			t.Errorf("step %d: %T got CacheFull = %t, want %t", i, x.op, p[0].CacheFull, want)
		}
	}
}

// TestDuplicatesOfTimedOutLockRequestsAreNotQueuedAgain ends many claims without a request, while the session acknowledges none of the
// outcomes. A delayed duplicate of such a claim must have no effect.
func TestDuplicatesOfTimedOutLockRequestsAreNotQueuedAgain(t *testing.T) {
	m := newMachine(t)
	applyOps(t, m, &Acquire{Request: Request{1, 1, 0}, Items: []locks.Item{{Name: "a"}}})
	var ops []Op
	for q := sessions.Sequence(2); q < 300; q++ {
		ops = append(ops, &Acquire{Request: Request{1, q, 0}, Items: []locks.Item{{Name: "a"}}, Wait: 100})
	}
	applyOps(t, m, ops...)
	m.Begin()
	if err := m.Apply(4, 1, (&Header{Elapsed: sessions.Second}).Append(nil)); err != nil {
		t.Fatal(err)
	}
	m.Commit()
	for _, p := range applyOps(t, m, ops...) {
		if p.Code != WaitTimedOut {
			t.Fatalf("the duplicate of a timed-out acquire got the reply %+v, want WaitTimedOut", p)
		}
	}
	if m.Locks().WaitingCount() != 0 {
		t.Fatalf("%d delayed duplicates wait for the lock, want 0", m.Locks().WaitingCount())
	}
}

// TestOpenSessionsAreListedInPages checks that the pages list all open sessions in order, and that no session follows
// the largest ID.
func TestOpenSessionsAreListedInPages(t *testing.T) {
	a := newEntryApplier(t, 300)
	a.entry = a.h.Append(a.entry[:0])
	for id := sessions.ID(1); id <= 300; id += 3 {
		a.entry = Command{Op: &EndSession{Session: id, Why: locks.Closed}}.Append(a.entry)
	}
	a.applyEntry(t)
	var got []sessions.ID
	for after := sessions.ID(0); ; after = got[len(got)-1] {
		page := a.m.SessionsAfter(after, 7)
		for _, s := range page {
			got = append(got, s.ID)
		}
		if len(page) < 7 {
			break
		}
	}
	for i, id := range got {
		if want := sessions.ID(i/2*3 + i%2 + 2); id != want {
			t.Fatalf("position %d of the list has session %d, want session %d", i, id, want)
		}
	}
	if len(got) != 200 {
		t.Errorf("%d sessions are listed, want 200", len(got))
	}
	if l := a.m.SessionsAfter(math.MaxUint64, 7); l != nil {
		t.Errorf("%d sessions are listed after the largest ID, want a nil list", len(l))
	}
}
