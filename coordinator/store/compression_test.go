package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/conch-lock/conch/testkit/cost"
)

// storedHistoryBytes returns the size of the closed chunks in their stored form.
func storedHistoryBytes(s *Store) (n int64) {
	for i := range s.closedChunks {
		stored, tail := s.storedChunk(s.closedChunkKey(i))
		n += int64(len(stored) + tail.bytes)
	}
	return n
}

// putRevisions writes n revisions, whose keys and values come from the given function.
func putRevisions(s *Store, n int, record func(i int) (key string, value []byte)) {
	tx := s.Begin()
	for i := range n {
		key, value := record(i)
		tx.BeginRevision(1)
		tx.put(Keys, key, value, 0)
		tx.EndRevision()
	}
	tx.Commit()
}

// TestHistoryCompressionPreservesEvents checks which chunks are compressed, and that readers, snapshots and restored stores see the
// same events either way. Each history spans several pieces of a snapshot.
func TestHistoryCompressionPreservesEvents(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random := func(size int) []byte {
		b := make([]byte, size)
		source.Read(b)
		return b
	}
	for _, c := range []struct {
		name       string
		revisions  int
		value      func() []byte
		compressed bool
	}{
		{"similar values", 3000, func() []byte {
			return append(random(4), "host=worker-17 region=eu-west-1 service=billing-exporter"...)
		}, true},
		{"random values", 1000, func() []byte { return random(256) }, false},
		{"large values", 10, func() []byte { return make([]byte, maxCompressedChunkBytes) }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := New(Options{})
			defer s.Close()
			var values [][]byte
			putRevisions(s, c.revisions, func(i int) (string, []byte) {
				values = append(values, c.value())
				return fmt.Sprint("key/", i), values[i]
			})
			restored, err := Restore(Options{}, bytes.NewReader(snapshotBytes(s)))
			if err != nil {
				t.Fatal(err)
			}
			defer restored.Close()
			for _, s := range []*Store{s, restored} {
				stored := storedHistoryBytes(s)
				if c.compressed && stored > s.closedBytes/3 {
					t.Errorf("%d bytes of history are stored in %d bytes, want at most a third", s.closedBytes, stored)
				}
				if !c.compressed && stored != s.closedBytes {
					t.Errorf("%d bytes of history are stored in %d bytes, want no compression", s.closedBytes, stored)
				}
				events, _, err := s.Since(2, c.revisions, 1<<30)
				if err != nil || len(events) != c.revisions {
					t.Fatalf("Since returned %d events, error %v, want %d events and no error", len(events), err, c.revisions)
				}
				for i, e := range events {
					if e.Record.Value != string(values[i]) {
						t.Fatalf("event %d has the value %q, want %q", i, e.Record.Value, values[i])
					}
				}
			}
		})
	}
}

// TestCostOfReadingPastRevisionStaysWithinMemoryLimit checks that a read at a past revision does not keep the decompressed history in
// memory, although each chunk changes a key in its range.
func TestCostOfReadingPastRevisionStaysWithinMemoryLimit(t *testing.T) {
	const chunks = 500
	s := New(Options{})
	defer s.Close()
	value := make([]byte, 100)
	putRevisions(s, chunks*chunkEvents, func(i int) (string, []byte) {
		if i%chunkEvents == 0 {
			return fmt.Sprint("read/", i), value
		}
		return "other", value
	})
	before := cost.LiveBytes()
	r, err := s.Read(Query{Key: "read/", End: "read0", Revision: 2})
	for done := false; !done && err == nil; {
		done, err = r.Step(1000)
	}
	if err != nil || len(r.Result().Records) != 1 {
		t.Fatalf("the read at revision 2 returned %+v, error %v, want 1 record and no error", r.Result(), err)
	}
	cost.AtMost(t, "bytes that a past read keeps for each changed key", (cost.LiveBytes()-before)/chunks, 1000)
	runtime.KeepAlive(r)
}
