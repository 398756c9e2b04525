package sdk

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
)

// Mode is the mode in which a lock is held.
type Mode string

// The lock modes.
const (
	ModeExclusive Mode = "exclusive" // one holder
	ModeShared    Mode = "shared"    // any number of holders, none of them exclusive
	ModePermits   Mode = "permits"   // a semaphore: the holders' permits fit within the capacity
)

// EndReason says how a tenure or session ended. It is empty until then.
type EndReason string

// The end reasons.
const (
	ReasonReleased    EndReason = "released"    // the holder released the lock
	ReasonExpired     EndReason = "expired"     // the session expired
	ReasonClosed      EndReason = "closed"      // the client closed the session
	ReasonEnded       EndReason = "ended"       // an operator ended the session
	ReasonBroken      EndReason = "broken"      // an operator broke the lock
	ReasonTransferred EndReason = "transferred" // the leadership was transferred
)

// MarshalJSON writes null for a tenure that has not ended.
func (r EndReason) MarshalJSON() ([]byte, error) {
	if r == "" {
		return []byte("null"), nil
	}
	return []byte(`"` + string(r) + `"`), nil
}

// LockInfo describes a lock. Its times come from the Raft leader's clock, and are for display only.
type LockInfo struct {
	Name string `json:"name"`
	Mode Mode   `json:"mode"`
	// Token is the lock's most recent fencing token.
	Token   Token    `json:"token"`
	Holders []Holder `json:"holders"`
	// Waiters lists the first 1000 waiters in queue order. Locks omits the list. WaiterCount is the total number.
	Waiters     []Waiter `json:"waiters"`
	WaiterCount int      `json:"waiter_count"`
	// Capacity is the total number of permits of a semaphore, and 0 for other locks.
	Capacity int `json:"capacity"`
	// DelayedUntil is when the wait for former holders, or a minimum hold time, ends at the latest. It is nil if there is no such wait.
	DelayedUntil *time.Time `json:"delayed_until"`
	// Stopping lists up to 16 former holders that keep their place. It is not set by LockOf.
	Stopping []StoppingHolder `json:"stopping,omitempty"`
	// Revision is the revision at which the lock's record last changed.
	Revision uint64 `json:"revision"`
	// UsualHoldMillis is the median hold time of up to 20 recent holders, or 0 if none has ended. Only ShowLock sets
	// it.
	UsualHoldMillis int64 `json:"usual_hold_ms,omitempty"`
}

// Holder describes one holder of a lock.
type Holder struct {
	Session       SessionID         `json:"session"`
	Token         Token             `json:"token"`
	Since         time.Time         `json:"since"`
	SinceRevision uint64            `json:"-"`
	Labels        map[string]string `json:"labels"`
	Permits       int               `json:"permits"`
	// Until is when the lock expires because of [AtMost], or nil.
	Until *time.Time `json:"until,omitempty"`
	// Expires is when a detached lock ([Lock.Detach]) expires unless its handle is renewed. It is nil for any other holder.
	Expires *time.Time `json:"expires,omitempty"`
	// Identity is the authenticated identity that opened the session. Unlike labels, the client cannot choose it. It
	// is empty if authentication was disabled at the time, or if you may not see that identity's sessions.
	Identity string `json:"identity,omitempty"`
	// Kept is true if the client may be caching the lock without using it; see [KeepFor].
	Kept bool `json:"kept,omitempty"`
	// Value is the last value that the holder set.
	Value Value `json:"value,omitempty"`
	// Waits lists up to 3 lock requests that this holder is itself waiting for. Only ShowLock sets it, for up to 16
	// holders.
	Waits []HolderWait `json:"waits,omitempty"`
}

// HolderWait is a waiting request of a lock's holder.
type HolderWait struct {
	// Names lists the requested locks. A name is empty if you may not read that lock. Any is true if one of the locks
	// is enough; see [Or].
	Names   []string  `json:"names"`
	Any     bool      `json:"any,omitempty"`
	Session SessionID `json:"session"`
	Since   time.Time `json:"since"`
	// Under is true if the caller keeps the held lock until this request is granted. Otherwise the request is only
	// known to come from the same session.
	Under bool `json:"under"`
}

