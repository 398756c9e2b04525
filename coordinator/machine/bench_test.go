package machine

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/cost"
)

// startCPUTimer resets the timer. The returned function reports the CPU time since the reset.
func startCPUTimer(b *testing.B) func() {
	b.ReportAllocs()
	b.ResetTimer()
	start := cost.CPUTime()
	return func() { b.ReportMetric(float64(cost.CPUTime()-start)/float64(b.N), "cpu-ns/op") }
}

// machineWithSessions returns a machine with n sessions.
func machineWithSessions(b testing.TB, n int) *Machine {
	m := New(Limits{})
	b.Cleanup(m.Close)
	for id := 0; id < n; {
		e := (&Header{}).Append(nil)
		for range 100 {
			o := &OpenSession{TTL: 3_600_000}
			o.Nonce[0], o.Nonce[1], o.Nonce[2], o.Nonce[3] = 1, byte(id), byte(id>>8), byte(id>>16)
			e = Command{Op: o}.Append(e)
			id++
		}
		index, _ := m.Applied()
		m.Begin()
		if err := m.Apply(index+1, 1, e); err != nil {
			b.Fatal(err)
		}
		m.Commit()
	}
	return m
}

// BenchmarkClaim measures one acquire that is granted and its release, in entries of
// several sizes, by a hundred sessions on ten thousand locks.
func BenchmarkClaim(b *testing.B) {
	for _, batch := range []int{1, 16, 128} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			m := machineWithSessions(b, 100)
			var sequence [101]sessions.Sequence
			names := make([]locks.Name, 10_000)
			for i := range names {
				names[i] = locks.Name(fmt.Sprintf("job/%05d", i))
			}
			h := Header{Level: Newest, Digests: true}
			e := make([]byte, 0, 64<<10)
			acquires := make([]Acquire, batch)
			releases := make([]Release, batch)
			index, _ := m.Applied()
			n := 0
			apply := func() Output {
				index++
				m.Begin()
				if err := m.Apply(index, 1, e); err != nil {
					b.Fatal(err)
				}
				return m.Commit()
			}
			items := make([]locks.Item, batch)
			defer startCPUTimer(b)()
			for done := 0; done < b.N; done += batch {
				h.Millis++
				e = h.Append(e[:0])
				for i := range acquires {
					n++
					id := sessions.ID(1 + n%100)
					sequence[id]++
					items[i] = locks.Item{Name: names[n%len(names)]}
					acquires[i] = Acquire{Request: Request{id, sequence[id], sequence[id] - 1}, Items: items[i : i+1]}
					e = Command{Origin: 1, Request: uint64(n), Op: &acquires[i]}.Append(e)
				}
				out := apply()
				e = h.Append(e[:0])
				for i, r := range out.Results {
					c := r.Reply.Claim
					sequence[c.ID.Session]++
					q := sequence[c.ID.Session]
					releases[i] = Release{Request: Request{c.ID.Session, q, q - 1}, Name: c.Names[0], Token: c.Token}
					e = Command{Origin: 1, Request: uint64(n), Op: &releases[i]}.Append(e)
				}
				for _, r := range apply().Results {
					if r.Reply.Code != OK {
						b.Fatalf("a release got the reply %+v, want OK", r.Reply)
					}
				}
			}
		})
	}
}

