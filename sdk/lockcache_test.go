package sdk

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/locks"
)

var kept = KeepFor(5 * time.Second)

// use takes a lock and releases it.
func use(t *testing.T, s *Session, name string, opts ...LockOption) Token {
	t.Helper()
	l := take(t, s, name, opts...)
	want(t, "unlock", l.Unlock(t.Context()), nil)
	return l.Token()
}

// regular opens a session that has released some locks last, so that the cell lets it keep them.
func regular(t *testing.T, f *fakeCell, c *Client, names ...string) *Session {
	t.Helper()
	s := open(t, c)
	for _, name := range names {
		use(t, s, name)
	}
	f.with(func() { clear(f.applied) })
	return s
}

// locking claims a lock in the background, and returns when that waits or is done.
func locking(ctx context.Context, t *testing.T, s *Session, name string, opts ...LockOption) <-chan *Lock {
	got := make(chan *Lock, 1)
	go func() {
		l, err := s.Lock(ctx, name, opts...)
		if err != nil && ctx.Err() == nil {
			t.Errorf("lock %q: %v", name, err)
		}
		got <- l
	}()
	synctest.Wait()
	return got
}

// inCell checks how many claims hold a lock in the cell, and how many wait there.
func inCell(t *testing.T, f *fakeCell, name string, holders, waiters int) {
	t.Helper()
	synctest.Wait()
	if h, w := f.queue(name); h != holders || w != waiters {
		t.Errorf("%q has %d holders and %d waiters, want %d and %d", name, h, w, holders, waiters)
	}
}

// releases collects the releases that the cell gets.
func releases(f *fakeCell) (list func() []*api.ReleaseRequest) {
	var all []*api.ReleaseRequest
	f.with(func() {
		for _, n := range f.nodes {
			n.hook = func(r *api.Request) fault {
				if isRelease(r) {
					all = append(all, r.GetRelease())
				}
				return fault{}
			}
		}
	})
	return func() (l []*api.ReleaseRequest) {
		synctest.Wait()
		f.with(func() { l = slices.Clone(all) })
		return l
	}
}

// The client numbers its tenures from the block, claims anew when that is used up, and releases an idle lock after its time.
func TestKeptLockHasRisingTokens(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := open(t, c, WithStall(time.Second))
		first, sent := use(t, s, "a"), releases(f) // it gets no block
		for i := range Token(locks.TokenBlockSize + 3) {
			l := take(t, s, "a", kept)
			if p := l.Predecessor(); l.Token() != first+i+1 || i%locks.TokenBlockSize > 0 && (p.Token != first+i || p.Ended != ReasonReleased) {
				t.Errorf("tenure %d has token %d after %+v", i+1, l.Token(), p)
			}
			want(t, "unlock", l.Unlock(t.Context()), nil)
			want(t, "released", l.Err(), ErrReleased)
		}
		time.Sleep(5*time.Second - time.Millisecond)
		inCell(t, f, "a", 1, 0)
		time.Sleep(2 * time.Millisecond)
		inCell(t, f, "a", 0, 0)
		if r := sent(); f.count("acquire") != 3 || len(r) != 2 || Token(r[0].Token) != first+locks.TokenBlockSize || Token(r[1].Token) != first+locks.TokenBlockSize+3 {
			t.Errorf("%d claims, and the releases %v", f.count("acquire"), r)
		}
		want(t, "an idle lock does not stall", s.Err(), nil)
		if len(s.cache.byName)+len(c.sessions.blocks)+s.cache.idle.Len()+s.claims.heldCount != 0 {
			t.Errorf("left over: %+v, %v, %d held", s.cache.byName, c.sessions.blocks, s.claims.heldCount)
		}
	})
}