// Waiter is a request in the queue of a lock.
type Waiter struct {
	Session SessionID `json:"session"`
	// Position is the place in the queue; 1 is next.
	Position int       `json:"position"`
	Since    time.Time `json:"since"`
	// Deadline is when the wait times out, or nil if it has no timeout.
	Deadline *time.Time        `json:"deadline"`
	Labels   map[string]string `json:"labels"`
	Mode     Mode              `json:"-"`
	Permits  int               `json:"-"`
	Identity string            `json:"identity,omitempty"` // see [Holder]
}

// Tenure is the entry for one holder in a lock's history.
type Tenure struct {
	Name    string            `json:"name"`
	Token   Token             `json:"token"`
	Session SessionID         `json:"session"`
	Labels  map[string]string `json:"labels"`
	// ToRevision is 0 and ToTime is nil for a current holder.
	FromRevision uint64     `json:"from_revision"`
	ToRevision   uint64     `json:"to_revision"`
	FromTime     time.Time  `json:"from_time"`
	ToTime       *time.Time `json:"to_time"`
	Ended        EndReason  `json:"ended"`
	// Reason and By are the operator's reason and name, if an operator ended the tenure.
	Reason string `json:"reason,omitempty"`
	By     string `json:"by,omitempty"`
	// ByIdentity is the operator's authenticated identity; see [Predecessor].
	ByIdentity string `json:"by_identity,omitempty"`
	// Identity is the identity that opened the session; see [Holder]. It remains after the session has ended.
	Identity string `json:"identity,omitempty"`
	// LastToken and Value have the same meaning as in [Predecessor].
	LastToken Token `json:"last_token,omitempty"`
	Value     Value `json:"value,omitempty"`
}

// History lists the recorded holders of a lock, oldest first.
type History struct {
	Tenures []Tenure `json:"tenures"`
	// More reports that the limit has left out older tenures.
	More bool `json:"more,omitempty"`
	// CompactedRevision is the revision up to which the history was compacted. Before it, only the last 20 tenures of
	// a lock are kept, for 30 days.
	CompactedRevision uint64 `json:"compacted_revision"`
	Revision          uint64 `json:"revision"`
}

// SessionInfo describes a session.
type SessionInfo struct {
	ID SessionID `json:"id"`
	// TTLMillis and RemainingMillis are in milliseconds. RemainingMillis is the cluster's count; the session's client
	// gives up earlier.
	TTLMillis       int64             `json:"ttl_ms"`
	RemainingMillis int64             `json:"remaining_ms"`
	Labels          map[string]string `json:"labels"`
	// Locks, Elections and Keys list at most 1000 names each. The counts are complete.
	Locks           []string `json:"locks"`
	LockCount       int      `json:"lock_count"`
	Elections       []string `json:"elections"`
	ElectionCount   int      `json:"election_count"`
	Keys            []string `json:"keys"`
	KeyCount        int      `json:"key_count"`
	CreatedRevision uint64   `json:"created_revision"`
	Owner           string   `json:"owner,omitempty"` // identity that opened the session; empty if authentication was disabled
}

// TokenCheck is the result of [Client.CheckToken].
type TokenCheck struct {
	Current bool `json:"current"`
	// CurrentToken is the lock's most recent fencing token, or 0 if the lock is free.
	CurrentToken Token  `json:"current_token"`
	Revision     uint64 `json:"revision"`
}