// BenchmarkHandOver measures a contended lock: a release that grants the next claim in the
// queue, and a new claim of the session that released.
func BenchmarkHandOver(b *testing.B) {
	for _, batch := range []int{1, 16, 128} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			m := machineWithSessions(b, 1000)
			h := Header{Level: Newest, Digests: true}
			index, _ := m.Applied()
			e := h.Append(nil)
			sequence := make([]sessions.Sequence, 1001)
			for id := sessions.ID(1); id <= 1000; id++ {
				sequence[id] = 1
				name := locks.Name(fmt.Sprint("lock/", int(id)%batch))
				e = Command{Op: &Acquire{Request: Request{id, 1, 0}, Items: []locks.Item{{Name: name}}}}.Append(e)
			}
			index++
			m.Begin()
			_ = m.Apply(index, 1, e)
			m.Commit()
			holders := make([]*locks.Claim, batch)
			defer startCPUTimer(b)()
			for done := 0; done < b.N; done += batch {
				h.Millis++
				e = h.Append(e[:0])
				for i := range holders {
					id := sessions.ID(1 + (done+i)%1000)
					c := m.Locks().Find(locks.ClaimID{Session: id, Sequence: sequence[id]})
					if c == nil || !c.Granted() {
						continue
					}
					name := c.Names(nil)[0]
					q := sequence[id]
					e = Command{Origin: 1, Request: 1, Op: &Release{Request: Request{id, q + 1, q}, Name: name, Token: c.Token}}.Append(e)
					e = Command{
						Origin:  1,
						Request: 2,
						Op:      &Acquire{Request: Request{id, q + 2, q}, Items: []locks.Item{{Name: name}}},
					}.Append(e)
					sequence[id] += 2
				}
				index++
				m.Begin()
				_ = m.Apply(index, 1, e)
				m.Commit()
			}
		})
	}
}

// BenchmarkTick measures an entry that advances time for ten thousand sessions, with the
// keep-alives of none, a tenth or all of them.
func BenchmarkTick(b *testing.B) {
	for _, heard := range []int{0, 1000, 10_000} {
		b.Run(fmt.Sprintf("heard=%d", heard), func(b *testing.B) {
			m := machineWithSessions(b, 10_000)
			index, _ := m.Applied()
			h := Header{Elapsed: 100 * sessions.Millisecond}
			var e []byte
			defer startCPUTimer(b)()
			for i := range b.N {
				h.KeepAlives = h.KeepAlives[:0]
				for id := range heard {
					h.KeepAlives = append(h.KeepAlives, KeepAlive{sessions.ID(id*(10_000/heard) + 1), uint64(i + 1)})
				}
				e = h.Append(e[:0])
				index++
				m.Begin()
				if err := m.Apply(index, 1, e); err != nil {
					b.Fatal(err)
				}
				m.Commit()
			}
		})
	}
}

// machineWithLocks returns a machine whose sessions hold ten locks each.
func machineWithLocks(b testing.TB, n int) *Machine {
	m := machineWithSessions(b, n/10)
	for i := 0; i < n; {
		e := (&Header{Elapsed: 1}).Append(nil)
		for range 100 {
			id := sessions.ID(i%(n/10) + 1)
			e = Command{
				Op: &Acquire{
					Session: id, Sequence: sessions.Sequence(i/(n/10) + 1),
					Items: []locks.Item{{Name: locks.Name(fmt.Sprintf("held/%08d", i))}},
				},
			}.Append(e)
			i++
		}
		index, _ := m.Applied()
		m.Begin()
		if err := m.Apply(index+1, 1, e); err != nil {
			b.Fatal(err)
		}
		m.Commit()
	}
	return m
}

// snapshotBytes returns the bytes of a snapshot.
func snapshotBytes(m *Machine) []byte {
	var all []byte
	s := m.Snapshot()
	defer s.Close()
	for {
		piece, done := s.Next(nil)
		all = append(all, piece...)
		if done {
			return all
		}
	}
}

