package recorder

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/sdk"
)

// cachedLockCount is how many locks the workers with JobCachedLocks share.
const cachedLockCount = 4

// useCachedLocks makes three goroutines of one session acquire a lock with sdk.KeepFor several times each. Tenures that the client
// grants from its cache are recorded as check.Reuse. Releases are not recorded, because most releases never reach the cluster.
func (w *Worker) useCachedLocks(ctx context.Context) {
	s := w.currentSession(ctx)
	if s == nil {
		return
	}
	if w.cachedLock == "" || w.oneIn(10) { // Another worker may have cached the new lock.
		w.cachedLock = indexedName("kept", w.Rand.IntN(cachedLockCount))
	}
	var all sync.WaitGroup
	for range 3 {
		random := rand.New(rand.NewPCG(w.Rand.Uint64(), 0))
		all.Go(func() {
			for range 3 {
				w.holdCachedLock(ctx, s, w.cachedLock, time.Duration(random.Int64N(int64(w.Pace/4)+1)))
				Sleep(ctx, time.Duration(random.Int64N(int64(w.Pace)+1)))
			}
		})
	}
	all.Wait()
}

// cachedTenure is one tenure of a lock that was acquired with sdk.KeepFor.
type cachedTenure struct {
	*sdk.Lock
	id int
}

func (t cachedTenure) ID() int { return t.id }

// holdCachedLock acquires a cached lock, holds the lock for a while, and releases it.
func (w *Worker) holdCachedLock(ctx context.Context, s *sdk.Session, name string, hold time.Duration) {
	var l *sdk.Lock
	id, _, err := w.recordCall(check.Operation{Kind: check.Acquire, Session: uint64(s.ID()), Claim: singleItem(name)},
		func(o *check.Operation) (err error) {
			l, err = s.Lock(ctx, name, sdk.KeepFor(time.Second))
			if err != nil {
				return err
			}
			o.Token, o.Revision = uint64(l.Token()), l.Revision()
			if first, again := w.blocks.LoadOrStore(cachedGrantKey{name, l.Revision()}, o.Token); again {
				o.Kind, o.Revision, o.Grant = check.Reuse, 0, first.(uint64)
			}
			return nil
		})
	if err != nil {
		return
	}
	w.Served.Add(1)
	w.Hold(ctx, cachedTenure{l, id}, hold, name)
	release, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_ = l.Unlock(release) // After an error, the release continues in the background or the session has ended.
}

// cachedGrantKey identifies the cluster's grant that all tenures of a token block share.
type cachedGrantKey struct {
	name     string
	revision uint64
}
