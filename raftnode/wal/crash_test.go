package wal

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/tier"
)

// model is the content that a log must have after a sequence of batches.
type model struct {
	state   []byte
	base    Mark
	entries []Entry // starts at any index up to base+1
}

func (m model) lastIndex() uint64 {
	if n := len(m.entries); n > 0 {
		return m.entries[n-1].Index
	}
	return m.base.Index
}

// withBatch returns a copy of the model with the batch applied.
func (m model) withBatch(b Batch) model {
	m.entries = slices.Clone(m.entries)
	if b.State != nil {
		m.state = b.State
	}
	if b.Mark != (Mark{}) {
		m.base = b.Mark
		i := slices.IndexFunc(m.entries, func(e Entry) bool { return e.Index == b.Mark.Index })
		if i < 0 || m.entries[i].Term != b.Mark.Term {
			m.entries = nil
		}
	}
	if len(b.Entries) > 0 {
		m.entries = slices.DeleteFunc(m.entries, func(e Entry) bool { return e.Index >= b.Entries[0].Index })
		m.entries = append(m.entries, b.Entries...)
	}
	return m
}

// matches reports whether c agrees with the model. All entries after the mark must be present, and entries before the mark
// must not differ.
func (m model) matches(c loadedContents) bool {
	if !bytes.Equal(m.state, c.State) || (m.state == nil) != (c.State == nil) || m.base != (Mark{c.Base, c.BaseTerm}) {
		return false
	}
	drop := 0
	if n := len(c.Entries); n > 0 {
		if c.Entries[0].Index > m.base.Index+1 {
			return false
		}
		drop = slices.IndexFunc(m.entries, func(e Entry) bool { return e.Index == c.Entries[0].Index })
	} else {
		drop = slices.IndexFunc(m.entries, func(e Entry) bool { return e.Index > m.base.Index })
		if drop >= 0 {
			return false
		}
		drop = len(m.entries)
	}
	return drop >= 0 && equalEntries(m.entries[drop:], c.Entries)
}

// crashDriver applies random operations to a log, and tracks the states that a crash may leave.
type crashDriver struct {
	t               *testing.T
	rng             *rand.Rand
	m               *memdisk.Disk
	l               *Log
	o               Options
	possibleStates  []model // the last durable state, and every state since then
	term            uint64
	count           uint64
	backgroundTasks []func() // background work that has not run yet
}

// runRandomOp performs one random operation on the log.
func (d *crashDriver) runRandomOp() {
	if len(d.backgroundTasks) > 0 && d.rng.IntN(3) == 0 {
		for _, work := range d.backgroundTasks {
			work()
		}
		d.backgroundTasks = nil
	}
	cur := d.possibleStates[len(d.possibleStates)-1]
	switch d.rng.IntN(20) {
	case 0:
		requireNoError(d.t, d.l.Seal())
		d.possibleStates = []model{cur}
		return
	case 1:
		requireNoError(d.t, d.l.Release(cur.base.Index))
		return
	case 2:
		d.m.Ops()
		requireNoError(d.t, d.l.Close())
		d.possibleStates = []model{cur}
		l, c, err := openAndRead(d.m, testDir, d.o)
		requireNoError(d.t, err)
		d.l = l
		if !cur.matches(c) {
			d.t.Fatalf("the log has snapshot index %d, state %q and the entries %s after a clean reopen, want %d, %q and %s",
				c.Base, c.State, summarizeEntries(c.Entries), cur.base.Index, cur.state, summarizeEntries(cur.entries))
		}
		return
	}
	b := d.randomBatch(cur)
	d.possibleStates = append(d.possibleStates, cur.withBatch(b)) // from here on, the batch may survive a crash
	requireNoError(d.t, d.l.Append(b))
	if b.Sync {
		d.possibleStates = d.possibleStates[len(d.possibleStates)-1:]
	}
}

func (d *crashDriver) randomBatch(cur model) Batch {
	b := Batch{Sync: d.rng.IntN(2) == 0}
	if d.rng.IntN(3) == 0 {
		d.count++
		b.State = fmt.Appendf(nil, "state %d", d.count)
	}
	last := cur.lastIndex()
	switch d.rng.IntN(12) {
	case 0: // a snapshot from the leader, beyond the end of the log
		b.Mark = Mark{last + 1 + d.rng.Uint64N(5), d.term}
	case 1, 2: // a local snapshot
		if ahead := slices.IndexFunc(cur.entries, func(e Entry) bool { return e.Index > cur.base.Index }); ahead >= 0 {
			e := cur.entries[ahead+d.rng.IntN(len(cur.entries)-ahead)]
			b.Mark = Mark{e.Index, e.Term}
		}
	}
	cur = cur.withBatch(b)
	from := cur.lastIndex() + 1
	if d.rng.IntN(5) == 0 { // a new leader replaces the end
		d.term++
		from -= d.rng.Uint64N(from - cur.base.Index)
	}
	for i := range d.rng.Uint64N(6) {
		b.Entries = append(b.Entries, Entry{Index: from + i, Term: d.term, Data: randomBytes(d.rng, d.rng.IntN(900))})
	}
	return b
}

