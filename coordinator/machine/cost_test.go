package machine

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"runtime"
	"testing"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/cost"
)

// The limits on allocations and bytes of frequent requests. A change that needs more must give the reason here, and a
// change that needs less should lower the limit. Benchmarks measure times.
const (
	allocsOfCycle     = 10.6 // an acquire that is granted, and its release
	allocsOfHandOver  = 10.2 // a release that grants the next claim, and a new claim in the queue, in one entry
	allocsOfKeepAlive = 0.1  // a keep-alive
	allocsOfOpening   = 6.9  // opening a session and adding its row, for any number of sessions
	allocsOfRestored  = 7.6  // a held lock from a snapshot, with a tenth of its session
	allocsOfPiece     = 13.5 // 64 KiB of a snapshot, read into reused memory in three transactions
	bytesOfSession    = 428  // the memory of an idle session, with its deadline entry
	bytesOfAcquire    = 44   // in the log, with a name of 12 bytes
)

// entryApplier applies consecutive entries to a machine.
type entryApplier struct {
	m     *Machine
	index uint64
	entry []byte
	h     Header
}

func (a *entryApplier) applyEntry(t *testing.T) Output {
	a.index++
	a.m.Begin()
	if err := a.m.Apply(a.index, 1, a.entry); err != nil {
		t.Fatal(err)
	}
	return a.m.Commit()
}

func newEntryApplier(t *testing.T, n int) *entryApplier {
	a := &entryApplier{m: New(Limits{})}
	t.Cleanup(func() { a.m.Close() })
	for id := 0; id < n; {
		a.entry = a.h.Append(a.entry[:0])
		for range min(100, n-id) {
			o := &OpenSession{TTL: 3_600_000}
			o.Nonce[0], o.Nonce[1], o.Nonce[2] = byte(id), byte(id>>8), 1
			a.entry = Command{Op: o}.Append(a.entry)
			id++
		}
		a.applyEntry(t)
	}
	return a
}

func TestCostOfAcquireAndReleaseStaysWithinAllocationLimit(t *testing.T) {
	const batch = 128
	a := newEntryApplier(t, batch)
	var acquires [batch]Acquire
	var releases [batch]Release
	items := make([]locks.Item, batch)
	for i := range items {
		items[i].Name = locks.Name(fmt.Sprintf("job/%08d", i))
	}
	sequence := sessions.Sequence(0)
	size := 0
	cycle := func() {
		a.entry = a.h.Append(a.entry[:0])
		before := len(a.entry)
		for i := range acquires {
			acquires[i] = Acquire{Request: Request{sessions.ID(i + 1), sequence + 1, sequence}, Items: items[i : i+1]}
			a.entry = Command{Origin: 1 << 60, Request: 1 << 40, Op: &acquires[i]}.Append(a.entry)
		}
		size = (len(a.entry) - before) / batch
		out := a.applyEntry(t)
		if len(out.Results) != batch {
			t.Fatalf("the entry of acquires has %d results, want %d", len(out.Results), batch)
		}
		a.entry = a.h.Append(a.entry[:0])
		for i, r := range out.Results {
			releases[i] = Release{
				Request: Request{sessions.ID(i + 1), sequence + 2, sequence + 1},
				Name:    items[i].Name,
				Token:   r.Reply.Claim.Token,
			}
			a.entry = Command{Origin: 1 << 60, Request: 1 << 40, Op: &releases[i]}.Append(a.entry)
		}
		for _, r := range a.applyEntry(t).Results {
			if r.Reply.Code != OK {
				t.Fatalf("a release got the reply %+v, want OK", r.Reply)
			}
		}
		sequence += 2
	}
	revision := a.m.Store().Revision()
	allocs := testing.AllocsPerRun(50, cycle) / batch
	cost.AtMost(t, "allocations of a cycle", allocs, allocsOfCycle)
	cost.AtMost(t, "bytes of an acquire in the log", float64(size), bytesOfAcquire)
	cost.AtMost(t, "revisions of a cycle", float64(a.m.Store().Revision()-revision)/51/batch, 2)
}

func TestCostOfLockHandOverStaysWithinAllocationAndRevisionLimits(t *testing.T) {
	a := newEntryApplier(t, 64)
	a.entry = a.h.Append(a.entry[:0])
	for id := range sessions.ID(64) {
		a.entry = Command{Op: &Acquire{Request: Request{id + 1, 1, 0}, Items: []locks.Item{{Name: "contended"}}}}.Append(a.entry)
	}
	a.applyEntry(t)
	n := sessions.ID(0)
	items := []locks.Item{{Name: "contended"}}
	var release Release
	var acquire Acquire
	revision := a.m.Store().Revision()
	allocs := testing.AllocsPerRun(640, func() {
		id, round := n%64+1, sessions.Sequence(n/64)
		c := a.m.Locks().Find(locks.ClaimID{Session: id, Sequence: 1 + 2*round})
		if c == nil || !c.Granted() {
			t.Fatalf("session %d has the lock request %+v, want a granted one", id, c)
		}
		release = Release{Request: Request{id, 2 + 2*round, 1 + 2*round}, Name: "contended", Token: c.Token}
		acquire = Acquire{Request: Request{id, 3 + 2*round, 1 + 2*round}, Items: items}
		a.entry = a.h.Append(a.entry[:0])
		a.entry = Command{Origin: 1, Request: 1, Op: &release}.Append(a.entry)
		a.entry = Command{Origin: 1, Request: 2, Op: &acquire}.Append(a.entry)
		if out := a.applyEntry(t); len(out.Events) != 1 || out.Events[0].Kind != ClaimGranted {
			t.Fatalf("a hand-over produced the events %+v, want one ClaimGranted", out.Events)
		}
		n++
	})
	cost.AtMost(t, "allocations of a hand-over", allocs, allocsOfHandOver)
	cost.AtMost(t, "revisions of a hand-over", float64(a.m.Store().Revision()-revision)/641, 1)
}

