package machine

import (
	"bytes"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// newLabelledSessions returns a machine with n sessions whose rows have a kilobyte each, so that a snapshot has several
// pieces.
func newLabelledSessions(t *testing.T, n int) *entryApplier {
	a := &entryApplier{m: New(Limits{})}
	t.Cleanup(func() { a.m.Close() })
	a.addOpenSessions(0, n)
	a.applyEntry(t)
	return a
}

// addOpenSessions begins an entry that opens n sessions.
func (a *entryApplier) addOpenSessions(from, n int) {
	a.h = Header{Elapsed: sessions.Millisecond}
	a.entry = a.h.Append(a.entry[:0])
	for id := from; id < from+n; id++ {
		o := &OpenSession{TTL: 3_600_000}
		o.Nonce[0], o.Nonce[1], o.Nonce[2] = byte(id), byte(id>>8), 1
		for _, key := range []string{"a", "b", "c", "d"} {
			o.Labels = append(o.Labels, sessions.Label{Key: key, Value: string(bytes.Repeat([]byte{'v'}, 240))})
		}
		a.entry = Command{Op: o}.Append(a.entry)
	}
}

// snapshotReader reads a snapshot piece by piece.
type snapshotReader struct {
	w    *store.Snapshot
	want []byte // the whole state when the snapshot began
	got  []byte
	done bool
}

func (a *entryApplier) startSnapshot(t *testing.T) *snapshotReader {
	w := &snapshotReader{w: a.m.Snapshot(), want: snapshotOf(a.m)}
	t.Cleanup(w.w.Close)
	return w
}

func (w *snapshotReader) readPieces(pieces int) {
	for ; pieces > 0 && !w.done; pieces-- {
		var piece []byte
		piece, w.done = w.w.Next(nil)
		w.got = append(w.got, piece...)
	}
}

// TestSnapshotExcludesChangesMadeWhileItIsRead checks that a snapshot contains the sessions as they were when it started, although
// keep-alives, replies, closed sessions and new sessions change the rows while it is read. A second snapshot and a state
// hash start meanwhile.
func TestSnapshotExcludesChangesMadeWhileItIsRead(t *testing.T) {
	const n = 200
	for read := range 6 {
		a := newLabelledSessions(t, n)
		number := uint64(0)
		hear := func(step sessions.ID) {
			number++
			a.h = Header{Elapsed: sessions.Second}
			for id := sessions.ID(1); id <= n; id += step {
				a.h.KeepAlives = append(a.h.KeepAlives, KeepAlive{Session: id, Number: number})
			}
			a.entry = a.h.Append(a.entry[:0])
		}
		hear(1) // from here on, the rows in the store are older than the sessions
		long := &Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "k", Value: make([]byte, 100<<10)}}}}}
		get := &Txn{Session: 150, Sequence: 1, Txn: store.Txn{Success: []store.Op{{Range: &store.Query{Key: "k"}}}}}
		a.entry = Command{Op: get}.Append(Command{Op: long}.Append(a.entry)) // a row that is larger than one piece of a snapshot
		a.applyEntry(t)
		hear(1)
		a.applyEntry(t)

		first := a.startSnapshot(t)
		first.readPieces(read)
		hear(2)
		a.applyEntry(t)
		second := a.startSnapshot(t)
		second.readPieces(5 - read)
		hear(3)
		for id := sessions.ID(1); id <= n; id += 5 {
			a.entry = Command{
				Op: &Acquire{
					Session: id, Sequence: 2, Acked: sessions.Sequence(id % 2),
					Items: []locks.Item{{Name: "a"}},
					Wait:  1000,
				},
			}.Append(a.entry)
		}
		a.entry = Command{Op: &Hash{}}.Append(a.entry)
		for id := sessions.ID(1); id <= n; id += 7 {
			a.entry = Command{Op: &EndSession{Session: id, Why: locks.Closed}}.Append(a.entry)
		}
		a.applyEntry(t)
		a.addOpenSessions(n, 10)
		a.applyEntry(t)
		for i, w := range []*snapshotReader{first, second} {
			w.readPieces(100)
			if !w.done {
				t.Errorf("with changes after %d chunks, snapshot %d is incomplete after 100 more chunks", read, i+1)
			} else if !bytes.Equal(w.got, w.want) {
				t.Errorf("with changes after %d chunks, snapshot %d (%d bytes) differs from the state at its start (%d bytes)",
					read, i+1, len(w.got), len(w.want))
			}
			if bytes.Equal(snapshotOf(a.m), w.want) {
				t.Fatal("the entries did not change the state while the snapshot was read, so the test shows nothing")
			}
		}
		r := replica{m: a.m}
		r.reloadSnapshot(t)
		a.m = r.m
		if err := r.m.Check(); err != nil {
			t.Error(err)
		}
	}
}

// TestStateSizeAfterKeepAlivesIsUnchangedBySnapshotRestore checks that the size of the state does not depend on keep-alives. Keep-alives
// are not written to the store, but a restored node has the newest keep-alives in its rows, and all nodes must reject the same commands at
// the quota.
func TestStateSizeAfterKeepAlivesIsUnchangedBySnapshotRestore(t *testing.T) {
	a := newEntryApplier(t, 10)
	bytesOf := func() int64 { return a.m.Store().Bytes() }
	for _, elapsed := range []sessions.Duration{1, sessions.Second, 1000 * sessions.Second} {
		a.h = Header{Elapsed: elapsed}
		for id := sessions.ID(1); id <= 10; id++ {
			a.h.KeepAlives = append(a.h.KeepAlives, KeepAlive{Session: id, Number: uint64(elapsed)})
		}
		a.entry = a.h.Append(a.entry[:0])
		a.applyEntry(t)
		after := bytesOf()
		r := replica{m: a.m}
		r.reloadSnapshot(t)
		a.m = r.m
		if restored := bytesOf(); restored != after {
			t.Errorf("after keep-alives at %v µs, the restored state has %d bytes, want %d as the original", elapsed, restored, after)
		}
	}
}
