package sdk

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/bounds"
)

// Lock is a grant: of one lock, or of several as a whole. It is safe for
// concurrent use.
type Lock struct {
	*grant
	item *api.ClaimItem // the first of the claim; all have the same mode
}

// Lock claims a lock and waits until it is granted. A nil error means that it
// is held. When the context ends first, the claim is withdrawn in the
// background until the cell has acknowledged that, so no waiter stays behind.
//
// A claim keeps its place in line when the leader of the cell changes, and loses it when
// its session ends, as when the client reaches no node for too long (ErrSessionExpired). To
// continue waiting, open another session and claim anew, at the end of the line.
//
// Claims of one session are independent: a second claim of a lock that the
// session holds waits behind the first. If the context shows that the caller holds the
// lock itself, the claim could never be granted, and fails at once with ErrDeadlock;
// see [Reentrant]. So does a claim that would close a circle of callers that wait for each
// other's locks.
func (s *Session) Lock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return s.acquire(ctx, "lock", name, lockOptions{}, opts)
}

// TryLock claims a lock without waiting for it: ErrHeld when it is taken,
// with an [*Error] that names the holder.
func (s *Session) TryLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return s.acquire(ctx, "try lock", name, lockOptions{try: true}, opts)
}

// acquire is Lock and TryLock. Locks mu.
func (s *Session) acquire(ctx context.Context, op, name string, o lockOptions, opts []LockOption) (*Lock, error) {
	req, entered, err := s.all.prepare(ctx, op, name, &o, opts)
	if entered != nil || err != nil {
		return entered, err
	}
	return s.claimLock(ctx, op, req, &o)
}

// prepare applies and checks the options of a call. It returns the request for the cell, or the lock if the caller holds it
// already and has entered it again. Locks mu.
func (c *sessions) prepare(ctx context.Context, op, name string, o *lockOptions, opts []LockOption) (*api.AcquireRequest, *Lock, error) {
	for _, opt := range opts {
		opt.lock(o)
	}
	req, err := o.request(op, name)
	if err != nil {
		return nil, nil, err
	}
	entered, err := c.again(ctx, op, req, o.reentrant)
	return req, entered, err
}

// claimLock gets a lock from the cell, or from the session's cache. Locks mu.
func (s *Session) claimLock(ctx context.Context, op string, req *api.AcquireRequest, o *lockOptions) (_ *Lock, err error) {
	outer := holdingOf(ctx)
	req.Labels, req.Under = s.labelled(req.Labels), outer.tokens(s.all, o.under)
	var g *grant
	if o.keepFor > 0 {
		g, err = s.keeping(ctx, &turn{op: op, req: req, keepFor: o.keepFor}, outer)
	} else {
		g, err = s.newClaim(op, req).send(ctx, outer)
	}
	if err != nil {
		return nil, err
	}
	g.background = o.background
	return &Lock{g, req.Items[0]}, nil
}

func (s *Session) newClaim(op string, req *api.AcquireRequest) *claim {
	cl := &claim{s: s, op: op, names: make([]string, len(req.Items)), req: &api.Request{Op: &api.Request_Acquire{Acquire: req}}}
	for i, it := range req.Items {
		cl.names[i] = it.GetName()
	}
	return cl
}

// send is await for a claim of locks, whose caller holds outer. Locks mu.
func (cl *claim) send(ctx context.Context, outer *holding) (*grant, error) {
	s, req := cl.s, cl.req.GetAcquire()
	outer.nest(1)
	defer outer.nest(-1)
	return cl.await(ctx, func(seq, acked uint64) {
		req.Cell, req.Session, req.Sequence, req.Acked = s.all.cfg.Cell, uint64(s.id), seq, acked
	})
}

// Context is cancelled when the lock is released or lost, with the error of Err as its cause. It
// does not descend from the context of the call that claimed it.
func (l *Lock) Context() context.Context { return l.in(l.ctx) }

// Names are the names of all locks of the claim; with [Or], the one that was granted.
func (l *Lock) Names() []string { return slices.Clone(l.names) }

// Unlock releases the lock. It counts as released for its user at once, and
// Unlock returns when the cell has acknowledged that. When ctx ends first, the
// request goes on in the background until it is acknowledged or the session is
// over; calling Unlock again waits on for the same request. A lock that was
// lost before is reported with the reason for which it was lost. If the session
// keeps the lock ([KeepFor]), and with [BackgroundRelease], Unlock returns at once.
func (l *Lock) Unlock(ctx context.Context) error {
	return l.giveBack(ctx, "unlock", ErrReleased)
}

// releaseOf makes the request that releases a lock. With ended it ends the lock delay if the lock was lost.
func (s *Session) releaseOf(name string, token Token, ended bool) requestBuilder {
	return func(seq, acked uint64) *api.Request {
		return &api.Request{Op: &api.Request_Release{Release: &api.ReleaseRequest{
			Cell: s.all.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, Name: name, Token: uint64(token), Ended: ended,
		}}}
	}
}

// LockOption changes how a lock is claimed.
type LockOption interface{ lock(*lockOptions) }

// lockOption is one of locks alone.
type lockOption func(*lockOptions)

func (f lockOption) lock(o *lockOptions) { f(o) }

// ClaimOption is one of locks and of elections.
type ClaimOption interface {
	LockOption
	CampaignOption
}

// waits is how long a claim waits, a lock's or a candidate's.
type waits struct {
	wait    time.Duration
	waitSet bool
}

// waitOption is that of WithWait.
type waitOption time.Duration

func (d waitOption) lock(o *lockOptions)         { o.waits = waits{time.Duration(d), true} }
func (d waitOption) campaign(o *campaignOptions) { o.waits = waits{time.Duration(d), true} }

