package sdk

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
)

// Mode is how a lock is held.
type Mode string

// The modes.
const (
	ModeExclusive Mode = "exclusive" // one holder
	ModeShared    Mode = "shared"    // any number of holders, none of them exclusive
	ModePermits   Mode = "permits"   // holders whose permits fit the capacity
)

// EndReason says how a tenure or a session ended; empty: it has not.
type EndReason string

// The reasons.
const (
	ReasonReleased    EndReason = "released"    // by its holder
	ReasonExpired     EndReason = "expired"     // its session's time ran out
	ReasonClosed      EndReason = "closed"      // its session was closed by its owner
	ReasonEnded       EndReason = "ended"       // its session was ended by an operator
	ReasonBroken      EndReason = "broken"      // an operator broke the grant
	ReasonTransferred EndReason = "transferred" // handed over
)

// MarshalJSON writes null for a tenure that has not ended.
func (r EndReason) MarshalJSON() ([]byte, error) {
	if r == "" {
		return []byte("null"), nil
	}
	return []byte(`"` + string(r) + `"`), nil
}

// LockInfo describes a lock. Times are those of the cell's
// leader; use them for people, not for decisions.
type LockInfo struct {
	Name string `json:"name"`
	Mode Mode   `json:"mode"`
	// Token is the newest one granted of this lock.
	Token   Token    `json:"token"`
	Holders []Holder `json:"holders"`
	// Waiters are in order, cut at 1000; Locks leaves them out. WaiterCount
	// counts them all.
	Waiters     []Waiter `json:"waiters"`
	WaiterCount int      `json:"waiter_count"`
	// Capacity is that of a lock with permits, otherwise 0.
	Capacity int `json:"capacity"`
	// DelayedUntil is when the lock delay ends; until then the lock is not granted. nil: no delay.
	DelayedUntil *time.Time `json:"delayed_until"`
	// Revision is when the record changed last.
	Revision uint64 `json:"revision"`
	// UsualHoldMillis is for how many milliseconds the lock is usually held: the median of its
	// last tenures that are over, up to 20. Only ShowLock knows it; 0: there was none.
	UsualHoldMillis int64 `json:"usual_hold_ms,omitempty"`
}

// Holder is one grant of a lock.
type Holder struct {
	Session       SessionID         `json:"session"`
	Token         Token             `json:"token"`
	Since         time.Time         `json:"since"`
	SinceRevision uint64            `json:"-"`
	Labels        map[string]string `json:"labels"`
	Permits       int               `json:"permits"`
	// Until is when the cell ends the grant, see [AtMost]; nil: it has no end.
	Until *time.Time `json:"until,omitempty"`
	// Identity opened the session, and the client cannot choose it, as it does the labels. It is empty
	// if rights were off then, or if you may not see the sessions of that identity.
	Identity string `json:"identity,omitempty"`
	// Kept: its client may be keeping the lock without using it, see [KeepFor].
	Kept bool `json:"kept,omitempty"`
	// Value is the last one that it has proclaimed.
	Value Value `json:"value,omitempty"`
	// Waits is what it waits for itself: up to 3 claims, of up to 16 holders. Only ShowLock knows it.
	Waits []HolderWait `json:"waits,omitempty"`
}

// HolderWait is a claim that the holder of a lock waits for.
type HolderWait struct {
	// Names are its locks; an empty one is a lock that you may not read. Any: it waits for one of them, see [Or].
	Names   []string  `json:"names"`
	Any     bool      `json:"any,omitempty"`
	Session SessionID `json:"session"`
	Since   time.Time `json:"since"`
	// Under: its caller keeps the lock until the claim is granted. Otherwise it is only known to be of the same session.
	Under bool `json:"under"`
}