// Status is the state of the cluster as seen by the responding node.
type Status struct {
	Cell     string       `json:"cell"`
	Revision uint64       `json:"revision"`
	Leader   string       `json:"leader"` // name of the Raft leader; empty if unknown
	Nodes    []NodeStatus `json:"nodes"`
	Sessions uint64       `json:"sessions"`
	Locks    uint64       `json:"locks"`
	Waiters  uint64       `json:"waiters"`
	// Elections is the number of elections that have a leader. Candidates is the number of waiting candidates.
	Elections  uint64 `json:"elections"`
	Candidates uint64 `json:"candidates"`
	// StateBytes is the size of the data. QuotaBytes is the storage quota, or 0 if there is none.
	StateBytes        uint64 `json:"state_bytes"`
	QuotaBytes        uint64 `json:"quota_bytes"`
	CompactedRevision uint64 `json:"compacted_revision"`
	Node              string `json:"node"` // the responding node
	// Level is the feature level, the version of the log format and requests. It rises automatically once all nodes
	// are upgraded. LevelWaits says what a pending upgrade is waiting for.
	Level      int    `json:"level"`
	LevelWaits string `json:"level_waits,omitempty"`
	// HistoryMillis and HistoryRevisions limit the retained history by age and by number of revisions.
	HistoryMillis    int64  `json:"history_age_ms,omitempty"`
	HistoryRevisions uint64 `json:"history_revisions,omitempty"`
	// MaxCellQuotaBytes is the largest storage quota that cells other than "default" may set. It is 0 if there is no maximum.
	MaxCellQuotaBytes uint64 `json:"max_cell_quota_bytes,omitempty"`
	// ZooKeeperAddresses is true if /zookeeper/config lists the client addresses of the nodes, as it does after an upgrade from version
	// 1.0.
	ZooKeeperAddresses bool `json:"zookeeper_addresses,omitempty"`
	// ShortOfMemory names a node that is close to its memory limit, if this cell's data cannot grow because of that.
	ShortOfMemory string `json:"short_of_memory,omitempty"`
	// Rights is the authentication mode.
	Rights RightsMode `json:"rights,omitempty"`
	// Exposed is the address at which other machines can reach the responding node while authentication is disabled.
	Exposed string `json:"exposed,omitempty"`
	// AnonymousSessions counts the sessions of clients without a credential, while authentication is enabled or in
	// trial mode.
	AnonymousSessions int `json:"anonymous_sessions,omitempty"`
	// Quotas lists the quotas that are at least 90% used and that this client may see.
	Quotas []Quota `json:"quotas,omitempty"`
	// Expiring lists the access tokens that are in use, expire soon and are visible to this client, earliest first.
	Expiring []Credential `json:"expiring,omitempty"`
	// Usage breaks StateBytes down by kind.
	Usage Usage `json:"usage"`
	// Own is true if this client lacks permission to inspect the cluster. Sessions, Locks and Waiters then count only
	// its own, and operator details are omitted.
	Own bool `json:"own,omitempty"`
	// Looks lists warnings, most important first. Only [Client.Inspect] sets it.
	Looks []Look `json:"looks,omitempty"`
	// JobWarnings names the periodic jobs whose last run failed, or that have missed a period since. These warnings have the
	// kind job and a Text, and say nothing about the cluster's health. Only [Client.Inspect] sets them.
	// A warning of the kind "election" names an election whose leaders keep failing.
	// A warning of the kind "monitoring" says that a limit leaves jobs or elections unmonitored.
	JobWarnings []Look `json:"job_warnings,omitempty"`
	// ConfigWarnings names problems of the setup. These warnings have the kind job-quota, plaintext, zone-name, leader-changes or
	// client-ca and a Text, and do not fail the health check. Only [Client.Inspect] sets them.
	ConfigWarnings []Look `json:"config_warnings,omitempty"`
	// CriticalZones lists the zones whose loss would stop this cell or, in the cell "default", any cell. It is empty unless all
	// voters have a zone.
	CriticalZones []CriticalZone `json:"critical_zones,omitempty"`
}

// Look is a warning for the operator, such as a node that is down. The field What determines which other fields are
// set.
type Look struct {
	// What is the kind of warning: node, differs (a node's state has diverged), disk, memory, quota, clock,
	// certificate, held (a lock is held much longer than usual), expiring (a holder's session is about to expire), lost
	// (an election has lost its leader and has no candidate), cell (a cell lacks a leader or a replica), vote (a node
	// should vote, and does not), frontend (a compatible API is misconfigured) or zone (a cell may not survive the loss of a
	// zone). More kinds may be added.
	What string `json:"what"`
	Name string `json:"name,omitempty"` // the node, lock or election; empty if the warning concerns all data
	Host string `json:"host,omitempty"` // the holder's host
	// Since is when the holder acquired the lock or last sent a keep-alive, or when the election lost its leader. Ends
	// is when the certificate or the holder's session expires.
	Since       *time.Time `json:"since,omitempty"`
	Ends        *time.Time `json:"ends,omitempty"`
	UsualMillis int64      `json:"usual_ms,omitempty"` // the lock's usual hold time
	Waiting     uint64     `json:"waiting,omitempty"`
	Next        string     `json:"next,omitempty"`  // the first waiter's host
	Spare       int        `json:"spare,omitempty"` // for node warnings: how many more nodes may fail
	// Text is the complete warning for the kinds cell, vote, frontend and damage, and for lost after a failed health check.
	// Cell is the cell that it concerns, if any.
	Text string `json:"text,omitempty"`
	Cell string `json:"cell,omitempty"`
}