// try reports whether the claim does not wait.
func (w waits) try() bool { return w.waitSet && w.wait == 0 }

type lockOptions struct {
	names    []string // of And
	others   []string // of Or
	shared   bool
	counted  bool // Permits was given
	permits  int
	capacity int
	try      bool
	waits
	hold
	delay      time.Duration
	labels     map[string]string
	reentrant  bool
	under      []Token
	keepFor    time.Duration
	background bool
}

// WithWait bounds the wait in the queue of a lock or an election; the cell
// decides when it has run out, and the claim then ends with ErrWaitTimedOut.
// Without it the claim waits until its context ends. Zero means not to wait, as
// with TryLock.
func WithWait(d time.Duration) ClaimOption { return waitOption(d) }

// Shared claims the lock together with other shared holders.
func Shared() LockOption { return lockOption(func(o *lockOptions) { o.shared = true }) }

// Permits claims n of capacity permits; a lock in use has one capacity.
func Permits(n, capacity int) LockOption {
	return lockOption(func(o *lockOptions) { o.counted, o.permits, o.capacity = true, n, capacity })
}

// And claims further locks together with the first, all or none, in the same
// mode and under one token; at most 64 in all.
func And(names ...string) LockOption {
	return lockOption(func(o *lockOptions) { o.names = append(o.names, names...) })
}

// Or claims one of several locks, the first that is free: of those that are free at once, the first by name. [Lock.Name]
// says which, and [HeldLock] finds the lock within [Client.Do]. With TryLock it skips the locks that are held, as SKIP LOCKED does
// in SQL. At most 64 in all, and not with [And]. ErrNotEnabled: a node of the cell still runs a version without this option.
func Or(names ...string) LockOption {
	return lockOption(func(o *lockOptions) { o.others = append(o.others, names...) })
}

// WithLockDelay grants the lock to no other client for d, at most 1 h, when the grant
// ends otherwise than by release.
func WithLockDelay(d time.Duration) LockOption {
	return lockOption(func(o *lockOptions) { o.delay = d })
}

// WithLockLabels shows labels with the claim, beside those of its session; bounds as for WithLabels.
func WithLockLabels(labels map[string]string) LockOption {
	return lockOption(func(o *lockOptions) { o.labels = labels })
}

// all is the names of all locks of the claim.
func (o *lockOptions) all(name string) []string {
	return slices.Concat([]string{name}, o.names, o.others)
}

// request checks the options and returns the claim without its numbers.
func (o *lockOptions) request(op, name string) (*api.AcquireRequest, error) {
	names := o.all(name)
	if len(names) > bounds.Locks {
		return nil, invalid(op, shorten(name), "%d locks in one claim: at most %d are allowed", len(names), bounds.Locks)
	}
	if len(o.names) > 0 && len(o.others) > 0 {
		return nil, invalid(op, shorten(name), "And and Or cannot be combined: request all of the locks, or one of them")
	}
	mode := api.Mode_EXCLUSIVE
	switch {
	case o.shared && o.counted:
		return nil, invalid(op, shorten(name), "Shared and Permits cannot be combined: request a shared lock, or permits of a semaphore")
	case o.shared:
		mode = api.Mode_SHARED
	case o.counted:
		mode = api.Mode_PERMITS
	}
	seen := make(map[string]bool, len(names))
	for _, n := range names {
		if err := checkName(op, n); err != nil {
			return nil, err
		}
		if seen[n] {
			return nil, invalid(op, shorten(name), "lock %q is named twice in one claim", n)
		}
		seen[n] = true
	}
	if mode == api.Mode_PERMITS && (o.permits < 1 || o.capacity < o.permits || o.capacity > 1<<31-1) {
		return nil, invalid(op, name, "%d of %d permits: at least 1, at most the capacity", o.permits, o.capacity)
	}
	if o.wait < 0 || o.delay < 0 || o.delay > time.Hour {
		return nil, invalid(op, name, "wait %v, lock delay %v: neither may be negative, and a lock delay is at most 1h", o.wait, o.delay)
	}
	if o.atLeast > 0 && mode != api.Mode_EXCLUSIVE {
		return nil, invalid(op, name, "held for at least %v: only exclusive locks can be", o.atLeast)
	}
	if o.keepFor < 0 || o.keepFor > MaxKeepFor {
		return nil, invalid(op, name, "kept for %v: 0 to %v are allowed", o.keepFor, MaxKeepFor)
	}
	if o.keepFor > 0 && (len(names) > 1 || mode == api.Mode_PERMITS || o.hold != hold{}) {
		return nil, invalid(op, name, "KeepFor is for one exclusive or shared lock: leave out And, Or, Permits, AtLeast and AtMost")
	}
	if err := o.hold.check(op, name); err != nil {
		return nil, err
	}
	if err := checkLabels(op, o.labels); err != nil {
		return nil, err
	}
	req := &api.AcquireRequest{
		Try: o.try || o.waits.try(), WaitMs: ceilMillis(o.wait),
		LockDelayMs: ceilMillis(o.delay), Labels: o.labels,
		AtLeastMs: ceilMillis(o.atLeast), AtMostMs: ceilMillis(o.atMost), Any: len(o.others) > 0,
	}
	for _, n := range names {
		req.Items = append(req.Items, &api.ClaimItem{
			Name: n, Mode: mode, Permits: uint32(o.permits), Capacity: uint32(o.capacity),
		})
	}
	return req, nil
}

// ceilMillis rounds up, because 0 would mean to wait for ever.
func ceilMillis(d time.Duration) uint64 {
	return uint64((d + time.Millisecond - 1) / time.Millisecond)
}
