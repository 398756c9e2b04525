package service

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file handles requests that acquire, release and inspect locks.

func decodeAcquire(q *api.AcquireRequest) (*machine.Acquire, *api.Error) {
	items, e := decodeClaimItems(q.GetItems())
	if e != nil {
		return nil, e
	}
	if e := checkMinimumHold(items, q.GetAtLeastMs()); e != nil {
		return nil, e
	}
	labels, e := decodeLabels(q.GetLabels())
	op := &machine.Acquire{
		Request: decodeRequestID(q), Items: items, Try: q.GetTry(), Wait: q.GetWaitMs(), Delay: q.GetLockDelayMs(), Labels: labels,
		Hold: decodeHoldLimits(q), Any: q.GetAny() && len(items) > 1, Cache: q.GetKeep(),
	}
	if first := locks.Name(q.GetItems()[0].GetName()); !op.Any {
		op.Primary = uint8(slices.IndexFunc(items, func(it locks.Item) bool { return it.Name == first }))
	}
	if n := len(q.GetUnder()); n > locks.MaxEnclosingGrants {
		return nil, apierror.Invalid("under: got %d fencing tokens of locks that the caller already holds: must be at most %d",
			n, locks.MaxEnclosingGrants)
	}
	for _, t := range q.GetUnder() {
		op.Under = append(op.Under, locks.Token(t))
	}
	return op, e
}

// decodeClaimItems validates the locks of an acquire request, and sorts them by name.
func decodeClaimItems(list []*api.ClaimItem) ([]locks.Item, *api.Error) {
	if len(list) < 1 || len(list) > locks.MaxItems {
		return nil, apierror.Invalid("items: got %d locks: must be between 1 and %d", len(list), locks.MaxItems)
	}
	items := make([]locks.Item, len(list))
	for i, it := range list {
		if mode := it.GetMode(); mode < api.Mode_EXCLUSIVE || mode > api.Mode_PERMITS {
			return nil, apierror.Invalid("items[%d].mode: got %d: must be 0 (exclusive), 1 (shared) or 2 (permits)", i, mode)
		}
		items[i] = locks.Item{
			Name: locks.Name(it.GetName()), Mode: locks.Mode(it.GetMode()),
			Permits: it.GetPermits(), Capacity: it.GetCapacity(),
		}
		if err := items[i].Check(); err != nil {
			return nil, apierror.Invalid("items[%d]: %v", i, err)
		}
	}
	slices.SortFunc(items, func(a, b locks.Item) int { return strings.Compare(string(a.Name), string(b.Name)) })
	for i := 1; i < len(items); i++ {
		if items[i-1].Name == items[i].Name {
			return nil, apierror.Invalid("items: lock %q is listed twice: list each lock only once", string(items[i].Name))
		}
	}
	return items, nil
}

// checkMinimumHold rejects a minimum hold time for a shared lock or a semaphore.
func checkMinimumHold(items []locks.Item, atLeastMillis uint64) *api.Error {
	i := slices.IndexFunc(items, func(it locks.Item) bool { return it.Mode != locks.Exclusive })
	if i < 0 || atLeastMillis == 0 {
		return nil
	}
	kind := "shared"
	if items[i].Mode != locks.Shared {
		kind = "a semaphore"
	}
	return apierror.Invalid("at_least_ms: requires an exclusive lock, but %q is %s", string(items[i].Name), kind)
}

// decodeHoldLimits returns the minimum and maximum hold time of a request.
func decodeHoldLimits(q interface {
	GetAtLeastMs() uint64
	GetAtMostMs() uint64
}) machine.Hold {
	return machine.Hold{Min: q.GetAtLeastMs(), Max: q.GetAtMostMs()}
}

func encodeAcquire(s *Service, c *Call, p machine.Reply) *api.Response {
	return s.respondToClaim(c, &p)
}

// respondToClaim returns the response to an accepted acquire or campaign. If the call is unary and its claim is still queued,
// the call waits for the outcome, and the result is nil.
func (s *Service) respondToClaim(c *Call, p *machine.Reply) *api.Response {
	if p.Claim == nil {
		// Only the cached reply to a rejected request may lack the claim.
		return &api.Response{
			Error: apierror.Internal("internal error: the reply to a lock or election request does not say whether the request was granted"),
		}
	}
	if c.Stream == nil && !p.Claim.Granted {
		s.sessionStreams.waits.addClaim(s.now(), c, p.Claim)
		return nil
	}
	return s.encodeClaimResponse(c.Caller, p.Claim, p.Revision)
}