// Waiter is one claim in the queue of a lock.
type Waiter struct {
	Session SessionID `json:"session"`
	// Position counts from 1, which is next.
	Position int       `json:"position"`
	Since    time.Time `json:"since"`
	// Deadline is until when it waits; nil: for ever.
	Deadline *time.Time        `json:"deadline"`
	Labels   map[string]string `json:"labels"`
	Mode     Mode              `json:"-"`
	Permits  int               `json:"-"`
	Identity string            `json:"identity,omitempty"` // see [Holder]
}

// Tenure is one grant in the history of a lock.
type Tenure struct {
	Name    string            `json:"name"`
	Token   Token             `json:"token"`
	Session SessionID         `json:"session"`
	Labels  map[string]string `json:"labels"`
	// ToRevision is 0 and ToTime nil while it is held.
	FromRevision uint64     `json:"from_revision"`
	ToRevision   uint64     `json:"to_revision"`
	FromTime     time.Time  `json:"from_time"`
	ToTime       *time.Time `json:"to_time"`
	Ended        EndReason  `json:"ended"`
	// Reason and By are the reason and the name that an operator gave for ending it.
	Reason string `json:"reason,omitempty"`
	By     string `json:"by,omitempty"`
	// Identity opened the session, see [Holder]. It is kept when the session is over.
	Identity string `json:"identity,omitempty"`
	// LastToken and Value are those of [Predecessor].
	LastToken Token `json:"last_token,omitempty"`
	Value     Value `json:"value,omitempty"`
}

// History is the recorded tenures of a lock, oldest first.
type History struct {
	Tenures []Tenure `json:"tenures"`
	// CompactedRevision: of the tenures that ended before it, there are only the last ones of a
	// lock, up to 20 and for 30 days.
	CompactedRevision uint64 `json:"compacted_revision"`
	Revision          uint64 `json:"revision"`
}

// SessionInfo describes a session.
type SessionInfo struct {
	ID SessionID `json:"id"`
	// TTLMillis and RemainingMillis are milliseconds; the remaining time is
	// the cell's, which is longer than what the session's client counts.
	TTLMillis       int64             `json:"ttl_ms"`
	RemainingMillis int64             `json:"remaining_ms"`
	Labels          map[string]string `json:"labels"`
	// Locks, Elections and Keys are cut at 1000; the counts are not.
	Locks           []string `json:"locks"`
	LockCount       int      `json:"lock_count"`
	Elections       []string `json:"elections"`
	Keys            []string `json:"keys"`
	KeyCount        int      `json:"key_count"`
	CreatedRevision uint64   `json:"created_revision"`
	Owner           string   `json:"owner,omitempty"` // identity that opened it; empty: rights were off
}

// TokenCheck is the answer to whether a token is a current grant.
type TokenCheck struct {
	Current bool `json:"current"`
	// CurrentToken is the newest one granted of the lock; 0: the lock is free.
	CurrentToken Token  `json:"current_token"`
	Revision     uint64 `json:"revision"`
}

