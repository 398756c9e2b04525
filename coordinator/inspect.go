package coordinator

import (
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Bounds of what is shown of one session or lock, and of one answer.
const (
	maxShown     = 1000
	maxPageBytes = 2 << 20
)

// inspection answers requests that read the state, and encodes records for clients. It
// changes nothing.
type inspection struct{ *loop }

func (in *inspection) showSession(c *call, q *api.ShowSessionRequest) {
	id := sessions.ID(q.GetSession())
	if e := checkSession(q.GetSession()); e != nil {
		in.refuse(c, e)
		return
	}
	in.reads.then(c, func() {
		m := in.machine()
		s := m.Sessions().Get(id)
		if s == nil {
			in.refuse(c, sessionNotFound(id))
			return
		}
		info := in.sessionInfo(s)
		if after := q.GetKeysAfter(); len(after) > 0 {
			info.Keys = in.keysOf(id, string(after))
		}
		in.reply(c, &api.Response{Result: &api.Response_ShowSession{ShowSession: &api.ShowSessionResponse{
			Session: in.gate.hideNames(c, info), Revision: m.Store().Revision(),
		}}})
	})
}

func (in *inspection) sessionInfo(s *sessions.Session) *api.SessionInfo {
	m := in.machine()
	info := &api.SessionInfo{
		Id: uint64(s.ID), TtlMs: millis(s.TTL), RemainingMs: millis(s.Remaining(m.Now())),
		Labels: s.Labels.Map(), CreatedRevision: s.Created, Owner: s.Owner(),
	}
	info.LockCount = uint32(m.Locks().HeldBy(s.ID))
	for _, c := range m.Locks().Oldest(s.ID, maxVisited) {
		for _, it := range c.Items() {
			if c.Granted() && len(info.Locks) < maxShown {
				info.Locks = append(info.Locks, string(it.Name))
			}
		}
	}
	for _, c := range m.Elections().Oldest(s.ID, maxVisited) {
		if c.Granted() && len(info.Elections) < maxShown {
			info.Elections = append(info.Elections, string(c.Election))
		}
	}
	info.KeyCount = uint32(m.Store().OwnedKeys(uint64(s.ID)))
	info.Keys = in.keysOf(s.ID, "")
	return info
}

// keysOf lists the first keys of a session after one.
func (in *inspection) keysOf(id sessions.ID, after string) (keys [][]byte) {
	for _, k := range in.machine().Store().OwnedAfter(uint64(id), after, maxShown) {
		keys = append(keys, []byte(k))
	}
	return keys
}

// until returns the milliseconds until a deadline.
func (in *inspection) until(t sessions.Time) uint64 {
	return max(1, millis(t-in.machine().Now())) // 0 means no deadline
}

// left returns the milliseconds until the cell ends a grant; 0: it has no end, or has ended.
func (in *inspection) left(h *locks.Hold) uint64 {
	if h.Ends() <= in.machine().Now() {
		return 0
	}
	return in.until(h.Ends())
}

// leftMillis is millis of a time that is bounded if it is not 0.
func leftMillis(d sessions.Duration) uint64 {
	if d == 0 {
		return 0
	}
	return max(1, millis(d))
}

func millis(d sessions.Duration) uint64 { return uint64(max(0, d) / sessions.Millisecond) }

// showLock answers with a lock, its holders and its queue.
func (in *inspection) showLock(c *call, q *api.ShowLockRequest) {
	n := locks.Name(q.GetName())
	if e := checkName("name", q.GetName()); e != nil {
		in.refuse(c, e)
		return
	}
	in.reads.then(c, func() {
		m := in.machine()
		lock := m.Locks().Get(n)
		if lock == nil {
			in.refuse(c, lockNotFound(n))
			return
		}
		rec, _ := m.Store().Get(store.Locks, string(n))
		see := in.gate.viewer(c)
		info := in.lockInfo(n, lock.Record(), rec.Mod, see)
		info.WaiterCount = uint32(lock.Waiting())
		addWaits(info, m.Locks(), in.gate.knowsLock(c))
		lock.Waiters(func(w *locks.Claim, it locks.Item) bool {
			info.Waiters = append(info.Waiters, in.waiterOf(w, it, len(info.Waiters)+1, see))
			return len(info.Waiters) < maxShown
		})
		if len(info.Holders) == 0 && len(info.Waiters) > 0 {
			info.Mode = info.Waiters[0].Mode
		}
		in.reply(c, &api.Response{Result: &api.Response_ShowLock{ShowLock: &api.ShowLockResponse{
			Lock: info, Revision: m.Store().Revision(), UsualHoldMs: usualHold(m.Tenures(n)),
		}}})
	})
}

// usualHold is the median length of tenures in milliseconds, at least 1; 0 if none is known.
func usualHold(list []machine.PastTenure) uint64 {
	var held []int64
	for _, t := range list {
		if t.Since != 0 && !t.Kept() {
			held = append(held, max(1, t.Until-t.Since))
		}
	}
	if len(held) == 0 {
		return 0
	}
	slices.Sort(held)
	return uint64(held[len(held)/2])
}

func lockNotFound(n locks.Name) *api.Error {
	return refuse(api.Code_LOCK_NOT_FOUND, "lock %q: it has no holder and no waiters", string(n))
}

func (in *inspection) waiterOf(w *locks.Claim, it locks.Item, position int, see viewer) *api.LockWaiter {
	a := &api.LockWaiter{
		Session: uint64(w.ID.Session), Sequence: uint64(w.ID.Sequence), Position: uint32(position),
		SinceUnixMs: w.Queued, Labels: w.Labels.Map(), Mode: api.Mode(it.Mode), Permits: it.Permits,
		Identity: see(in.opener("", w.ID)),
	}
	if w.Deadline != 0 {
		a.DeadlineMs = in.until(w.Deadline)
	}
	return a
}

// lockInfo encodes the record of a lock.
func (in *inspection) lockInfo(n locks.Name, r locks.Record, mod uint64, see viewer) *api.LockInfo {
	info := &api.LockInfo{
		Name: string(n), Token: uint64(r.Token), Revision: mod, Last: predecessorOf(r.Last),
		DelayedMs: millis(r.Delayed - in.machine().Now()),
	}
	for _, h := range r.Holders {
		info.Mode, info.Capacity = api.Mode(h.Mode), h.Capacity
		info.Holders = append(info.Holders, &api.LockHolder{
			Session: uint64(h.Claim.Session), Sequence: uint64(h.Claim.Sequence), Token: uint64(h.Token),
			SinceUnixMs: h.Since, SinceRevision: h.Revision, Labels: h.Labels.Map(), Permits: h.Permits,
			AtMostMs: in.left(h.Hold), Identity: see(in.opener(h.Identity, h.Claim)), Kept: h.Kept, Value: []byte(h.Value),
		})
	}
	for _, t := range r.Ended {
		info.Ended = append(info.Ended, predecessorOf(t))
	}
	return info
}

// lockValue encodes the value of a lock's record.
func (in *inspection) lockValue(rec store.Record, see viewer) []byte {
	r, err := locks.ReadRecord([]byte(rec.Value))
	if err == nil {
		var b []byte
		if b, err = in.lockInfo(locks.Name(rec.Key), r, rec.Mod, see).MarshalVT(); err == nil {
			return b
		}
	}
	in.log.Error().Err(err).Str("lock", rec.Key).Msg("encoding the record of a lock failed")
	return nil
}

// checkToken answers whether a token is a current grant of the lock or the election with
// a name. Both may exist; a token belongs to one grant only.
func (in *inspection) checkToken(c *call, q *api.CheckTokenRequest) {
	e := checkName("name", q.GetName())
	if q.GetToken() == 0 {
		e = invalid("token: it is missing: 0 is no token")
	}
	if e != nil {
		in.refuse(c, e)
		return
	}
	in.reads.then(c, func() {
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

// showElection answers with an election, its leader and the candidates that
// wait, as many as fit into an answer.
func (in *inspection) showElection(c *call, q *api.ShowElectionRequest) {
	n := locks.Name(q.GetName())
	if e := checkName("name", q.GetName()); e != nil {
		in.refuse(c, e)
		return
	}
	in.reads.then(c, func() {
		v, ok := in.machine().Election(n, maxShown)
		if !ok {
			in.refuse(c, electionNotFound(n))
			return
		}
		see := in.gate.viewer(c)
		info := in.electionInfo(&v, see)
		size := info.SizeVT()
		for _, s := range v.Standing {
			candidate := in.candidateOf(s, see)
			if size += candidate.SizeVT() + 8; size > maxPageBytes {
				break
			}
			info.Candidates = append(info.Candidates, candidate)
		}
		in.reply(c, &api.Response{Result: &api.Response_ShowElection{ShowElection: &api.ShowElectionResponse{
			Election: info, Revision: in.machine().Store().Revision(),
		}}})
	})
}

func electionNotFound(n locks.Name) *api.Error {
	return refuse(api.Code_NOT_FOUND, "election %q: it never had a leader, or its history is gone", string(n))
}

// electionInfo encodes an election without its candidates.
func (in *inspection) electionInfo(v *machine.ElectionView, see viewer) *api.ElectionInfo {
	r := &v.Record
	info := &api.ElectionInfo{
		Name: string(v.Name), Term: r.Term, Token: uint64(r.Token), Revision: v.Mod, CreateRevision: v.Create,
		CandidateCount: uint32(v.Waiting), Last: predecessorOf(r.Last), DelayedMs: millis(r.Delayed - in.machine().Now()),
	}
	if r.Ended {
		info.Ended = []*api.Predecessor{info.Last}
	}
	if x := r.Leader; x != nil {
		info.Leader = &api.Leader{
			Session: uint64(x.Claim.Session), Sequence: uint64(x.Claim.Sequence), Token: uint64(r.Token), Value: []byte(x.Value),
			SinceUnixMs: x.Since, SinceRevision: x.Revision, Labels: x.Labels.Map(),
			Priority: int32(x.Priority), TenureMs: millis(x.Tenure), AtMostMs: in.left(x.Hold),
			Identity: see(in.opener(x.Identity, x.Claim)),
		}
		info.AgingMs = millis(x.Aging)
	}
	if v.Preempt != 0 {
		info.PreemptMs = in.until(v.Preempt)
	}
	return info
}

func (in *inspection) candidateOf(s machine.Standing, see viewer) *api.Candidate {
	a := &api.Candidate{
		Session: uint64(s.ID.Session), Sequence: uint64(s.ID.Sequence), Value: []byte(s.Value), Position: uint32(s.Position),
		Priority: int32(s.Priority), Effective: int32(s.Effective), Preempt: s.Preempt, SinceUnixMs: s.Queued, Labels: s.Labels.Map(),
		Identity: see(in.opener("", s.ID)),
	}
	if s.Deadline != 0 {
		a.DeadlineMs = in.until(s.Deadline)
	}
	return a
}

// electionValue encodes the value of an election's record of any revision.
func (in *inspection) electionValue(rec store.Record, see viewer) []byte {
	if v, ok := machine.ReadElection(rec); ok {
		if b, err := in.electionInfo(&v, see).MarshalVT(); err == nil {
			return b
		}
	}
	in.unreadable(rec)
	return nil
}

func (in *inspection) unreadable(rec store.Record) {
	in.log.Error().Str("election", rec.Key).Uint64("revision", rec.Mod).Msg("encoding the record of an election failed")
}