// encodeClaimResponse encodes the state of a lock claim or candidacy as a response to the caller.
func (l *eventLoop) encodeClaimResponse(to Caller, d *machine.ClaimState, revision uint64) *api.Response {
	if d.Election {
		return &api.Response{Result: &api.Response_Campaign{Campaign: l.encodeCandidacy(to, d, revision)}}
	}
	return &api.Response{Result: &api.Response_Acquire{Acquire: l.encodeLockClaim(to, d, revision)}}
}

// encodeLockClaim encodes the state of a lock claim.
func (l *eventLoop) encodeLockClaim(to Caller, d *machine.ClaimState, revision uint64) *api.AcquireResponse {
	a := &api.AcquireResponse{
		Session: uint64(d.ID.Session), Sequence: uint64(d.ID.Sequence), State: api.ClaimState_CLAIM_QUEUED,
		Revision: revision, Position: uint32(d.Position), Names: make([]string, len(d.Names)),
		AtLeastMs: millis(d.Min), AtMostMs: optionalMillis(d.Left), Any: d.Any,
	}
	if d.Cached {
		a.Tokens = locks.TokenBlockSize
	}
	for i, n := range d.Names {
		a.Names[i] = string(n)
	}
	if d.Granted {
		a.State, a.Token, a.Revision, a.SinceUnixMs = api.ClaimState_CLAIM_GRANTED, uint64(d.Token), d.Revision, d.Since
		a.Predecessor = encodePredecessor(d.Predecessor)
		a.ConflictToken = l.conflictToken(to, d)
	}
	return a
}

// encodePredecessor encodes a previous holder's tenure. It returns nil if there was no previous holder.
func encodePredecessor(t locks.Tenure) *api.Predecessor {
	if t.Token == 0 {
		return nil
	}
	note := noteOrEmpty(t.Note)
	return &api.Predecessor{
		Token:      uint64(t.Token),
		Session:    uint64(t.Session),
		Ended:      api.EndReason(t.Ended),
		Value:      []byte(t.Value),
		Reason:     note.Reason,
		By:         note.By,
		ByIdentity: note.Identity,
		LastToken:  lastCachedToken(t),
		Unhealthy:  note.Unhealthy,
	}
}

// noteOrEmpty returns the operator's note n, or an empty note if n is nil.
func noteOrEmpty(n *locks.Note) locks.Note {
	if n == nil {
		return locks.Note{}
	}
	return *n
}

// lastCachedToken returns the highest fencing token of a cached lock's tenure, or 0 if the lock was not cached.
func lastCachedToken(t locks.Tenure) uint64 {
	if !t.WasCached() {
		return 0
	}
	return uint64(t.Newest())
}

func decodeRelease(q *api.ReleaseRequest) (*machine.Release, *api.Error) {
	return &machine.Release{
		Request: decodeRequestID(q),
		Name:    locks.Name(q.GetName()),
		Token:   locks.Token(q.GetToken()),
		Ended:   machine.Ended(q.GetEnded()),
	}, nil
}

func encodeRelease(s *Service, c *Call, p machine.Reply) *api.Response {
	return &api.Response{
		Result: &api.Response_Release{Release: &api.ReleaseResponse{Revision: p.Revision, SessionHasKeys: s.sessionHasKeys(c)}},
	}
}

// sessionHasKeys reports whether the session of a stream's command owns keys. A client that is about to exit then waits for the
// end of its session.
func (s *Service) sessionHasKeys(c *Call) bool {
	id := c.request.(machine.Op).Owner()
	return c.Stream != nil && id != 0 && s.machine().Store().OwnedKeys(uint64(id)) > 0
}

func decodeCancelClaim(q *api.CancelClaimRequest) (*machine.Cancel, *api.Error) {
	return &machine.Cancel{Request: decodeRequestID(q), Claim: sessions.Sequence(q.GetClaimSequence())}, nil
}

func encodeCancelClaim(_ *Service, _ *Call, p machine.Reply) *api.Response {
	return &api.Response{
		Result: &api.Response_CancelClaim{CancelClaim: &api.CancelClaimResponse{WasGranted: p.WasGranted, Revision: p.Revision}},
	}
}