func TestCostOfKeepAlivesStaysWithinAllocationLimit(t *testing.T) {
	const n = 10_000
	a := newEntryApplier(t, n)
	beat := uint64(0)
	revision := a.m.Store().Revision()
	allocs := testing.AllocsPerRun(5, func() {
		beat++
		a.h = Header{Elapsed: 1}
		for id := range sessions.ID(n) {
			a.h.KeepAlives = append(a.h.KeepAlives, KeepAlive{Session: id + 1, Number: beat})
		}
		a.entry = a.h.Append(a.entry[:0])
		if out := a.applyEntry(t); len(out.Events) != n {
			t.Fatalf("the keep-alives produced %d events, want %d", len(out.Events), n)
		}
	}) / n
	cost.AtMost(t, "allocations of a keep-alive", allocs, allocsOfKeepAlive)
	if a.m.Store().Revision() != revision {
		t.Errorf("after keep-alives the revision is %d, want the unchanged %d", a.m.Store().Revision(), revision)
	}
}

// TestCostOfOpeningSessionDoesNotGrowWithNumberOfSessions checks that opening a session costs the same with a hundred and with ten thousand
// other sessions.
func TestCostOfOpeningSessionDoesNotGrowWithNumberOfSessions(t *testing.T) {
	const batch = 100
	for _, others := range []int{100, 10_000} {
		a := newEntryApplier(t, others)
		a.h = Header{Level: Newest}
		n := uint32(0)
		revision := a.m.Store().Revision()
		allocs := testing.AllocsPerRun(20, func() {
			a.entry = a.h.Append(a.entry[:0])
			for range batch {
				n++
				o := &OpenSession{TTL: 3_600_000}
				binary.BigEndian.PutUint32(o.Nonce[8:], n)
				a.entry = Command{Origin: 1, Request: 1, Op: o}.Append(a.entry)
			}
			if out := a.applyEntry(t); len(out.Results) != batch || out.Results[batch-1].Reply.Session == 0 {
				t.Fatalf("opening sessions returned %+v, want %d results, the last with a session", out.Results, batch)
			}
		}) / batch
		cost.AtMost(t, fmt.Sprintf("allocations of opening a session beside %d others", others), allocs, allocsOfOpening)
		if a.m.Store().Revision() != revision {
			t.Errorf("after opening sessions the revision is %d, want the unchanged %d", a.m.Store().Revision(), revision)
		}
	}
}

func TestCostOfSnapshotRestoreStaysWithinAllocationLimit(t *testing.T) {
	const n = 10_000
	m := machineWithLocks(t, n)
	all := snapshotBytes(m)
	index, term := m.Applied()
	fresh := New(Limits{})
	t.Cleanup(fresh.Close)
	allocs := testing.AllocsPerRun(3, func() {
		if err := fresh.Restore(bytes.NewReader(all), index, term); err != nil {
			t.Fatal(err)
		}
	}) / n
	cost.AtMost(t, "allocations of a lock that is restored", allocs, allocsOfRestored)
}

func TestCostOfSnapshotStaysWithinAllocationLimit(t *testing.T) {
	m := machineWithLocks(t, 10_000)
	buf := make([]byte, 0, 128<<10)
	pieces := 0
	allocs := testing.AllocsPerRun(3, func() {
		pieces = 0
		s := m.Snapshot()
		defer s.Close()
		for done := false; !done; pieces++ {
			_, done = s.Next(buf)
		}
	})
	if pieces < 10 {
		t.Fatalf("the snapshot has %d chunks, want at least 10", pieces)
	}
	cost.AtMost(t, "allocations of a piece of a snapshot", allocs/float64(pieces), allocsOfPiece)
}

// TestCostOfIdleSessionStaysWithinMemoryLimit measures the memory of ten thousand sessions without claims, after one entry
// with keep-alives of all, as a client with many sessions sends them.
func TestCostOfIdleSessionStaysWithinMemoryLimit(t *testing.T) {
	const n = 10_000
	live := func() float64 {
		runtime.GC()
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return float64(s.HeapAlloc)
	}
	empty := live()
	a := newEntryApplier(t, n)
	for beat := range uint64(3) {
		a.h = Header{Elapsed: 1}
		for id := range sessions.ID(n) {
			a.h.KeepAlives = append(a.h.KeepAlives, KeepAlive{Session: id + 1, Number: beat + 1})
		}
		a.entry = a.h.Append(nil)
		a.applyEntry(t)
	}
	for range 2 { // small entries follow, which need smaller buffers
		a.h = Header{Elapsed: 1}
		a.entry = a.h.Append(nil)
		a.applyEntry(t)
	}
	cost.AtMost(t, "bytes of an idle session", (live()-empty)/n, bytesOfSession)
	runtime.KeepAlive(a)
}
