package recorder

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/sdk"
)

// Job names the workload that a worker repeats.
type Job string

// These are the available workloads.
const (
	JobContend       Job = "contend" // Contend for one of two locks.
	JobShare         Job = "share"   // Acquire shared locks and semaphore permits.
	JobChurn         Job = "churn"   // Use try-locks, short waits, multi-lock requests and cancellations.
	JobShortSessions Job = "short"   // Open short-lived sessions with a lock, a leadership and a key.
	JobCampaign      Job = "stand"   // Campaign, set the leader's value, and resign or transfer.
	JobKeys          Job = "keys"    // Read, write and compare keys.
	JobRevocable     Job = "risk"    // Hold the lock and the election that the operator revokes.
	JobCachedLocks   Job = "keep"    // Re-acquire a lock that the client caches.
)

var jobs = map[Job]func(*Worker, context.Context){
	JobContend:       (*Worker).contendForLock,
	JobShare:         (*Worker).useSharedLocks,
	JobChurn:         (*Worker).churnRequests,
	JobShortSessions: (*Worker).useShortSession,
	JobCampaign:      (*Worker).runCampaign,
	JobKeys:          (*Worker).useKeys,
	JobRevocable:     (*Worker).holdRevocable,
	JobCachedLocks:   (*Worker).useCachedLocks,
}

// The operator revokes this lock and this election.
const (
	RevocableLock     = "brittle"
	RevocableElection = "contested"
)

func indexedName(kind string, i int) string { return fmt.Sprintf("%s/%d", kind, i) }

func singleItem(name string) []check.Item { return []check.Item{{Name: name}} }

// pickHotLock returns one of the two locks that all workers contend for.
func (w *Worker) pickHotLock() string { return indexedName("hot", w.Rand.IntN(2)) }

func (w *Worker) contendForLock(ctx context.Context) {
	s := w.currentSession(ctx)
	if s == nil {
		return
	}
	hold := w.randomDuration(w.Pace)
	if w.oneIn(50) { // A long hold needs keep-alives.
		hold = 60 * w.Pace
	}
	if w.oneIn(4) { // The worker may cancel the request.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.randomDuration(3*time.Second))
		defer cancel()
	}
	w.lockAndRelease(ctx, s, hold, false, singleItem(w.pickHotLock()))
}

func (w *Worker) useSharedLocks(ctx context.Context) {
	s := w.currentSession(ctx)
	if s == nil {
		return
	}
	item := check.Item{Name: "shared"}
	switch w.Rand.IntN(8) {
	case 0: // The lock is exclusive.
	case 1, 2, 3:
		item = check.Item{Name: "permits", Mode: check.Permits, Permits: 1 + w.Rand.IntN(3), Capacity: 5}
		if w.oneIn(2) {
			item.Name = resizedSemaphore
		}
	default:
		item.Mode = check.Shared
	}
	w.lockAndRelease(ctx, s, w.randomDuration(w.Pace), w.oneIn(8), []check.Item{item})
}

func (w *Worker) churnRequests(ctx context.Context) {
	s := w.currentSession(ctx)
	if s == nil {
		return
	}
	hold, shortWait := w.randomDuration(w.Pace), sdk.WithWait(time.Millisecond+w.randomDuration(400*time.Millisecond))
	switch w.Rand.IntN(5) {
	case 0:
		w.lockAndRelease(ctx, s, hold, true, singleItem(w.pickHotLock()))
	case 1, 2:
		w.lockAndRelease(ctx, s, hold, false, singleItem(w.pickHotLock()), shortWait)
	case 3:
		w.lockAndRelease(ctx, s, hold, false, []check.Item{{Name: indexedName("hot", 1)}, {Name: indexedName("hot", 0)}}, shortWait)
	default:
		ctx, cancel := context.WithTimeout(ctx, w.randomDuration(30*time.Millisecond))
		defer cancel()
		w.lockAndRelease(ctx, s, hold, false, singleItem(w.pickHotLock()))
	}
}