// TestAcknowledgedBatchesSurviveCrashAtAnyDiskOperation appends random batches, and cuts the power in several ways before every disk
// operation. The recovered log must hold all acknowledged batches, optionally followed by some later batches in order. A crash must
// never be mistaken for corruption. Some recoveries are interrupted by another crash.
func TestAcknowledgedBatchesSurviveCrashAtAnyDiskOperation(t *testing.T) {
	seeds, steps := uint64(6), 250
	if !tier.Includes(tier.Storage) {
		seeds, steps = 2, 60
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			d := &crashDriver{
				t:              t,
				rng:            rand.New(rand.NewPCG(seed, 1)),
				m:              memdisk.New(),
				o:              smallSegments,
				possibleStates: []model{{}},
				term:           1,
			}
			crash := rand.New(rand.NewPCG(seed, 2))
			if seed%2 == 1 { // The next segment is preallocated in the background, at arbitrary times.
				d.o.Background = func(work func()) { d.backgroundTasks = append(d.backgroundTasks, work) }
			}
			d.l, _ = openLog(t, d.m, d.o)
			crashes, torn := 0, 0
			d.m.SetHook(func(op memdisk.Op) error {
				if op.Kind == memdisk.OpRead || op.Kind == memdisk.OpList || op.Kind == memdisk.OpOpen {
					return nil // Nothing has changed since the previous operation.
				}
				for _, s := range []memdisk.Survival{
					memdisk.DropUnsynced(), memdisk.KeepUnsynced(), memdisk.TearLast(crash), memdisk.KeepSome(crash),
					memdisk.KeepSome(crash),
				} {
					c := d.m.Clone()
					c.Crash(s)
					crashes++
					if found := d.recoverAndCompare(c, crash, op); found.Torn > 0 {
						torn++
					}
				}
				return nil
			})
			for range steps {
				d.runRandomOp()
			}
			t.Logf("%d crashes, %d torn tails", crashes, torn)
			if torn == 0 {
				t.Fatalf("none of %d crashes left a torn tail, want at least one", crashes)
			}
		})
	}
}

// recoverAndCompare opens the log on a crashed disk, and compares the contents with the possible states.
func (d *crashDriver) recoverAndCompare(c *memdisk.Disk, rng *rand.Rand, op memdisk.Op) loadedContents {
	o := d.o
	o.Background = nil
	if rng.IntN(3) == 0 { // the recovery crashes too
		stop := c.Ops() + 1 + rng.Uint64N(12)
		c.SetHook(func(op memdisk.Op) error {
			if op.Seq >= stop {
				return memdisk.ErrCrashed
			}
			return nil
		})
		if l, _, err := Open(c, testDir, o); err == nil {
			l.file.Close()
		}
		c.SetHook(nil)
		c.Crash(memdisk.KeepSome(rng))
	}
	_, found, err := openAndRead(c, testDir, o)
	if err != nil {
		d.t.Fatalf("Open failed after a crash before %+v: %v", op, err)
	}
	if !slices.ContainsFunc(d.possibleStates, func(m model) bool { return m.matches(found) }) {
		d.t.Fatalf("after a crash before %+v, the log has snapshot index %d, state %q and the entries %s, "+
			"want the acknowledged snapshot index %d, state %q and entries %s, followed by up to %d unsynced batches",
			op, found.Base, found.State, summarizeEntries(found.Entries), d.possibleStates[0].base.Index, d.possibleStates[0].state,
			summarizeEntries(d.possibleStates[0].entries), len(d.possibleStates)-1)
	}
	// The contents that Open returned must survive another crash, and the log must accept appends.
	c.Crash(memdisk.DropUnsynced())
	l, again, err := openAndRead(c, testDir, o)
	requireNoError(d.t, err)
	if !equalEntries(again.Entries, found.Entries) {
		d.t.Fatalf("crash before %+v: a second crash left the entries %s, want %s as Open returned them",
			op, summarizeEntries(again.Entries), summarizeEntries(found.Entries))
	}
	if !bytes.Equal(again.State, found.State) {
		d.t.Fatalf("crash before %+v: a second crash left the state %q, want %q", op, again.State, found.State)
	}
	if again.Base != found.Base {
		d.t.Fatalf("crash before %+v: a second crash left the snapshot index at %d, want %d", op, again.Base, found.Base)
	}
	if rng.IntN(4) == 0 {
		checkStillAppends(d.t, c, l, o, again)
	}
	return found
}