// After a notice the lock goes to the other session: at once, or after the present tenure and before the next one.
func TestKeptLockIsGivenBack(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s, other, began := regular(t, f, c, "idle", "a"), open(t, c), time.Now()
		use(t, s, "idle", kept)
		if take(t, other, "idle"); time.Since(began) > 0 {
			t.Errorf("an idle lock came after %v", time.Since(began))
		}

		first := take(t, s, "a", kept)
		second, third := locking(t.Context(), t, s, "a", kept), locking(t.Context(), t, s, "a", kept)
		inCell(t, f, "a", 1, 0)
		rival := locking(t.Context(), t, other, "a")
		inCell(t, f, "a", 1, 2) // the session has one place
		last := first
		for _, next := range []<-chan *Lock{rival, second, third} {
			want(t, "unlock", last.Unlock(t.Context()), nil)
			if synctest.Wait(); len(next) == 0 {
				t.Fatalf("another one is granted the lock after token %d", last.Token())
			}
			l := <-next
			if l.Token() <= last.Token() {
				t.Errorf("token %d after %d", l.Token(), last.Token())
			}
			last = l
		}
	})
}

func TestNoticeBeforeTheGrant(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s, other := regular(t, f, c, "a"), open(t, c)
		f.with(func() {
			for _, n := range f.nodes {
				n.hook = nth(1, fault{delay: 100 * time.Millisecond}, isAcquire)
			}
		})
		first, rival := locking(t.Context(), t, s, "a", kept), locking(t.Context(), t, other, "a")
		want(t, "unlock", (<-first).Unlock(t.Context()), nil)
		if synctest.Wait(); len(rival) == 0 {
			t.Error("the lock is kept although another claim waits")
		}
	})
}

// A notice could be lost without a connection, so the client grants nothing then, and keeps nothing from before.
func TestNothingIsKeptInJeopardy(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := regular(t, f, c, "asked", "idle", "busy")
		use(t, s, "asked", kept)
		use(t, s, "idle", kept)
		busy := take(t, s, "busy", kept)
		f.unplug()
		got := locking(t.Context(), t, s, "asked", kept)
		if len(got) > 0 {
			t.Error("the client has granted a lock in jeopardy")
		}
		f.plug()
		<-got
		inCell(t, f, "idle", 0, 0)
		want(t, "unlock", busy.Unlock(t.Context()), nil)
		inCell(t, f, "busy", 0, 0)
	})
}

// Calls that wait behind a tenure of their own session end as they would in the cell.
func TestWaitsWithinTheSession(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := regular(t, f, c, "a")
		held := take(t, s, "a", kept)
		_, err := s.TryLock(t.Context(), "a", kept)
		want(t, "try", err, ErrHeld)
		_, err = s.Lock(t.Context(), "a", kept, WithWait(time.Second))
		want(t, "bounded", err, ErrWaitTimedOut)
		_, err = s.Lock(within(t, time.Second), "a", kept)
		want(t, "context", err, context.DeadlineExceeded)
		_, err = s.Lock(held.Context(), "a", kept)
		want(t, "its own caller", err, ErrDeadlock)
		if n := f.count("acquire"); n != 1 {
			t.Errorf("%d claims were sent", n)
		}
		time.AfterFunc(time.Second, func() { _ = s.Close(context.Background()) })
		_, err = s.Lock(t.Context(), "a", kept)
		want(t, "closed", err, ErrSessionClosed)
		want(t, "the tenure", held.Err(), ErrSessionClosed)
	})
}

// The cell must see what the holder of another lock waits for, and must not take a later tenure for that holder.
func TestNestedWaitGoesToTheCell(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := regular(t, f, c, "a", "b")
		take(t, s, "b", kept)
		first := use(t, s, "a", kept)
		outer := take(t, s, "a", kept)
		locking(outer.Context(), t, s, "b", kept)
		inCell(t, f, "b", 1, 1)
		f.with(func() {
			sent := f.use(uint64(s.ID())).requests
			if under := sent[uint64(len(sent))].GetAcquire().GetUnder(); !slices.Equal(under, []uint64{uint64(first)}) {
				t.Errorf("it waits under %v, and the block begins with %d", under, first)
			}
		})
		want(t, "unlock", outer.Unlock(t.Context()), nil)
		inCell(t, f, "a", 0, 0)
	})
}

