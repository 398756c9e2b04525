package check

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"time"
)

// Time is a reading of the harness's clock, which may have any starting point.
type Time = time.Duration

// Forever is the Return time of an operation that got no response.
const Forever Time = math.MaxInt64

// Kind is the type of an operation's request.
type Kind string

// These are the kinds of operations. The comments list the fields of Operation that each kind uses.
const (
	Acquire  Kind = "acquire"  // Claim
	Reuse    Kind = "reuse"    // Claim (one name), Token, Grant. The client granted the lock from its cache.
	Release  Kind = "release"  // Claim (names), Token
	Campaign Kind = "campaign" // Claim (one name), Value
	Proclaim Kind = "proclaim" // Claim (one name), Token, Value
	Resign   Kind = "resign"   // Claim (one name), Token
	Transfer Kind = "transfer" // Claim (one name), Token, To
	Keys     Kind = "keys"     // Txn
)

// Outcome is what the client knows about the effect of an operation.
type Outcome string

// These are the outcomes of operations.
const (
	Done    Outcome = "done"    // The operation took effect once, and its response is recorded.
	Refused Outcome = "refused" // The operation had no effect. Code gives the reason.
	// Unknown means that the operation may have taken effect at any time after Invoke. A lock request with this outcome was withdrawn,
	// or ended with its session.
	Unknown Outcome = "unknown"
)

// Operation is one call of one client.
type Operation struct {
	Client  string
	Kind    Kind
	Session uint64 // Zero if the operation has no session, or the client never learned the ID.
	Invoke  Time
	Return  Time
	Outcome Outcome
	Code    string // The protocol's error code if the outcome is Refused, such as HELD.
	// Revision is the revision that the operation created or read, or 0 if the revision is unknown.
	Revision uint64
	Token    uint64 // The token that was granted or released. For a rejected lock request, the holder's token.

	Claim []Item
	Grant uint64 // For Reuse, the token of the cluster's grant, which starts the client's block of tokens.
	Value string
	Term  uint64 // For Campaign, the leader's term, or 0 if the term is unknown.
	To    uint64 // For Transfer, the session of the next leader.
	// Until is when the client stopped working under the grant. At that time the client began the release, had stopped after a
	// loss, or had used up the time in which it must stop.
	Until  Time
	Txn    *Txn
	Result *Result
	Stale  bool // The operation is a read that may be served from an old revision.
}

// Mode is how a lock is held.
type Mode string

// These are the lock modes.
const (
	Exclusive Mode = "exclusive"
	Shared    Mode = "shared"
	Permits   Mode = "permits"
)

// Item is one lock of a lock request, or one election.
type Item struct {
	Name     string
	Mode     Mode // Empty means Exclusive.
	Permits  int
	Capacity int
}

// Space is the kind of record that a change is about.
type Space string

// These are the kinds of records.
const (
	SpaceKeys      Space = "keys"
	SpaceLocks     Space = "locks"
	SpaceElections Space = "elections"
)

// Record is one version of a key, a lock or an election.
type Record struct {
	Key     string
	Value   string // Only keys have a value.
	Create  uint64
	Mod     uint64
	Version uint64
	Session uint64 // The session that owns the key.
}

// Change is one change of one record.
type Change struct {
	Revision uint64
	Space    Space
	Deleted  bool
	Record   Record
	Prev     *Record // Nil if the record is new, or the watch did not request previous versions.
	Lock     *Lock   // Set for changes of locks.
	Election *Election
}

// Lock is the content of a lock's record.
type Lock struct {
	Mode     Mode
	Capacity int
	Holders  []Holder
	Ended    []Tenure // The tenures that ended in this revision, as far as the record lists them.
}

// Holder is one grant of a lock.
type Holder struct {
	Session uint64
	Token   uint64
	Permits int
}

// Election is the content of an election's record.
type Election struct {
	Term   uint64 // The term of the latest leader.
	Token  uint64 // The token of the latest leader.
	Leader *Leader
	Last   *Tenure // The tenure that ended last.
}

// Leader is the current leader of an election.
type Leader struct {
	Session uint64
	Token   uint64
	Value   string
	Since   uint64 // The revision at which the leadership began.
}

// Tenure is a grant that has ended.
type Tenure struct {
	Session uint64
	Token   uint64
	Ended   string // The reason: released, expired, closed, ended, broken or transferred.
	Value   string // For a leader, the last value that the leader set.
}

// Watch is what one consumer of a watch or observer received, over all
// reconnects.
type Watch struct {
	Name       string
	Space      Space
	Key        string // The watch covers the keys from Key up to End, exclusive.
	End        string // Empty means only Key, and "\x00" means all keys from Key on.
	From       uint64 // The first revision that was requested.
	Prev       bool   // The watch requested previous versions of records.
	Upto       uint64 // The consumer waited for all changes up to this revision. Zero if the consumer did not wait.
	Deliveries []Delivery
}

// Delivery is one batch of changes that a consumer received.
type Delivery struct {
	At       Time
	Changes  []Change
	Revision uint64 // All changes up to this revision have been delivered.
	// Resumed, if not 0, is the revision from which the watch continues after an interruption. Such a delivery has no changes. Changes
	// before that revision may be missing only if Compacted is set.
	Resumed   uint64
	Compacted bool
}

// Session is what a client knows about its session.
type Session struct {
	ID     uint64
	Client string
	TTL    time.Duration
	// Safe is the time until which the client could rely on the session. It is the send time of the last acknowledged keep-alive, plus
	// the part of the TTL that a client relies on.
	Safe Time
	// Closed is when the client asked to close the session, or 0 if the client did not. A history may have several records of one
	// session, from different times.
	Closed Time
}

// History is everything that was recorded.
type History struct {
	Operations []Operation
	// Audit is the cluster's own record of every change in the revisions AuditFrom to AuditTo, in order. A history starts with an
	// empty cluster, so AuditFrom is 2, or 0 if there is no audit.
	Audit              []Change
	AuditFrom, AuditTo uint64
	Watches            []Watch
	Sessions           []Session
	// Interventions are the requests of operators. The field is nil if the run had no operator.
	Interventions []Intervention
	Notices       []Notice // The notifications that clients received about interventions.
	Resizes       []Resize // The operator's requests to resize semaphores.
	// Strangers is set if the cluster had clients whose operations are not all recorded.
	Strangers bool
}

// Write writes a history as JSON.
func (h *History) Write(w io.Writer) error {
	if err := json.NewEncoder(w).Encode(h); err != nil {
		return fmt.Errorf("write history: %w", err)
	}
	return nil
}

// Read decodes a history that [History.Write] encoded.
func Read(r io.Reader) (*History, error) {
	h := &History{}
	if err := json.NewDecoder(r).Decode(h); err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	return h, nil
}

// String formats the operation as one line.
func (o *Operation) String() string {
	s := fmt.Sprintf("%s by %s [%v, ", o.Kind, o.Client, o.Invoke)
	if o.Return == Forever {
		s += "…"
	} else {
		s += o.Return.String()
	}
	s += "]"
	for _, x := range o.Claim {
		s += fmt.Sprintf(" %q", x.Name)
	}
	if o.Session != 0 {
		s += fmt.Sprintf(" session %d", o.Session)
	}
	if o.Token != 0 {
		s += fmt.Sprintf(" token %d", o.Token)
	}
	if o.Revision != 0 {
		s += fmt.Sprintf(" revision %d", o.Revision)
	}
	if o.Outcome != Done {
		s += " " + string(o.Outcome) + " " + o.Code
	}
	return s
}