// Status is the state of a cell as the node that was asked sees it.
type Status struct {
	Cell     string       `json:"cell"`
	Revision uint64       `json:"revision"`
	Leader   string       `json:"leader"` // name; empty while unknown
	Nodes    []NodeStatus `json:"nodes"`
	Sessions uint64       `json:"sessions"`
	Locks    uint64       `json:"locks"`
	Waiters  uint64       `json:"waiters"`
	// Elections counts those with a leader, Candidates the candidates that wait.
	Elections  uint64 `json:"elections"`
	Candidates uint64 `json:"candidates"`
	// StateBytes is the size of the state, QuotaBytes what it may grow to (0: no quota).
	StateBytes        uint64 `json:"state_bytes"`
	QuotaBytes        uint64 `json:"quota_bytes"`
	CompactedRevision uint64 `json:"compacted_revision"`
	Node              string `json:"node"` // the node that answered
	// Level is the version of the cell's log and requests; it rises by itself once all
	// nodes run a newer program. LevelWaits says what it waits for.
	Level      int    `json:"level"`
	LevelWaits string `json:"level_waits,omitempty"`
	// HistoryMillis and HistoryRevisions are for how long and for how many revisions history
	// is kept at most.
	HistoryMillis    int64  `json:"history_age_ms,omitempty"`
	HistoryRevisions uint64 `json:"history_revisions,omitempty"`
	// ShortOfMemory is the node for whose memory the state does not grow: it comes near its
	// limit. Empty: none.
	ShortOfMemory string `json:"short_of_memory,omitempty"`
	// Rights says whether the cell judges requests; empty: the node runs a version without rights.
	Rights RightsMode `json:"rights,omitempty"`
	// Exposed is where other machines reach the node that answered, although rights are off.
	Exposed string `json:"exposed,omitempty"`
	// AnonymousSessions are those of clients that showed no credential, while rights are on or on trial.
	AnonymousSessions int `json:"anonymous_sessions,omitempty"`
	// Quotas are those of which nine tenths are used, and that this client may see.
	Quotas []Quota `json:"quotas,omitempty"`
	// Expiring are access tokens that are in use and expire soon, the first one first, as far as this client may see them.
	Expiring []Credential `json:"expiring,omitempty"`
	// Usage divides StateBytes by kind; zero: the node runs an older version.
	Usage Usage `json:"usage"`
	// Own: this client may not look at the cluster. Sessions, Locks and Waiters are its own, and what only
	// operators need is left out.
	Own bool `json:"own,omitempty"`
	// Looks is what needs somebody's attention, the most important first; only from [Client.Inspect].
	Looks []Look `json:"looks,omitempty"`
}

// Look is a warning about the cell for its operator, such as a node that is down. Its field What decides which others are set.
type Look struct {
	// What is node, differs, disk, memory, quota, clock, certificate, held (a lock for much longer than usual), expiring (the
	// session of a lock's holder) or lost (the leader of an election that nobody stands for). Later versions add others.
	What string `json:"what"`
	Name string `json:"name,omitempty"` // of the node, lock or election; empty: it is about the state
	Host string `json:"host,omitempty"` // of the holder
	// Since is when the holder got the lock or was heard last, or the election lost its leader. Ends is when the certificate
	// or the session of the holder does.
	Since       *time.Time `json:"since,omitempty"`
	Ends        *time.Time `json:"ends,omitempty"`
	UsualMillis int64      `json:"usual_ms,omitempty"` // for how long the lock is usually held
	Waiting     uint64     `json:"waiting,omitempty"`
	Next        string     `json:"next,omitempty"`  // the host of the first that waits
	Spare       int        `json:"spare,omitempty"` // node: how many more may fail
}

// Usage is the size of the parts of the state, in bytes.
type Usage struct {
	Keys      uint64 `json:"keys"`
	History   uint64 `json:"history"`
	Locks     uint64 `json:"locks"`
	Elections uint64 `json:"elections"`
	Sessions  uint64 `json:"sessions"` // with remembered replies and waiting claims
}

// Settings are those of the cell, which all its nodes share.
type Settings struct {
	// QuotaBytes is the size from which on the state cannot grow.
	QuotaBytes uint64
	// HistoryAge and HistoryRevisions are for how long and for how many revisions history is
	// kept at most.
	HistoryAge       time.Duration
	HistoryRevisions uint64
}

