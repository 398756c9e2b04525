package machine

import (
	"bytes"
	"errors"
	"runtime"
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"pgregory.net/rapid"
)

// fuzzSeeds returns well-formed entries with commands of all kinds.
func fuzzSeeds() (entries, commands [][]byte) {
	for i := range 40 {
		w := rapid.Custom(func(t *rapid.T) [][]byte {
			w := newEntryGenerator(t)
			var l [][]byte
			for range 6 {
				h := w.drawHeader()
				b := h.Append(nil)
				for range 4 {
					c := Command{Origin: 1, Request: 2, Op: w.drawOp()}.Append(nil)
					b = append(b, c...)
					commands = append(commands, c[4:])
				}
				l = append(l, b)
			}
			return l
		}).Example(i)
		entries = append(entries, w...)
	}
	return entries, commands
}

// FuzzApply checks that no entry causes a panic or breaks an invariant, and that two state machines produce the same
// results. Only an unknown feature level is an error. A run of zero bytes separates the entries in the input.
func FuzzApply(f *testing.F) {
	entries, _ := fuzzSeeds()
	for i := range entries {
		f.Add(bytes.Join(entries[i:min(i+4, len(entries))], separator))
	}
	f.Add([]byte{2, 0, 0})
	m := New(testLimits(20_000))
	defer m.Close()
	valid := Command{Origin: 1, Request: 1, Op: &OpenSession{Nonce: sessions.Nonce{3}, TTL: 1000}}.Append((&Header{}).Append(nil))
	f.Add(valid)
	m.Begin()
	err := m.Apply(1, 1, valid)
	out := m.Commit()
	if err != nil {
		f.Fatalf("applying the valid seed: %v", err)
	}
	if len(out.Results) != 1 || out.Results[0].Reply.Session == 0 {
		f.Fatalf("the valid seed has the results %+v, want one opened session", out.Results)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) > 1<<16 {
			return
		}
		log := bytes.Split(data, separator)
		a, b := New(testLimits(20_000)), New(testLimits(20_000))
		defer a.Close()
		defer b.Close()
		open := (&Header{}).Append(nil)
		open = Command{Op: &OpenSession{Nonce: sessions.Nonce{1}, TTL: 1000}}.Append(open)
		open = Command{Op: &OpenSession{Nonce: sessions.Nonce{2}, TTL: 5000}}.Append(open)
		log = append([][]byte{open}, log...)
		b.Begin()
		var said, said2 []string
		for i, e := range log {
			a.Begin()
			err := a.Apply(uint64(i+1), 1, e)
			said = append(said, formatOutput(a.Commit())...)
			if err2 := b.Apply(uint64(i+1), 1, e); (err == nil) != (err2 == nil) {
				t.Fatalf("entry %d: one replica returned the error %v and the other %v, want both to fail or neither", i+1, err, err2)
			}
			if err != nil {
				if !errors.Is(err, ErrLevel) {
					t.Fatalf("entry %d: Apply = %v, want nil or ErrLevel", i+1, err)
				}
				known := Level(e[0]) <= Newest && Level(e[0]) >= Oldest
				if known && !errors.Is(err, record.ErrField) {
					t.Fatalf("entry %d of the known level %d: Apply = %v, want nil or ErrField", i+1, e[0], err)
				}
				b.Commit()
				return
			}
		}
		said2 = formatOutput(b.Commit())
		if !slices.Equal(groupByKind(said), groupByKind(said2)) {
			t.Fatalf("the replicas' outputs differ. Entry by entry:\n%q\nin one batch:\n%q", said, said2)
		}
		if a.Store().Hash() != b.Store().Hash() {
			t.Fatal("two replicas have different state hashes after the same entries")
		}
		if err := a.Check(); err != nil {
			t.Fatal(err)
		}
	})
}

var separator = []byte("\xffnext\xff")

// FuzzDecode checks that a decodable command keeps its fields when it is encoded and decoded again, and that decoding uses
// memory in proportion to the command's size.
func FuzzDecode(f *testing.F) {
	_, commands := fuzzSeeds()
	for _, c := range commands {
		f.Add(c)
	}
	if !slices.ContainsFunc(commands, func(c []byte) bool {
		_, err := Decode(c)
		return err == nil
	}) {
		f.Fatal("no seed is a valid command")
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		checkMemory(t, len(data), func() {
			c, err := Decode(data)
			if err != nil {
				return
			}
			again := c.Append(nil)
			one, _, err := Split(again)
			if err != nil {
				return // the encoded command exceeds the size limit
			}
			d, err := Decode(one)
			if err != nil || !bytes.Equal(d.Append(nil), again) {
				t.Fatalf("encoding and decoding %+v returned %+v, error %v, want the same command and no error", c, d, err)
			}
		})
	})
}