// BenchmarkRestore loads an in-memory snapshot in which a hundred thousand sessions hold a million locks.
func BenchmarkRestore(b *testing.B) {
	m := machineWithLocks(b, 1_000_000)
	all := snapshotBytes(m)
	index, term := m.Applied()
	fresh := New(Limits{})
	b.Cleanup(fresh.Close)
	b.SetBytes(int64(len(all)))
	defer startCPUTimer(b)()
	for b.Loop() {
		if err := fresh.Restore(bytes.NewReader(all), index, term); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkSnapshot takes a snapshot of a million held locks as a replica does, with one piece between two entries of 128
// requests. It reports the time that each piece adds.
func BenchmarkSnapshot(b *testing.B) {
	m := machineWithLocks(b, 1_000_000)
	index, _ := m.Applied()
	e := (&Header{}).Append(nil)
	for i := range 128 {
		e = Command{Op: &Release{Session: sessions.ID(i + 1), Name: "nobody's", Token: 1}}.Append(e)
	}
	var longest, all time.Duration
	turns := 0
	b.ResetTimer()
	for b.Loop() {
		s := m.Snapshot()
		for done := false; !done; turns++ {
			index++
			m.Begin()
			if err := m.Apply(index, 1, e); err != nil {
				b.Fatal(err)
			}
			m.Commit()
			began := time.Now()
			_, done = s.Next(nil)
			took := time.Since(began)
			longest, all = max(longest, took), all+took
		}
		s.Close()
	}
	b.ReportMetric(float64(longest.Microseconds())/1000, "ms-longest")
	b.ReportMetric(float64(all.Microseconds())/1000/float64(turns), "ms-mean")
}

// BenchmarkChurn alternately acquires and releases locks while the history is at its maximum length. In one case the
// history has more changes of each lock than its last tenures need, and in the other case fewer.
func BenchmarkChurn(b *testing.B) {
	for _, n := range []int{2_000, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			const batch = 200
			m := machineWithSessions(b, batch)
			index, _ := m.Applied()
			next, sequence := 0, sessions.Sequence(0)
			apply := func(op func(i int) Op) Output {
				e := (&Header{Level: Newest, Elapsed: 1, Millis: 1_790_000_000_000 + int64(index)}).Append(nil)
				for i := range batch {
					e = Command{Origin: 1, Request: 1, Op: op(i)}.Append(e)
				}
				index++
				m.Begin()
				if err := m.Apply(index, 1, e); err != nil {
					b.Fatal(err)
				}
				return m.Commit()
			}
			cycles := func() {
				name := func(i int) locks.Name { return locks.Name(fmt.Sprintf("lock/%06d", (next+i)%n)) }
				request := func(i int) Request {
					return Request{Session: sessions.ID(i + 1), Sequence: sequence + 1, Acked: sequence}
				}
				var tokens [batch]locks.Token
				for i, r := range apply(func(i int) Op {
					return &Acquire{Request: request(i), Items: []locks.Item{{Name: name(i)}}}
				}).Results {
					tokens[i] = r.Reply.Claim.Token
				}
				sequence++
				apply(func(i int) Op { return &Release{Request: request(i), Name: name(i), Token: tokens[i]} })
				sequence++
				next += batch
			}
			for m.Store().Revision() < 600_000 {
				cycles()
			}
			defer startCPUTimer(b)()
			for b.Loop() {
				cycles()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/batch, "ns/cycle")
		})
	}
}

// BenchmarkEnd measures the end of a session with ten thousand locks, in one revision.
func BenchmarkEnd(b *testing.B) {
	const n = 10_000
	m := machineWithSessions(b, 1)
	apply := func(op Op) Output {
		index, _ := m.Applied()
		m.Begin()
		if err := m.Apply(index+1, 1, Command{Op: op}.Append((&Header{Level: Newest}).Append(nil))); err != nil {
			b.Fatal(err)
		}
		return m.Commit()
	}
	b.ReportAllocs()
	for i := range b.N {
		b.StopTimer()
		open := &OpenSession{TTL: 3_600_000}
		open.Nonce[0], open.Nonce[1], open.Nonce[2] = 2, byte(i), byte(i>>8)
		apply(open)
		id := m.sessions.LastID()
		for q := range sessions.Sequence(n) {
			apply(&Acquire{Request: Request{id, q + 1, q}, Items: []locks.Item{{Name: locks.Name(fmt.Sprintf("held/%08d", q))}}})
		}
		b.StartTimer()
		apply(&EndSession{Session: id, Why: locks.Closed})
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/lock")
}
