package sdk_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/sdk"
)

// The tests of this file run the client against the real server.

// realCluster is a cluster of real servers at the newest feature level.
type realCluster struct {
	*conchtest.Cluster
	t   testing.TB
	ctx context.Context
}

func newRealCluster(t testing.TB, opts ...conchtest.Option) realCluster {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	t.Cleanup(cancel)
	c := realCluster{conchtest.New(t, opts...), t, ctx}
	client := c.Client()
	c.waitUntil("level 4", func() bool {
		s, err := client.Status(ctx)
		return err == nil && s.Level >= 4
	})
	return c
}

func (c realCluster) waitUntil(what string, holds func() bool) {
	c.t.Helper()
	for !holds() {
		select {
		case <-time.After(2 * time.Millisecond):
		case <-c.ctx.Done():
			c.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (c realCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// newSession opens a session with a new client.
func (c realCluster) newSession(opts ...sdk.SessionOption) (*sdk.Client, *sdk.Session) {
	c.t.Helper()
	client := c.Client()
	s, err := client.NewSession(c.ctx, append(opts, sdk.WithTTL(testenv.Timeout))...)
	c.must(err)
	return client, s
}

func (c realCluster) mustLock(s *sdk.Session, name string, opts ...sdk.LockOption) *sdk.Lock {
	c.t.Helper()
	l, err := s.Lock(c.ctx, name, opts...)
	c.must(err)
	return l
}

// lockInBackground requests a lock, and returns when the cell has queued the claim.
func (c realCluster) lockInBackground(
	ctx context.Context, client *sdk.Client, s *sdk.Session, name string, opts ...sdk.LockOption,
) <-chan *sdk.Lock {
	got := make(chan *sdk.Lock, 1)
	go func() {
		l, _ := s.Lock(ctx, name, opts...)
		got <- l
	}()
	c.waitUntil("the claim", func() bool {
		info, err := client.ShowLock(c.ctx, name)
		return err == nil && info.WaiterCount > 0
	})
	return got
}

// cacheLock makes a session cache a lock, and returns the first tenure of the cached grant.
func (c realCluster) cacheLock(s *sdk.Session, name string) *sdk.Lock {
	c.t.Helper()
	c.must(c.mustLock(s, name, keepLong).Unlock(c.ctx))
	return c.mustLock(s, name, keepLong)
}

var keepLong = sdk.KeepFor(sdk.MaxKeepFor)

func TestOr(t *testing.T) {
	c := newRealCluster(t)
	client, s := c.newSession()
	first, second := c.mustLock(s, "gpu1", sdk.Or("gpu0")), c.mustLock(s, "gpu1", sdk.Or("gpu0"))
	if first.Name() != "gpu0" || second.Name() != "gpu1" || len(first.Names()) != 1 {
		t.Errorf("got %q and %q", first.Names(), second.Names())
	}
	if _, err := s.TryLock(c.ctx, "gpu0", sdk.Or("gpu1")); !errors.Is(err, sdk.ErrHeld) {
		t.Errorf("try: %v", err)
	}
	// The caller holds one of the two locks, and can still be granted the other lock.
	third := c.lockInBackground(first.Context(), client, s, "gpu0", sdk.Or("gpu1"))
	c.must(second.Unlock(c.ctx))
	l := <-third
	if info, err := client.ShowLock(c.ctx, "gpu0"); l.Name() != "gpu1" || err != nil || info.WaiterCount != 0 {
		t.Errorf("got %q, and gpu0 is %+v, %v", l.Name(), info, err)
	}
	c.must(l.Unlock(c.ctx))
	c.must(client.Do(c.ctx, "gpu0", func(ctx context.Context, token sdk.Token) error {
		if l, ok := sdk.HeldLock(ctx); !ok || l.Name() != "gpu1" || l.Token() != token {
			t.Errorf("the lock of the context is %v", l)
		}
		return nil
	}, sdk.Or("gpu1")))
}

func TestDeadlock(t *testing.T) {
	c := newRealCluster(t)
	client, importer := c.newSession()
	_, exporter := c.newSession(sdk.WithLabels(map[string]string{"job": "export"}))
	c.must(c.cacheLock(importer, "a").Unlock(c.ctx))
	a, b := c.mustLock(importer, "a", keepLong), c.mustLock(exporter, "b")
	got := c.lockInBackground(b.Context(), client, exporter, "a")

	info, err := client.ShowLock(c.ctx, "b")
	c.must(err)
	if w := info.Holders[0].Waits; len(w) != 1 || w[0].Names[0] != "a" || !w[0].Under {
		t.Errorf("the holder of b waits for %+v", w)
	}
	_, err = importer.Lock(a.Context(), "b")
	var refusal *sdk.Error
	if !errors.Is(err, sdk.ErrDeadlock) || !errors.As(err, &refusal) || len(refusal.Circle) != 2 ||
		refusal.Circle[0].Session != exporter.ID() {
		t.Fatalf("the claim that closes the circle: %v", err)
	}
	for _, part := range []string{
		fmt.Sprintf(`lock "b": deadlock: "b" (held by session %d, `, exporter.ID()), "job=export", `) -> "a" (held by the caller)`,
	} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%v\nlacks %s", err, part)
		}
	}
	_, child := c.newSession()
	if _, err := child.Lock(c.ctx, "b", sdk.Under(b.Token())); !errors.Is(err, sdk.ErrDeadlock) {
		t.Errorf("under the grant of another process: %v", err)
	}
	c.must(a.Unlock(c.ctx))
	if <-got == nil {
		t.Error("the other caller does not go on")
	}
}

func TestValueOfALock(t *testing.T) {
	c := newRealCluster(t)
	client, s := c.newSession()
	_, next := c.newSession()
	l := c.cacheLock(s, "import")
	c.must(l.Proclaim(c.ctx, []byte("row 100")))
	if err := l.Proclaim(c.ctx, make([]byte, sdk.MaxLockValue+1)); !errors.Is(err, sdk.ErrInvalid) {
		t.Errorf("a large value: %v", err)
	}
	c.must(l.Unlock(c.ctx))
	l = c.mustLock(s, "import", keepLong)
	if string(l.Predecessor().Value) != "row 100" {
		t.Errorf("the next tenure of the session finds %+v", l.Predecessor())
	}
	c.must(l.Proclaim(c.ctx, []byte("row 200")))
	if info, err := client.ShowLock(c.ctx, "import"); err != nil || string(info.Holders[0].Value) != "row 200" {
		t.Errorf("%+v, %v", info, err)
	}
	c.must(client.EndSession(c.ctx, s.ID(), "dead"))
	reader := c.mustLock(next, "import", sdk.Shared())
	if p := reader.Predecessor(); string(p.Value) != "row 200" || p.Ended != sdk.ReasonEnded {
		t.Errorf("the next holder finds %+v", p)
	}
	if err := reader.Proclaim(c.ctx, nil); !errors.Is(err, sdk.ErrInvalid) {
		t.Errorf("a reader: %v", err)
	}
}

// TestKeptLockFencesKeys checks that only the current holder of a cached lock can make fenced writes. The cell accepts every token of
// the token block, so the client has to reject the other tokens.
func TestKeptLockFencesKeys(t *testing.T) {
	c := newRealCluster(t)
	client, s := c.newSession()
	old := c.cacheLock(s, "a")
	c.must(old.Unlock(c.ctx))
	l := c.mustLock(s, "a", keepLong)
	for token, want := range map[sdk.Token]bool{old.Token(): false, l.Token(): true, l.Token() + 1: false} {
		fenced := sdk.Txn{If: []sdk.Compare{sdk.LockHeld("a", token)}, Then: []sdk.Op{sdk.PutOp("k", nil)}}
		direct, err := s.Txn(c.ctx, fenced)
		c.must(err)
		nested, err := client.Txn(c.ctx, sdk.Txn{Then: []sdk.Op{sdk.TxnOp(fenced)}})
		c.must(err)
		check, err := client.CheckToken(c.ctx, "a", token)
		c.must(err)
		if direct.Succeeded != want || nested.Results[0].Txn.Succeeded != want || check.Current != want {
			t.Errorf("token %d in the tenure of %d: %v, %v, %v",
				token, l.Token(), direct.Succeeded, nested.Results[0].Txn.Succeeded, check.Current)
		}
	}
	c.must(l.Unlock(c.ctx))
	h, err := client.LockHistory(c.ctx, "a", 1)
	c.must(err)
	if x := h.Tenures[0]; x.Ended != sdk.ReasonReleased || x.Token != old.Token() || x.LastToken != l.Token() {
		t.Errorf("the history has %+v", x)
	}
}

// TestContentionOfAKeptLock checks that Contended also notifies the holder of a cached lock about waiters in the holder's own session.
func TestContentionOfAKeptLock(t *testing.T) {
	c := newRealCluster(t)
	client, s := c.newSession()
	l := c.cacheLock(s, "a")
	contended := l.Contended()
	got := c.lockInBackground(c.ctx, client, s, "a", keepLong)
	<-contended
	c.must(l.Unlock(c.ctx))
	<-got
}

// TestKeptLocksUnderFaults has goroutines of several clients use cached locks while clients are partitioned and the leader changes. An
// exclusive holder must be the only holder, and must have a larger token than all earlier holders.
func TestKeptLocksUnderFaults(t *testing.T) {
	c := newRealCluster(t, conchtest.Nodes(3))
	var resources [3]struct {
		sync.Mutex
		readers, writers int
		newest, written  sdk.Token
	}
	var all, local atomic.Int64
	work := func(s *sdk.Session, i int, reads bool) error {
		r, opts := &resources[i], []sdk.LockOption{keepLong}
		if reads {
			opts = append(opts, sdk.Shared())
		}
		l, err := s.Lock(c.ctx, fmt.Sprint(i), opts...)
		if err != nil {
			return err
		}
		all.Add(1)
		if l.Predecessor().Token == l.Token()-1 && l.Predecessor().Session == s.ID() {
			local.Add(1)
		}
		count := &r.readers
		r.Lock()
		if r.writers > 0 || l.Token() <= r.written || (!reads && (r.readers > 0 || l.Token() <= r.newest)) {
			t.Errorf("lock %d: token %d, reading %v, beside %d readers and %d writers, after token %d",
				i, l.Token(), reads, r.readers, r.writers, r.newest)
		}
		r.newest = max(r.newest, l.Token())
		if !reads {
			count, r.written = &r.writers, l.Token()
		}
		*count++
		r.Unlock()
		time.Sleep(20 * time.Microsecond)
		r.Lock()
		*count--
		r.Unlock()
		return l.Unlock(c.ctx)
	}
	var stop atomic.Bool
	var workers sync.WaitGroup
	var clients []*sdk.Client
	for own := range resources {
		client, s := c.newSession()
		clients = append(clients, client)
		for g := range 3 {
			workers.Go(func() {
				for n := g; !stop.Load(); n++ {
					i := own
					if n%23 == 0 {
						i = n % len(resources)
					}
					if err := work(s, i, n/40%3 == 0); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
	}
	defer workers.Wait()
	defer stop.Store(true)
	progress := func() {
		target := all.Load() + 300
		c.waitUntil("300 tenures", func() bool { return all.Load() >= target || t.Failed() })
	}
	for _, client := range clients {
		progress()
		c.Disconnect(client)()
	}
	c.LoseLeader()
	progress()
	c.waitUntil("tenures that clients grant", func() bool { return local.Load() > 100 || t.Failed() })
}

// BenchmarkKeptLock locks and unlocks a cached lock that no other client wants.
func BenchmarkKeptLock(b *testing.B) {
	for _, d := range []time.Duration{0, time.Second} {
		b.Run(d.String(), func(b *testing.B) {
			c := newRealCluster(b)
			_, s := c.newSession()
			b.ReportAllocs()
			for b.Loop() {
				l, err := s.Lock(c.ctx, "a", sdk.KeepFor(d))
				if err != nil || l.Unlock(c.ctx) != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
