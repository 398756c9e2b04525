package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"
)

// newFilledStore returns a store with n records of 150 bytes, and the keys of the records.
func newFilledStore(b testing.TB, n int) (*Store, []string) {
	s := New(Options{})
	b.Cleanup(s.Close)
	keys := make([]string, n)
	value := bytes.Repeat([]byte("v"), 150)
	for i := 0; i < n; {
		tx := s.Begin()
		for j := 0; j < 200 && i < n; j, i = j+1, i+1 {
			keys[i] = fmt.Sprintf("lock/%09d", i)
			tx.BeginRevision(1)
			tx.put(Locks, keys[i], value, 0)
			tx.EndRevision()
		}
		tx.Commit()
	}
	return s, keys
}

// BenchmarkPut measures a put of an existing record. Each put has its own revision, and the puts are batched.
func BenchmarkPut(b *testing.B) {
	for _, n := range []int{1000, 1_000_000} {
		for _, batch := range []int{1, 16, 200} {
			b.Run(fmt.Sprintf("records=%d/batch=%d", n, batch), func(b *testing.B) {
				if testing.Short() && n > 1000 {
					b.Skip("short")
				}
				s, keys := newFilledStore(b, n)
				value := bytes.Repeat([]byte("w"), 150)
				b.ReportAllocs()
				b.ResetTimer()
				for i := 0; i < b.N; {
					tx := s.Begin()
					for j := 0; j < batch && i < b.N; j, i = j+1, i+1 {
						tx.BeginRevision(1)
						tx.Put(Locks, keys[i*7919%n], value, 0)
						tx.EndRevision()
					}
					tx.Commit()
				}
			})
		}
	}
}

func BenchmarkSetRow(b *testing.B) {
	s, _ := newFilledStore(b, 1000)
	key, value := make([]byte, 16), make([]byte, 100)
	b.ReportAllocs()
	for i := 0; b.Loop(); {
		tx := s.Begin()
		for j := 0; j < 200; j, i = j+1, i+1 {
			binary.BigEndian.PutUint64(key, uint64(i%1000))
			tx.Set('s', key, value)
		}
		tx.Commit()
		b.ReportMetric(200, "rows/op")
	}
}

func BenchmarkGet(b *testing.B) {
	s, keys := newFilledStore(b, 1000)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if _, ok := s.Get(Locks, keys[i%len(keys)]); !ok {
			b.Fatalf("Get did not find the key %q", keys[i%len(keys)])
		}
	}
}

func BenchmarkRange100(b *testing.B) {
	s, keys := newFilledStore(b, 10_000)
	b.ReportAllocs()
	for b.Loop() {
		r, err := s.Range(Query{Space: Locks, Key: keys[1000], End: keys[1100]})
		if err != nil || len(r.Records) != 100 {
			b.Fatalf("Range returned %d records, error %v, want 100 records and no error", len(r.Records), err)
		}
	}
}

// BenchmarkVisit iterates over a million records.
func BenchmarkVisit(b *testing.B) {
	if testing.Short() {
		b.Skip("short")
	}
	s, _ := newFilledStore(b, 1_000_000)
	for b.Loop() {
		n := 0
		s.Visit(Query{Space: Locks, Key: "l", End: Everything}, func(Record) bool {
			n++
			return true
		})
		if n != 1_000_000 {
			b.Fatalf("Visit saw %d records, want 1,000,000", n)
		}
	}
}

func BenchmarkPastRange(b *testing.B) {
	s, keys := newFilledStore(b, 10_000)
	b.ReportAllocs()
	for b.Loop() {
		r, err := s.Range(Query{Space: Locks, Key: keys[0], End: keys[100], Revision: 1001})
		if err != nil || len(r.Records) != 100 {
			b.Fatalf("Range at a past revision returned %d records, error %v, want 100 records and no error", len(r.Records), err)
		}
	}
}

func BenchmarkSince100(b *testing.B) {
	s, _ := newFilledStore(b, 10_000)
	b.ReportAllocs()
	for b.Loop() {
		e, _, err := s.Since(5000, 100, 1<<20)
		if err != nil || len(e) != 100 {
			b.Fatalf("Since returned %d events, error %v, want 100 events and no error", len(e), err)
		}
	}
}

// BenchmarkSnapshot walks a million records and their history.
func BenchmarkSnapshot(b *testing.B) {
	if testing.Short() {
		b.Skip("short")
	}
	s, _ := newFilledStore(b, 1_000_000)
	buf := make([]byte, 0, 128<<10)
	b.ReportAllocs()
	for b.Loop() {
		w := s.Snapshot()
		for {
			_, done := w.Next(buf)
			if done {
				break
			}
		}
		w.Close()
	}
}

func BenchmarkRestore(b *testing.B) {
	if testing.Short() {
		b.Skip("short")
	}
	s, _ := newFilledStore(b, 1_000_000)
	all := snapshotBytes(s)
	b.SetBytes(int64(len(all)))
	b.ReportAllocs()
	for b.Loop() {
		r, err := Restore(Options{}, bytes.NewReader(all))
		if err != nil {
			b.Fatal(err)
		}
		r.Close()
	}
}

// snapshotBytes returns a complete snapshot of the store.
func snapshotBytes(s *Store) []byte {
	w := s.Snapshot()
	defer w.Close()
	var all []byte
	for {
		piece, done := w.Next(nil)
		all = append(all, piece...)
		if done {
			return all
		}
	}
}

// BenchmarkChurn creates a row with a scattered key, and deletes the oldest row.
func BenchmarkChurn(b *testing.B) {
	for _, live := range []int{256, 200_000} {
		b.Run(fmt.Sprint("rows=", live), func(b *testing.B) {
			s, _ := newFilledStore(b, 1000)
			buf, value := make([]byte, 8), make([]byte, 100)
			key := func(i int) []byte { return binary.BigEndian.AppendUint64(buf[:0], uint64(i)*0x9e3779b97f4a7c15) }
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				tx := s.Begin()
				tx.Set('c', key(i), value)
				tx.Unset('c', key(i-live))
				tx.Commit()
			}
		})
	}
}