// Readers hold one grant together. After a notice new ones wait for the next.
func TestKeptLockOfReaders(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := regular(t, f, c, "a")
		one, two := take(t, s, "a", kept, Shared()), take(t, s, "a", kept, Shared())
		writer := locking(t.Context(), t, open(t, c), "a")
		late, later := locking(t.Context(), t, s, "a", kept, Shared()), locking(t.Context(), t, s, "a", kept, Shared())
		want(t, "unlock", one.Unlock(t.Context()), nil)
		inCell(t, f, "a", 1, 2)
		want(t, "the other reader", two.Err(), nil)
		want(t, "unlock", two.Unlock(t.Context()), nil)
		w := <-writer
		if len(late) > 0 {
			t.Error("a reader beside the writer")
		}
		want(t, "unlock", w.Unlock(t.Context()), nil)
		if a, b := <-late, <-later; a.Token() <= w.Token() || b.Token() != a.Token()+1 {
			t.Errorf("the tokens %d and %d after %d", a.Token(), b.Token(), w.Token())
		}
		inCell(t, f, "a", 2, 0) // the cell lets a session keep only what it has released last
	})
}

// Without a block, as from an older server, locks work as without the option.
func TestKeepForWithoutABlock(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.with(func() { f.released = true })
		s := regular(t, f, c, "a")
		w := take(t, s, "a", kept)
		readers := []<-chan *Lock{locking(t.Context(), t, s, "a", kept, Shared()), locking(t.Context(), t, s, "a", kept, Shared())}
		want(t, "unlock", w.Unlock(t.Context()), nil)
		inCell(t, f, "a", 2, 0)
		for _, r := range readers {
			want(t, "unlock", (<-r).Unlock(t.Context()), nil)
		}
		inCell(t, f, "a", 0, 0)
	})
}

// A broken lock ends its delay when nothing runs under it: at once if it is idle, and otherwise after its last reader.
func TestBrokenKeptLockEndsItsDelay(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s, sent, delay := regular(t, f, c, "idle", "a"), releases(f), WithLockDelay(time.Minute)
		use(t, s, "idle", kept, delay)
		f.with(func() { f.breakLock("idle", "a test") })
		if r := sent(); len(r) != 1 || !r[0].Ended {
			t.Errorf("after the break of an idle lock: %v", r)
		}
		readers := []*Lock{take(t, s, "a", kept, delay, Shared()), take(t, s, "a", kept, delay, Shared())}
		f.with(func() { f.breakLock("a", "a test") })
		for i, l := range readers {
			<-l.Done()
			want(t, "lost", l.Err(), ErrBroken)
			want(t, "end delay", l.EndDelay(t.Context()), nil)
			if r := sent(); len(r) != 1+i {
				t.Errorf("after %d of 2 readers have stopped: %v", i+1, r)
			}
		}
	})
}

func TestOtherOptionsClaimAnew(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := regular(t, f, c, "a")
		for i, opt := range []LockOption{kept, Shared(), WithLockDelay(time.Second), WithLockLabels(map[string]string{"k": "v"})} {
			use(t, s, "a", kept, opt)
			if use(t, s, "a", kept, opt); f.count("acquire") != i+1 {
				t.Errorf("%d claims for %d sets of options", f.count("acquire"), i+1)
			}
		}
		for _, opts := range [][]LockOption{
			{kept, And("b")}, {kept, Or("b")}, {kept, Permits(1, 2)}, {kept, AtLeast(time.Second)}, {kept, AtMost(time.Second)},
			{KeepFor(-1)}, {KeepFor(MaxKeepFor + 1)}, {And("b"), Or("c")}, {Or("a")},
		} {
			_, err := s.Lock(t.Context(), "a", opts...)
			want(t, "options", err, ErrInvalid)
		}
	})
}

func TestOnlyTheNewestIdleLocksAreKept(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := open(t, c)
		for i := range maxIdleCachedLocks + 1 {
			use(t, s, fmt.Sprint(i))
			if use(t, s, fmt.Sprint(i), kept); i == 1 {
				use(t, s, "0", kept)
			}
		}
		inCell(t, f, "0", 1, 0)
		inCell(t, f, "1", 0, 0)
	})
}

// A server that ignores Or would grant all locks.
func TestOrOnAnOlderServer(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.with(func() { f.released = true })
		s := open(t, c)
		take(t, s, "c")
		for _, other := range []string{"b", "c"} { // granted, and queued
			_, err := s.Lock(t.Context(), "a", Or(other))
			want(t, "lock", err, ErrNotEnabled)
			inCell(t, f, "a", 0, 0)
		}
	})
}