// Usage is the size of each kind of data, in bytes.
type Usage struct {
	Keys      uint64 `json:"keys"`
	History   uint64 `json:"history"`
	Locks     uint64 `json:"locks"`
	Elections uint64 `json:"elections"`
	Sessions  uint64 `json:"sessions"` // includes cached responses and waiting requests
}

// Settings are the cluster-wide settings.
type Settings struct {
	// QuotaBytes is the storage quota: the maximum size of the data.
	QuotaBytes uint64
	// HistoryAge and HistoryRevisions limit the retained history by age and by number of revisions.
	HistoryAge       time.Duration
	HistoryRevisions uint64
}

// NodeStatus describes one node.
type NodeStatus struct {
	Name     string `json:"name"`
	ID       string `json:"id"` // sixteen hexadecimal digits
	Endpoint string `json:"endpoint"`
	Peer     string `json:"peer"`
	Role     string `json:"role"` // leader, follower, candidate, learner, unknown
	Term     uint64 `json:"term"`
	Applied  uint64 `json:"applied"`
	Version  string `json:"version"`
	// Healthy is true if the node reported within about a second that it has a leader and has caught up. HeardMillis is
	// the age of the last report. It is 0 for the responding node and for a node that has never reported.
	Healthy     bool  `json:"healthy"`
	HeardMillis int64 `json:"heard_ms"`
	// State is starting, leaderless, catching-up, serving, read-only (the storage quota is exhausted, or a node is
	// close to its memory limit), wrong-clock, disk-full or stopping. More states may be added. It is empty if the
	// node has not reported recently.
	State string `json:"state"`
	// Level is the highest feature level that the node supports.
	Level int `json:"level"`
	// Learner is true for a non-voting node. AwaitsVote is true if the node will be promoted once it has caught up.
	Learner    bool `json:"learner"`
	AwaitsVote bool `json:"awaits_vote"`
	// CertificateExpires is the earliest expiry of the node's certificates, or nil without TLS.
	CertificateExpires *time.Time `json:"certificate_expires,omitempty"`
	// PlainText is set while the node has certificates and still allows plain connections.
	PlainText *PlainText `json:"plain_text,omitempty"`
	// DiffersIndex is the log index at which the node's state diverged from the majority's, or 0. A diverged node
	// stops and must be replaced.
	DiffersIndex uint64 `json:"differs_index,omitempty"`
	// MemoryBytes is the node's memory use, excluding reclaimable memory. MemoryLimitBytes is its limit. 0 means
	// unlimited or unknown.
	MemoryBytes      uint64 `json:"memory_bytes,omitempty"`
	MemoryLimitBytes uint64 `json:"memory_limit_bytes,omitempty"`
	// DiskBytes and DiskFreeBytes are the total and free size of the file system that holds the data directory, or 0
	// if unknown.
	DiskBytes     uint64 `json:"disk_bytes,omitempty"`
	DiskFreeBytes uint64 `json:"disk_free_bytes,omitempty"`
	// Doors lists the node's non-default settings for the compatible APIs, such as "etcd-cell=billing".
	Doors string `json:"doors,omitempty"`
	// Drained is true if no cell is placed on the node unless a request names it: see [Client.DrainNode].
	Drained bool `json:"drained,omitempty"`
	// Zone and LeaderZone are the node's settings --zone and --leader-zone. A node that is down has its last known zone.
	Zone       string `json:"zone,omitempty"`
	LeaderZone string `json:"leader_zone,omitempty"`
	// RoundTripMicros is the round-trip time from the responding node. It is 0 for the responding node, for a node that it cannot
	// reach, and while no node has a zone.
	RoundTripMicros int64 `json:"round_trip_us,omitempty"`
}

// CriticalZone is a zone without which some cells have no quorum.
type CriticalZone struct {
	Zone  string   `json:"zone"`
	Cells []string `json:"cells"`
}