func decodeBreakLock(q *api.BreakLockRequest) (*machine.Break, *api.Error) {
	if q.GetToken() != 0 && q.GetForceToken() != 0 {
		return nil, apierror.Invalid("token and force_token are both set: set only one of them")
	}
	return &machine.Break{
		Name: locks.Name(q.GetName()), Token: locks.Token(cmp.Or(q.GetToken(), q.GetForceToken())), Force: q.GetForceToken() != 0,
		Reason: q.GetReason(), By: q.GetBy(),
	}, nil
}

func encodeBreakLock(s *Service, c *Call, p machine.Reply) *api.Response {
	return &api.Response{
		Result: &api.Response_BreakLock{BreakLock: &api.BreakLockResponse{Revision: p.Revision, Stopping: s.stoppingHolderOf(c)}},
	}
}

func decodeResizeSemaphore(q *api.ResizeSemaphoreRequest) (*machine.Resize, *api.Error) {
	return &machine.Resize{
		Name: locks.Name(q.GetName()), Capacity: q.GetCapacity(), Forget: q.GetForget(), Reason: q.GetReason(), By: q.GetBy(), Pin: true,
	}, nil
}

func encodeResizeSemaphore(_ *Service, _ *Call, p machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_ResizeSemaphore{ResizeSemaphore: &api.ResizeSemaphoreResponse{
		Revision: p.Revision, PreviousCapacity: uint32(p.Number), RejectedWaiters: uint32(p.Position),
	}}}
}

// showLock responds with a lock, its holders and its queue.
func (in *queryHandler) showLock(c *Call, q *api.ShowLockRequest) {
	n := locks.Name(q.GetName())
	if e := checkName("name", q.GetName()); e != nil {
		in.reject(c, e)
		return
	}
	in.reads.runAfterCatchUp(c, func() {
		m := in.machine()
		lock := m.Locks().Get(n)
		if lock == nil {
			in.reject(c, lockNotFound(m.Locks(), n))
			return
		}
		rec, _ := m.Store().Get(store.Locks, string(n))
		see := in.authorizer.identityFilterFor(c)
		info := in.currentLockInfo(lock, rec.Mod, see)
		addHolderWaits(info, m.Locks(), in.authorizer.visibleLockFilter(c))
		lock.Waiters(func(w *locks.Claim, it locks.Item) bool {
			info.Waiters = append(info.Waiters, in.encodeWaiter(w, it, len(info.Waiters)+1, see))
			return len(info.Waiters) < MaxShown
		})
		if len(info.Holders)+len(info.Stopping) == 0 && len(info.Waiters) > 0 {
			info.Mode = info.Waiters[0].Mode
		}
		in.reply(c, &api.Response{Result: &api.Response_ShowLock{ShowLock: &api.ShowLockResponse{
			Lock: info, Revision: m.Store().Revision(), UsualHoldMs: machine.UsualHold(m.Tenures(n)),
		}}})
	})
}

func lockNotFound(t *locks.Table, n locks.Name) *api.Error {
	resized := ""
	if r, ok := t.Resized(n); ok {
		resized = fmt.Sprintf(", and was resized to a capacity of %d", r.Capacity)
	}
	return apierror.New(api.Code_LOCK_NOT_FOUND, "lock %q: it has no holder and no waiters%s", string(n), resized)
}

func (in *queryHandler) encodeWaiter(w *locks.Claim, it locks.Item, position int, see identityFilter) *api.LockWaiter {
	a := &api.LockWaiter{
		Session: uint64(w.ID.Session), Sequence: uint64(w.ID.Sequence), Position: uint32(position),
		SinceUnixMs: w.Queued, Labels: w.Labels.Map(), Mode: api.Mode(it.Mode), Permits: it.Permits,
		Identity: see(in.sessionOwner("", w.ID)), DisconnectedMs: disconnectedMillis(in.machine(), w.ID.Session),
	}
	if w.Deadline != 0 {
		a.DeadlineMs = in.millisUntil(w.Deadline)
	}
	return a
}

// currentLockInfo is like lockInfo, and adds what the lock's record does not have, except for the list of waiters.
func (in *queryHandler) currentLockInfo(l *locks.Lock, mod uint64, see identityFilter) *api.LockInfo {
	m := in.machine()
	info := in.lockInfo(l.Name, l.Record(), mod, see)
	info.WaiterCount, info.DisconnectedCount = uint32(l.WaitingCount()+l.Aside()), uint32(l.Aside())
	addHandleExpiries(info, m)
	addStopping(info, m, l, see)
	for _, h := range info.Holders {
		h.DisconnectedMs = disconnectedMillis(m, sessions.ID(h.Session))
	}
	return info
}