// useShortSession opens a short-lived session and usually closes it. The remaining sessions expire.
func (w *Worker) useShortSession(ctx context.Context) {
	s := w.openSession(ctx, []time.Duration{500 * time.Millisecond, time.Second, 2 * time.Second}[w.Rand.IntN(3)])
	if s == nil {
		return
	}
	setupCtx, cancel := context.WithTimeout(ctx, time.Second)
	_, _ = w.Txn(setupCtx, s, check.Txn{
		Then: []check.KeyOp{{Action: check.Put, Key: "owned/" + w.Name, Value: w.uniqueValue(), Owner: uint64(s.ID())}},
	})
	_, _ = w.Campaign(setupCtx, s, "brief/"+w.Name, w.uniqueValue(), sdk.WithWait(0))
	cancel()
	w.lockAndRelease(ctx, s, w.randomDuration(5*w.Pace), false, singleItem("short"), sdk.WithWait(time.Second), w.randomLockDelay())
	if s.Err() != nil {
		w.RecordSessionEnd(s, w.Pinned)
		return
	}
	timeout := time.Second
	if w.oneIn(3) { // Sometimes the timeout is too short for the close.
		timeout = 5 * time.Millisecond
	}
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	if w.Close(closing, s) != nil {
		w.Sink.Count("sessions not closed in time")
	}
}

// randomLockDelay returns a random lock delay, which is 0 in two of three cases.
func (w *Worker) randomLockDelay() sdk.LockOption {
	if w.oneIn(3) {
		return sdk.WithLockDelay(800*time.Millisecond + w.randomDuration(800*time.Millisecond))
	}
	return sdk.WithLockDelay(0)
}

func (w *Worker) runCampaign(ctx context.Context) {
	s := w.currentSession(ctx)
	if s == nil {
		return
	}
	const name = "boss"
	var opts []sdk.CampaignOption
	claim, cancel := context.WithCancel(ctx)
	switch w.Rand.IntN(5) {
	case 0:
		opts = append(opts, sdk.WithWait(w.randomDuration(time.Second)))
	case 1:
		claim, cancel = context.WithTimeout(ctx, w.randomDuration(500*time.Millisecond))
	}
	defer cancel()
	l, err := w.Campaign(claim, s, name, w.uniqueValue(), opts...)
	if err != nil {
		return
	}
	w.Served.Add(1)
	if w.oneIn(2) {
		proclaim, cancel := context.WithTimeout(ctx, 3*time.Second)
		_ = w.Proclaim(proclaim, l, w.uniqueValue())
		cancel()
	}
	w.Hold(ctx, l, w.randomDuration(3*w.Pace), name)
	w.stepDown(ctx, l, w.oneIn(3))
}

// stepDown ends a leadership. If transfer is set and the election has a candidate, stepDown transfers the leadership. Otherwise it
// resigns.
func (w *Worker) stepDown(ctx context.Context, l *Leadership, transfer bool) {
	leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if l.Err() != nil && w.oneIn(2) {
		_ = l.EndDelay(leave) // The worker has stopped acting as the leader.
	}
	if transfer {
		if info, err := w.SDK.ShowElection(leave, l.Name()); err == nil && len(info.Candidates) > 0 &&
			w.Transfer(leave, l, info.Candidates[w.Rand.IntN(len(info.Candidates))].Session) == nil {
			return
		}
	}
	_ = w.Resign(leave, l)
}