// Hashes holds the state hashes of all nodes.
type Hashes struct {
	Nodes []NodeHash `json:"nodes"`
	// Equal is true if all nodes responded with the same hash at the same index.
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

// LockOf decodes a record that Range or Watch returned from the Locks space. The result includes the holders, but
// not the waiters.
func LockOf(kv KeyValue) (LockInfo, error) {
	var l api.LockInfo
	if err := l.UnmarshalVT(kv.Value); err != nil {
		return LockInfo{}, fmt.Errorf("the value of key %q is not a lock record: %w", truncateName(kv.Key), err)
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
		DelayedUntil: optionalDeadline(now, l.GetDelayedMs()),
	}
	for _, h := range l.GetHolders() {
		out.Holders = append(out.Holders, Holder{
			Session:       SessionID(h.GetSession()),
			Token:         Token(h.GetToken()),
			Since:         time.UnixMilli(h.GetSinceUnixMs()),
			SinceRevision: h.GetSinceRevision(),
			Labels:        nonNilLabels(h.GetLabels()),
			Permits:       int(h.GetPermits()),
			Until:         optionalDeadline(now, h.GetAtMostMs()),
			Identity:      h.GetIdentity(),
			Kept:          h.GetKept(),
			Value:         h.GetValue(),
			Waits:         waitsOf(h),
			Expires:       optionalDeadline(now, h.GetExpiresMs()),
		})
	}
	for _, s := range l.GetStopping() {
		out.Stopping = append(out.Stopping, *stoppingHolderOf(s))
	}
	for _, w := range l.GetWaiters() {
		out.Waiters = append(out.Waiters, Waiter{
			Session:  SessionID(w.GetSession()),
			Position: int(w.GetPosition()),
			Since:    time.UnixMilli(w.GetSinceUnixMs()),
			Deadline: optionalDeadline(now, w.GetDeadlineMs()),
			Labels:   nonNilLabels(w.GetLabels()),
			Mode:     modeOf(w.GetMode()),
			Permits:  int(w.GetPermits()),
			Identity: w.GetIdentity(),
		})
	}
	out.WaiterCount = max(out.WaiterCount, len(out.Waiters))
	return out
}

func waitsOf(h *api.LockHolder) (l []HolderWait) {
	for _, w := range h.GetWaits() {
		l = append(l, HolderWait{
			Names:   w.GetNames(),
			Any:     w.GetAny(),
			Session: SessionID(w.GetSession()),
			Since:   time.UnixMilli(w.GetSinceUnixMs()),
			Under:   w.GetUnder(),
		})
	}
	return l
}

func tenureOf(t *api.LockTenure) Tenure {
	return Tenure{
		Name: t.GetName(), Token: Token(t.GetToken()), Session: SessionID(t.GetSession()), Labels: nonNilLabels(t.GetLabels()),
		FromRevision: t.GetFromRevision(), ToRevision: t.GetToRevision(),
		FromTime: time.UnixMilli(t.GetFromUnixMs()), ToTime: optionalTime(t.GetToUnixMs()),
		Ended: endReasonOf(t.GetEnded()), Reason: t.GetReason(), By: t.GetBy(), ByIdentity: t.GetByIdentity(), Identity: t.GetIdentity(),
		LastToken: Token(t.GetLastToken()), Value: t.GetValue(),
	}
}

func sessionInfoOf(s *api.SessionInfo) SessionInfo {
	out := SessionInfo{
		ID: SessionID(s.GetId()), TTLMillis: int64(s.GetTtlMs()), RemainingMillis: int64(s.GetRemainingMs()),
		Labels: nonNilLabels(s.GetLabels()), Locks: append([]string{}, s.GetLocks()...), Elections: append([]string{}, s.GetElections()...),
		Keys: make([]string, 0, len(s.GetKeys())), LockCount: int(s.GetLockCount()), KeyCount: int(s.GetKeyCount()),
		CreatedRevision: s.GetCreatedRevision(), Owner: s.GetOwner(),
	}
	for _, k := range s.GetKeys() {
		out.Keys = append(out.Keys, string(k))
	}
	out.LockCount = max(out.LockCount, len(out.Locks))
	out.ElectionCount = max(int(s.GetElectionCount()), len(out.Elections))
	out.KeyCount = max(out.KeyCount, len(out.Keys))
	return out
}

// optionalTime converts Unix milliseconds to a time, and 0 to nil.
func optionalTime(unixMs int64) *time.Time {
	if unixMs == 0 {
		return nil
	}
	t := time.UnixMilli(unixMs)
	return &t
}

// optionalDeadline returns the time ms milliseconds after now, or nil if ms is 0.
func optionalDeadline(now time.Time, ms uint64) *time.Time {
	if ms == 0 {
		return nil
	}
	t := now.Add(durationFromMillis(ms))
	return &t
}

// nonNilLabels replaces a nil map with an empty map, so that it is encoded in JSON as {} instead of null.
func nonNilLabels(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