// lockInfo encodes the record of a lock.
func (in *queryHandler) lockInfo(n locks.Name, r locks.Record, mod uint64, see identityFilter) *api.LockInfo {
	info := &api.LockInfo{
		Name: string(n), Token: uint64(r.Token), Revision: mod, Last: encodePredecessor(r.Last),
		DelayedMs: millis(max(r.Delayed, r.Stopping) - in.machine().Now()),
	}
	for _, h := range r.Holders {
		info.Mode, info.Capacity = api.Mode(h.Mode), cmp.Or(r.Resized, h.Capacity)
		info.Holders = append(info.Holders, &api.LockHolder{
			Session:       uint64(h.Claim.Session),
			Sequence:      uint64(h.Claim.Sequence),
			Token:         uint64(h.Token),
			SinceUnixMs:   h.Since,
			SinceRevision: h.Revision,
			Labels:        h.Labels.Map(),
			Permits:       h.Permits,
			AtMostMs:      in.holdRemainingMillis(h.Hold),
			Identity:      see(in.sessionOwner(h.Identity, h.Claim)),
			Kept:          h.Cached,
			Value:         []byte(h.Value),
		})
	}
	for _, t := range r.Ended {
		info.Ended = append(info.Ended, encodePredecessor(t))
	}
	return info
}

// encodeLockValue encodes the value of a lock's record.
func (in *queryHandler) encodeLockValue(rec store.Record, see identityFilter) []byte {
	r, err := locks.ReadRecord([]byte(rec.Value))
	if err == nil {
		var b []byte
		b, err = in.lockInfo(locks.Name(rec.Key), r, rec.Mod, see).MarshalVT()
		if err == nil {
			return b
		}
	}
	in.cfg.Log.Error("cannot encode a lock record", "error", err, "lock", rec.Key)
	return nil
}

// checkToken reports to the client whether a fencing token is currently valid for the named lock or election. A lock and an
// election may share the name, but a token belongs to only one grant.
func (in *queryHandler) checkToken(c *Call, q *api.CheckTokenRequest) {
	e := checkName("name", q.GetName())
	if q.GetToken() == 0 {
		e = apierror.Invalid("token: must be set and non-zero")
	}
	if e != nil {
		in.reject(c, e)
		return
	}
	in.reads.runAfterCatchUp(c, func() {
		m := in.machine()
		n := locks.Name(q.GetName())
		r := &api.CheckTokenResponse{Revision: m.Store().Revision()}
		if lock := m.Locks().Get(n); lock != nil && lock.Holders() > 0 {
			r.CurrentToken = uint64(lock.Record().Token)
			r.Current = m.Locks().Held(n, locks.Token(q.GetToken())) != nil
		}
		if e := m.Elections().Get(n); e != nil && e.Leader() != nil && !r.Current {
			leads := uint64(e.Leader().Token)
			r.Current = leads == q.GetToken()
			if r.Current || r.CurrentToken == 0 {
				r.CurrentToken = leads
			}
		}
		in.reply(c, &api.Response{Result: &api.Response_CheckToken{CheckToken: r}})
	})
}

// listLocks responds with one page of the locks that have holders or waiters.
func (in *queryHandler) listLocks(c *Call, q *api.ListLocksRequest) {
	w := &spaceListing[*api.LockInfo]{
		call: c, space: store.Locks, encodeRecord: func(rec store.Record) (*api.LockInfo, bool) {
			return in.encodeListedLock(rec, in.authorizer.identityFilterFor(c))
		},
		buildResponse: func(list []*api.LockInfo, more bool, revision uint64) *api.Response {
			return &api.Response{
				Result: &api.Response_ListLocks{ListLocks: &api.ListLocksResponse{Locks: list, More: more, Revision: revision}},
			}
		},
	}
	w.start(in, q)
}

// encodeListedLock encodes a lock for a listing. ok is false if the lock has neither holders nor waiters.
func (in *queryHandler) encodeListedLock(rec store.Record, see identityFilter) (_ *api.LockInfo, ok bool) {
	lock := in.machine().Locks().Get(locks.Name(rec.Key))
	if lock == nil {
		return nil, false
	}
	return in.currentLockInfo(lock, rec.Mod, see), true
}