// waitingClaimRow returns the stored row of a claim that waits for a lock. Short random logs rarely leave a claim waiting.
func waitingClaimRow(tb testing.TB) (row []byte) {
	m := New(testLimits(0))
	defer m.Close()
	apply := func(op Op) Reply {
		index, _ := m.Applied()
		m.Begin()
		if err := m.Apply(index+1, 1, Command{Origin: 1, Request: 1, Op: op}.Append((&Header{}).Append(nil))); err != nil {
			tb.Fatal(err)
		}
		return m.Commit().Results[0].Reply
	}
	for nonce := range byte(2) {
		session := apply(&OpenSession{Nonce: sessions.Nonce{nonce + 1}, TTL: 1000}).Session
		apply(&Acquire{Session: session, Sequence: 1, Items: []locks.Item{{Name: "a"}}})
	}
	m.Store().Rows(tableClaim, nil, func(_, value string) bool {
		row = []byte(value)
		return false
	})
	return row
}

// FuzzRecords checks that decoding a row or a record of the store never panics.
func FuzzRecords(f *testing.F) {
	w := rapid.Custom(func(t *rapid.T) [][]byte {
		m := New(testLimits(0))
		defer m.Close()
		w := newEntryGenerator(t)
		var l [][]byte
		for i := range 30 {
			m.Begin()
			if m.Apply(uint64(i+1), 1, w.drawEntry()) != nil {
				break
			}
			m.Commit()
			m.Store().Visit(store.Query{Space: store.Locks, End: store.Everything}, func(r store.Record) bool {
				l = append(l, []byte(r.Value))
				return true
			})
			for _, table := range []store.Table{tableSession, tableClaim, tableMeta} {
				m.Store().Rows(table, nil, func(_, row string) bool {
					l = append(l, []byte(row))
					return true
				})
			}
		}
		return l
	}).Example(1)
	w = append(w, waitingClaimRow(f))
	for _, b := range w {
		f.Add(b)
	}
	p := Reply{
		Code:    Held,
		Message: "m",
		Labels:  sessions.Labels{{Key: "a", Value: "b"}},
		Txn:     &store.TxnResult{Results: []store.OpResult{{Put: &store.PutResult{}}}},
	}
	for l := Oldest; l <= Newest; l++ {
		f.Add(p.append(nil, l))
	}
	for name, read := range map[string]func([]byte) error{
		"lock": func(b []byte) error {
			_, err := locks.ReadRecord(b)
			return err
		},
		"session": func(b []byte) error { return sessions.NewTable(10).Restore(1, b) },
		"claim": func(b []byte) error {
			return locks.NewRestorer(locks.NewTable(locks.Limits{}, new(locks.Token)), 0).Claim(1, b)
		},
	} {
		if !slices.ContainsFunc(w, func(b []byte) bool { return read(b) == nil }) {
			f.Fatalf("no fuzz seed decodes as a stored %s record, want at least one", name)
		}
	}
	if _, _, err := readReply(p.append(nil, Newest)); err != nil {
		f.Fatalf("decoding the valid reply seed: %v", err)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		checkMemory(t, len(data), func() {
			_, _ = locks.ReadRecord(data)
			_, _, _ = readReply(data)
			_, _, _ = ReadHeader(data)
			_ = sessions.NewTable(10).Restore(1, data)
			_ = locks.NewRestorer(locks.NewTable(locks.Limits{}, new(locks.Token)), 0).Claim(1, data)
		})
		rec, err := locks.ReadRecord(data)
		if err != nil || len(rec.Holders) == 0 {
			return
		}
		var token locks.Token
		table := locks.NewTable(locks.Limits{}, &token)
		r := locks.NewRestorer(table, 0)
		if r.Lock("a", data) == nil {
			_ = r.Finish(1 << 63)
		}
	})
}

// checkMemory compares the bytes that f allocates with the size of its input.
func checkMemory(t *testing.T, size int, f func()) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > uint64(200*size+128<<10) {
		t.Fatalf("%d bytes of input allocated %d bytes, want at most 200 times the input plus 128 KiB", size, used)
	}
}
