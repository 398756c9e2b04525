package machine

import (
	"encoding/binary"
	"errors"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// Code is the outcome of a command. The numbers are those of the wire protocol.
type Code uint8

// The codes that the machine gives.
const (
	OK               Code = 0
	InvalidArgument  Code = 1
	CellNotFound     Code = 6
	SessionNotFound  Code = 8
	SequenceTooOld   Code = 9
	Held             Code = 10
	WaitTimedOut     Code = 11
	ClaimCancelled   Code = 12
	NotHolder        Code = 14
	TokenMismatch    Code = 15
	LimitReached     Code = 17
	NoSpace          Code = 18
	Compacted        Code = 19
	FutureRevision   Code = 20
	NotFound         Code = 22
	CapacityMismatch Code = 24
	ClaimBroken      Code = 25
	ClaimTransferred Code = 26
	AgingMismatch    Code = 27
	NotEnabled       Code = 28
	ClaimExpired     Code = 31
	PermissionDenied Code = 33
	Deadlock         Code = 34
	CellRefused      Code = 36

	// Outdated: since the node judged the command, rights were restricted, or a transaction has far more to look at. It had no effect.
	// The node judges it again; no client gets this code.
	Outdated Code = 0x7f
)

// Cause is the reason why a command is invalid. The numbers are those of the wire
// protocol.
type Cause uint8

// The causes that the machine gives.
const (
	DuplicateKey Cause = iota + 1
	TooManyOperations
	OutOfBounds
	SessionExists
)

// CauseOf returns the cause of an error of [Command.Check]; 0 for most.
func CauseOf(err error) Cause {
	for cause, is := range [...][]error{
		DuplicateKey:      {store.ErrDuplicateKey},
		TooManyOperations: {store.ErrTooManyOps, store.ErrTooDeep},
		OutOfBounds:       {store.ErrKeyBounds, store.ErrValueBounds},
	} {
		for _, e := range is {
			if errors.Is(err, e) {
				return Cause(cause)
			}
		}
	}
	return 0
}

// Reply is the answer to a command. Which fields are set depends on the command. With a Code
// other than OK it is a refusal, and the command had no effect.
//
// From level 3 on, a remembered refusal has no Message: the server makes the sentence from the code
// and the other fields. Below level 3, the sentence is part of the state and must stay as it is in
// the first release.
type Reply struct {
	Code     Code
	Message  string // may be empty in a refusal
	Revision uint64 // of the cell when it was given

	Session sessions.ID // the opened one; refused: the holder
	TTL     uint64      // opened: milliseconds

	Claim      *Claimed // an acquire or campaign that was accepted
	WasGranted bool     // a cancelled claim had been granted

	Token    locks.Token // refused: of the holder; handed over: of the new leader
	Since    int64       // refused: wall milliseconds of the holder's grant
	Position int         // refused: the place it would have had
	Labels   sessions.Labels

	// Numbers of a refusal: the actual value, and the allowed or requested one.
	Number, Limit uint64
	Key           string          // refused: the key or node that is the reason, or the identity or path whose quota is
	Resource      rights.Resource // refused: what that quota limits; 0: it was no quota
	Cause         Cause           // refused with InvalidArgument; not remembered
	Operator      *locks.Note     // the operator who ended a grant, and why
	Circle        []locks.Link    // of a Deadlock: up to MaxCircle steps, the first ones and the last. Number counts all.

	Txn *store.TxnResult

	Audit []AuditEvent // that the command has added; a repeated one adds none
}

// MaxCircle is how many steps of a deadlock a refusal names.
const MaxCircle = 8

// Claimed is the state of a claim, waiting or granted.
type Claimed struct {
	ID          locks.ClaimID
	Granted     bool
	Election    bool // it is a candidacy, and Names has the one election
	Any         bool // it waits for one of its locks
	Kept        bool // it has a block of tokens, from Token on
	Names       []locks.Name
	Term        uint64 // of a leader
	Token       locks.Token
	Revision    uint64 // of the grant
	Since       int64  // wall milliseconds of the grant
	Position    int    // while it waits, 1 for the next
	Predecessor locks.Tenure
	Delay       sessions.Duration // of a candidate: how long there is no leader after it is lost as one
	Least       sessions.Duration // see [locks.Hold]
	Left        sessions.Duration // how long it may hold its locks; of a grant: from now on; 0: no bound

	one [1]locks.Name // Names of most claims
}

// refuse makes a refusal.
func refuse(code Code, err error) Reply { return Reply{Code: code, Message: err.Error()} }

// Flags for the fields that a remembered reply of level 3 has, in their order. It has those that are
// not zero.
const (
	hasSession uint16 = 1 << iota
	hasWasGranted
	hasToken
	hasSince
	hasPosition
	hasLabels
	hasNumber
	hasLimit
	hasKey
	hasOperator
	hasTxn
	hasResource
	hasCircle // level 4
)

// fielded is a flag in the byte of the code: the reply has the form of level 3.
const fielded = 0x80

// append encodes a reply for the reply cache, without its claim: the answer to a repeated
// acquire is the present state of the claim.
func (p *Reply) append(b []byte, l Level) []byte {
	if l < 3 {
		return p.appendReleased(b)
	}
	b = append(b, byte(p.Code)|fielded, 0, 0)
	at, has := len(b)-2, uint16(0)
	b = record.AppendUint(b, p.Revision)
	number := func(field uint16, n uint64) {
		if n != 0 {
			has |= field
			b = record.AppendUint(b, n)
		}
	}
	number(hasSession, uint64(p.Session))
	if p.WasGranted {
		has |= hasWasGranted
	}
	number(hasToken, uint64(p.Token))
	number(hasSince, uint64(p.Since))
	number(hasPosition, uint64(p.Position))
	if len(p.Labels) > 0 {
		has |= hasLabels
		b = p.Labels.Append(b)
	}
	number(hasNumber, p.Number)
	number(hasLimit, p.Limit)
	if p.Key != "" {
		has |= hasKey
		b = record.AppendString(b, p.Key)
	}
	if o := p.Operator; o != nil {
		has |= hasOperator
		b = record.AppendString(record.AppendString(b, o.Reason), o.By)
	}
	if p.Txn != nil {
		has |= hasTxn
		b = appendTxnResult(b, p.Txn)
	}
	number(hasResource, uint64(p.Resource))
	number(hasCircle, uint64(len(p.Circle)))
	for i := range p.Circle {
		b = p.Circle[i].Append(b)
	}
	binary.BigEndian.PutUint16(b[at:], has)
	return b
}

// unword removes from a refusal what the reply cache does not keep, so that the first answer equals
// a repeated one: the sentence, or below level 3 the figures in it.
func (p *Reply) unword(l Level) {
	if l >= 3 {
		p.Message = ""
		return
	}
	p.Number, p.Limit, p.Key = 0, 0, ""
}

func readFields(code Code, r *record.Reader) Reply {
	has := uint16(r.Byte())<<8 | uint16(r.Byte())
	p := Reply{Code: code, Revision: r.Uint(), WasGranted: has&hasWasGranted != 0}
	number := func(field uint16) uint64 {
		if has&field == 0 {
			return 0
		}
		return r.Uint()
	}
	p.Session, p.Token, p.Since = sessions.ID(number(hasSession)), locks.Token(number(hasToken)), int64(number(hasSince))
	p.Position = int(number(hasPosition))
	if has&hasLabels != 0 {
		p.Labels = sessions.ReadLabels(r)
	}
	p.Number, p.Limit = number(hasNumber), number(hasLimit)
	if has&hasKey != 0 {
		p.Key = r.String()
	}
	if has&hasOperator != 0 {
		p.Operator = &locks.Note{Reason: r.String(), By: r.String()}
	}
	if has&hasTxn != 0 {
		p.Txn = readTxnResult(r, 1)
	}
	p.Resource = rights.Resource(number(hasResource))
	for range min(number(hasCircle), MaxCircle) {
		p.Circle = append(p.Circle, locks.ReadLink(r))
	}
	return p
}

// appendReleased is append below level 3, byte for byte as in the first release.
func (p *Reply) appendReleased(b []byte) []byte {
	b = append(b, byte(p.Code))
	b = record.AppendString(b, p.Message)
	b = record.AppendUint(b, p.Revision)
	b = record.AppendUint(b, p.Session)
	b = record.AppendBool(b, p.WasGranted)
	b = record.AppendUint(b, p.Token)
	b = record.AppendInt(b, sessions.Time(p.Since))
	b = record.AppendUint(b, uint64(p.Position))
	b = p.Labels.Append(b)
	b = record.AppendBool(b, p.Txn != nil)
	if p.Txn != nil {
		b = appendTxnResult(b, p.Txn)
	}
	return b
}

// readReply reads a remembered reply, with what stands behind it.
func readReply(data []byte) (p Reply, n notes, err error) {
	r := record.NewReader(data)
	code := Code(r.Byte())
	if code&fielded != 0 {
		p := readFields(code&^fielded, r)
		if r.Len() > 0 {
			n = readNotes(r)
		}
		return p, n, r.Done()
	}
	p = Reply{Code: code, Message: r.String(), Revision: r.Uint(), Session: sessions.ID(r.Uint())}
	p.WasGranted = r.Bool()
	p.Token, p.Since, p.Position = locks.Token(r.Uint()), r.Int(), int(r.Uint())
	p.Labels = sessions.ReadLabels(r)
	if r.Bool() {
		p.Txn = readTxnResult(r, 1)
	}
	return p, n, r.Done()
}

// Result is the reply to the request Request of the node Origin.
type Result struct {
	Origin, Request uint64
	Reply           Reply
}

// EventKind is the kind of an Event.
type EventKind uint8

// The kinds of events.
const (
	// Alive: the keep-alive Number extended the session.
	Alive EventKind = iota + 1
	// ClaimGranted: the claim Sequence, which waited, is granted; Reply.Claim.
	ClaimGranted
	// ClaimOver: the claim Sequence ended without a request of its session. Reply.Code is
	// the reason.
	ClaimOver
	// SessionOver: the session ended, for the reason Why.
	SessionOver
)

// Event is a notification for the owner of a session.
type Event struct {
	Kind     EventKind
	Why      locks.Why // SessionOver; NotEnded when the session was not known
	Session  sessions.ID
	Sequence sessions.Sequence
	Number   uint64
	Revision uint64
	Reason   string // the operator's
	By       string // the operator, from level 3 on
	Reply    *Reply // ClaimGranted and ClaimOver; most events are keep-alives and have none
}

// Wanted is a grant behind which a claim has begun to wait, as the first one; or a kept lock that its holder may no longer acquire.
type Wanted struct {
	Claim locks.ClaimID
	Kept  bool // its client has to give it back as soon as it is idle
}

// Pinned is the state at a Hash command. The caller hashes it while further entries are
// applied, and must close State.
type Pinned struct {
	Index    uint64
	Revision uint64
	State    *store.Snapshot
}

// Output has the results of entries that were applied together, in order. It is valid until the next
// Begin.
type Output struct {
	Results []Result
	Events  []Event
	Wanted  []Wanted
	Hashes  []Pinned
	Changes []store.Event // of the revisioned spaces, for watchers
}