// holdRevocable holds the lock or the election that the operator revokes, either briefly or until the revocation.
func (w *Worker) holdRevocable(ctx context.Context) {
	s := w.currentSession(ctx)
	if s == nil {
		return
	}
	hold := 10 * time.Second // The operator acts about once a second.
	if w.oneIn(3) {
		hold = w.randomDuration(time.Second)
	}
	if w.oneIn(2) {
		w.lockAndRelease(ctx, s, hold, false, singleItem(RevocableLock), w.randomLockDelay())
		return
	}
	var opts []sdk.CampaignOption
	if w.oneIn(3) {
		opts = append(opts, sdk.WithElectionDelay(800*time.Millisecond+w.randomDuration(800*time.Millisecond)))
	}
	l, err := w.Campaign(ctx, s, RevocableElection, w.uniqueValue(), opts...)
	if err != nil {
		return
	}
	w.Served.Add(1)
	w.Hold(ctx, l, hold, RevocableElection)
	w.stepDown(ctx, l, false)
}

// keyCount is the number of keys that the workers share.
const keyCount = 6

// useKeys reads and writes keys: singly or in transactions, with or without conditions, and with a session (exactly once) or without.
func (w *Worker) useKeys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Millisecond+w.randomDuration(4*time.Second))
	defer cancel()
	s := w.currentSession(ctx)
	if s == nil {
		return
	}
	var by Transactor = s
	if w.oneIn(4) {
		by = w.SDK // Without a session, the outcome is unknown if the connection breaks.
	}
	key, other := indexedName("key", w.Rand.IntN(keyCount)), indexedName("key", w.Rand.IntN(keyCount))
	put := func(key string) check.KeyOp { return check.KeyOp{Action: check.Put, Key: key, Value: w.uniqueValue()} }
	get := func(key string) check.KeyOp { return check.KeyOp{Action: check.Get, Key: key} }
	t := check.Txn{Then: []check.KeyOp{put(key)}}
	switch w.Rand.IntN(16) {
	case 0, 1, 2, 3, 4:
		w.readKeys(ctx, key, "", w.oneIn(6))
		return
	case 5:
		w.readKeys(ctx, indexedName("key", 0), indexedName("key", keyCount), false)
		return
	case 6, 7, 8, 9: // Compare and swap the value that was last seen.
		t.If = []check.Compare{{Target: check.ValueOf, Is: "=", Key: key, Value: w.seen[key]}}
		if w.seen[key] == "" {
			t.If = []check.Compare{{Target: check.VersionOf, Is: "=", Key: key}}
		}
		t.Else = []check.KeyOp{get(key)}
	case 10: // Access several keys atomically.
		t.Then = []check.KeyOp{get(key), put(key)}
		if other != key {
			t.Then = append(t.Then, put(other), get(other))
		}
	case 11:
		t.Then = []check.KeyOp{{Action: check.Delete, Key: key}}
		by = s
	case 12: // Put a key that is deleted with its session.
		t.Then = []check.KeyOp{
			{Action: check.Put, Key: indexedName("owned", w.Rand.IntN(3)), Value: w.uniqueValue(), Owner: uint64(s.ID())},
		}
		by = s
	case 13: // Use several conditions.
		t.If = []check.Compare{
			{Target: check.VersionOf, Is: ">", Key: key, Number: 1}, {Target: check.ModOf, Is: "<", Key: other, Number: 1 << 40},
		}
		t.Else = []check.KeyOp{get(key), get(other)}
	}
	result, err := w.Txn(ctx, by, t)
	if err != nil {
		return
	}
	w.Served.Add(1)
	ops := t.Then
	if !result.Succeeded {
		ops = t.Else
	}
	for i, x := range ops {
		switch {
		case x.Action == check.Put:
			w.seen[x.Key] = x.Value
		case x.Action == check.Delete:
			delete(w.seen, x.Key)
		case i < len(result.Results):
			w.rememberValues(x.Key, result.Results[i].Records)
		}
	}
}

func (w *Worker) readKeys(ctx context.Context, key, end string, stale bool) {
	records, err := w.Get(ctx, w.SDK, key, end, stale)
	if err == nil {
		w.Served.Add(1)
		w.rememberValues(key, records)
	}
}

func (w *Worker) rememberValues(key string, records []check.Record) {
	delete(w.seen, key)
	for _, r := range records {
		w.seen[r.Key] = r.Value
	}
}