// NodeStatus is one node of a cell.
type NodeStatus struct {
	Name     string `json:"name"`
	ID       string `json:"id"` // sixteen hexadecimal digits
	Endpoint string `json:"endpoint"`
	Peer     string `json:"peer"`
	Role     string `json:"role"` // leader, follower, candidate, learner, unknown
	Term     uint64 `json:"term"`
	Applied  uint64 `json:"applied"`
	Version  string `json:"version"`
	// Healthy: it has a leader, has caught up with it, and has reported so within the last
	// second or so. A node of the first release is healthy if it sends messages.
	// HeardMillis is how long ago a node reported last; 0 for the node that answers, and
	// for one that never did.
	Healthy     bool  `json:"healthy"`
	HeardMillis int64 `json:"heard_ms"`
	// State is what the node does: starting, leaderless, catching-up, serving,
	// read-only (the cell has reached its quota, or a node comes near its memory limit),
	// wrong-clock, disk-full or stopping. Later versions add others. Empty: it has not reported
	// lately, or runs the first release.
	State string `json:"state"`
	// Level is the highest that the node supports.
	Level int `json:"level"`
	// Learner: it has no vote. AwaitsVote: it gets one when it has caught up.
	Learner    bool `json:"learner"`
	AwaitsVote bool `json:"awaits_vote"`
	// CertificateExpires is when the first of its certificates does; nil: without TLS.
	CertificateExpires *time.Time `json:"certificate_expires,omitempty"`
	// DiffersIndex is the entry of the log at which the node's state was not that of the
	// majority. Such a node ends and must be replaced. 0: none is known.
	DiffersIndex uint64 `json:"differs_index,omitempty"`
	// MemoryBytes is what the node needs, without what it could free, and MemoryLimitBytes
	// what it may use; 0: without a limit, or not known.
	MemoryBytes      uint64 `json:"memory_bytes,omitempty"`
	MemoryLimitBytes uint64 `json:"memory_limit_bytes,omitempty"`
	// DiskBytes is the size of the file system that has the node's data, and DiskFreeBytes what
	// is free of it; 0: not known.
	DiskBytes     uint64 `json:"disk_bytes,omitempty"`
	DiskFreeBytes uint64 `json:"disk_free_bytes,omitempty"`
	// Doors are its settings for clients of other systems that are not the default, such as "etcd-cell=billing".
	Doors string `json:"doors,omitempty"`
}

// Hashes are the hashes of the state of every node.
type Hashes struct {
	Nodes []NodeHash `json:"nodes"`
	// Equal: every node answered, with the same hash at the same index.
	Equal bool `json:"equal"`
}

// NodeHash is the hash of one node's state at one index of the log.
type NodeHash struct {
	Name     string `json:"name"`
	ID       string `json:"id"`
	Index    uint64 `json:"index"`
	Revision uint64 `json:"revision"`
	Hash     string `json:"hash"`
	Error    string `json:"error,omitempty"` // why there is no hash
}

// LockOf reads the record of a lock that Range or Watch found in the space
// Locks. It has the holders, not the waiters.
func LockOf(kv KeyValue) (LockInfo, error) {
	var l api.LockInfo
	if err := l.UnmarshalVT(kv.Value); err != nil {
		return LockInfo{}, fmt.Errorf("the value of key %q is not the record of a lock: %w", shorten(kv.Key), err)
	}
	return lockInfoOf(&l, time.Now()), nil
}

func modeOf(m api.Mode) Mode {
	switch m {
	case api.Mode_SHARED:
		return ModeShared
	case api.Mode_PERMITS:
		return ModePermits
	default:
		return ModeExclusive
	}
}

func endReasonOf(r api.EndReason) EndReason {
	switch r {
	case api.EndReason_END_RELEASED:
		return ReasonReleased
	case api.EndReason_END_EXPIRED:
		return ReasonExpired
	case api.EndReason_END_CLOSED:
		return ReasonClosed
	case api.EndReason_END_ENDED:
		return ReasonEnded
	case api.EndReason_END_BROKEN:
		return ReasonBroken
	case api.EndReason_END_TRANSFERRED:
		return ReasonTransferred
	default:
		return ""
	}
}

func lockInfoOf(l *api.LockInfo, now time.Time) LockInfo {
	out := LockInfo{
		Name: l.GetName(), Mode: modeOf(l.GetMode()), Token: Token(l.GetToken()),
		Holders: make([]Holder, 0, len(l.GetHolders())), Waiters: make([]Waiter, 0, len(l.GetWaiters())),
		WaiterCount: int(l.GetWaiterCount()), Capacity: int(l.GetCapacity()), Revision: l.GetRevision(),
		DelayedUntil: after(now, l.GetDelayedMs()),
	}
	for _, h := range l.GetHolders() {
		out.Holders = append(out.Holders, Holder{
			Session: SessionID(h.GetSession()), Token: Token(h.GetToken()), Since: time.UnixMilli(h.GetSinceUnixMs()),
			SinceRevision: h.GetSinceRevision(), Labels: labelsOf(h.GetLabels()), Permits: int(h.GetPermits()),
			Until: after(now, h.GetAtMostMs()), Identity: h.GetIdentity(), Kept: h.GetKept(), Value: h.GetValue(), Waits: waitsOf(h),
		})
	}
	for _, w := range l.GetWaiters() {
		out.Waiters = append(out.Waiters, Waiter{
			Session: SessionID(w.GetSession()), Position: int(w.GetPosition()), Since: time.UnixMilli(w.GetSinceUnixMs()),
			Deadline: after(now, w.GetDeadlineMs()), Labels: labelsOf(w.GetLabels()), Mode: modeOf(w.GetMode()), Permits: int(w.GetPermits()),
			Identity: w.GetIdentity(),
		})
	}
	out.WaiterCount = max(out.WaiterCount, len(out.Waiters))
	return out
}

func waitsOf(h *api.LockHolder) (l []HolderWait) {
	for _, w := range h.GetWaits() {
		l = append(l, HolderWait{Names: w.GetNames(), Any: w.GetAny(), Session: SessionID(w.GetSession()), Since: time.UnixMilli(w.GetSinceUnixMs()), Under: w.GetUnder()})
	}
	return l
}

func tenureOf(t *api.LockTenure) Tenure {
	return Tenure{
		Name: t.GetName(), Token: Token(t.GetToken()), Session: SessionID(t.GetSession()), Labels: labelsOf(t.GetLabels()),
		FromRevision: t.GetFromRevision(), ToRevision: t.GetToRevision(),
		FromTime: time.UnixMilli(t.GetFromUnixMs()), ToTime: moment(t.GetToUnixMs()),
		Ended: endReasonOf(t.GetEnded()), Reason: t.GetReason(), By: t.GetBy(), Identity: t.GetIdentity(),
		LastToken: Token(t.GetLastToken()), Value: t.GetValue(),
	}
}

func sessionInfoOf(s *api.SessionInfo) SessionInfo {
	out := SessionInfo{
		ID: SessionID(s.GetId()), TTLMillis: int64(s.GetTtlMs()), RemainingMillis: int64(s.GetRemainingMs()),
		Labels: labelsOf(s.GetLabels()), Locks: append([]string{}, s.GetLocks()...), Elections: append([]string{}, s.GetElections()...),
		Keys: make([]string, 0, len(s.GetKeys())), LockCount: int(s.GetLockCount()), KeyCount: int(s.GetKeyCount()),
		CreatedRevision: s.GetCreatedRevision(), Owner: s.GetOwner(),
	}
	for _, k := range s.GetKeys() {
		out.Keys = append(out.Keys, string(k))
	}
	out.LockCount = max(out.LockCount, len(out.Locks))
	out.KeyCount = max(out.KeyCount, len(out.Keys))
	return out
}

// moment is nil for a time that is not known.
func moment(unixMs int64) *time.Time {
	if unixMs == 0 {
		return nil
	}
	t := time.UnixMilli(unixMs)
	return &t
}

// after turns a remaining time into a moment; nil for none.
func after(now time.Time, ms uint64) *time.Time {
	if ms == 0 {
		return nil
	}
	t := now.Add(millis(ms))
	return &t
}

// labelsOf makes sure that JSON has {} and not null.
func labelsOf(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
