package sdk

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
)

// Code names the kind of a refusal or failure, as it crosses the wire:
// "HELD", "NO_LEADER" and so on. The table is append-only.
type Code string

// The codes, with the meaning the wire contract gives them.
const (
	CodeInvalidArgument  Code = "INVALID_ARGUMENT"
	CodeUnknownOutcome   Code = "UNKNOWN_OUTCOME"
	CodeNoLeader         Code = "NO_LEADER"
	CodeOverloaded       Code = "OVERLOADED"
	CodeUnavailable      Code = "UNAVAILABLE"
	CodeCellNotFound     Code = "CELL_NOT_FOUND"
	CodeInternal         Code = "INTERNAL"
	CodeSessionNotFound  Code = "SESSION_NOT_FOUND"
	CodeSequenceTooOld   Code = "SEQUENCE_TOO_OLD"
	CodeHeld             Code = "HELD"
	CodeWaitTimedOut     Code = "WAIT_TIMED_OUT"
	CodeClaimCancelled   Code = "CLAIM_CANCELLED"
	CodeSessionOver      Code = "SESSION_OVER"
	CodeNotHolder        Code = "NOT_HOLDER"
	CodeTokenMismatch    Code = "TOKEN_MISMATCH"
	CodeLockNotFound     Code = "LOCK_NOT_FOUND"
	CodeLimitReached     Code = "LIMIT_REACHED"
	CodeNoSpace          Code = "NO_SPACE"
	CodeCompacted        Code = "COMPACTED"
	CodeFutureRevision   Code = "FUTURE_REVISION"
	CodeLagging          Code = "LAGGING"
	CodeNotFound         Code = "NOT_FOUND"
	CodeSpaceReadOnly    Code = "SPACE_READ_ONLY"
	CodeCapacityMismatch Code = "CAPACITY_MISMATCH"
	CodeClaimBroken      Code = "CLAIM_BROKEN"
	CodeClaimTransferred Code = "CLAIM_TRANSFERRED"
	CodeAgingMismatch    Code = "AGING_MISMATCH"
	CodeNotEnabled       Code = "NOT_ENABLED"
	CodeNoQuorum         Code = "NO_QUORUM"      // of a change of members
	CodeMemberRefused    Code = "MEMBER_REFUSED" // of a change of members
	CodeClaimExpired     Code = "CLAIM_EXPIRED"
	CodeUnauthenticated  Code = "UNAUTHENTICATED"
	CodePermissionDenied Code = "PERMISSION_DENIED"
	CodeDeadlock         Code = "DEADLOCK"
	CodeCellElsewhere    Code = "CELL_ELSEWHERE"
	CodeCellRefused      Code = "CELL_REFUSED" // of a change of a cell
)

// The errors of this package. Find them with errors.Is.
var (
	// ErrInvalid: an argument is malformed or out of bounds; nothing happened.
	ErrInvalid = errors.New("invalid argument")
	// ErrUnknownOutcome: the request may or may not have happened, and
	// repeating it could make it happen twice, so it was not repeated.
	ErrUnknownOutcome = errors.New("outcome unknown: it may or may not have happened")
	// ErrNoLeader: the cell had no leader for as long as the call waited.
	ErrNoLeader = errors.New("the cell has no leader")
	// ErrOverloaded: the cell was too busy for the request for as long as the call waited.
	ErrOverloaded = errors.New("the cell is overloaded")
	// ErrUnavailable: the node was stopping or had not caught up.
	ErrUnavailable = errors.New("the node is unavailable")
	// ErrUnreachable: no endpoint could be reached; errors.As finds the
	// [UnreachableError] that says why each failed.
	ErrUnreachable = errors.New("no endpoint could be reached")
	// ErrClosed: the client was closed.
	ErrClosed = errors.New("the client is closed")
	// ErrCellNotFound: the cluster has no such cell.
	ErrCellNotFound = errors.New("no such cell")
	// ErrCellElsewhere: other nodes have the cell. The client goes there by itself, unless [Config.IgnoreLeader] is set.
	ErrCellElsewhere = errors.New("the cell is on other nodes")
	// ErrCellRefused: a cell cannot be created, moved or deleted so.
	ErrCellRefused = errors.New("the change of the cell is refused")

	// ErrHeld: a try found the lock taken, or the election led.
	ErrHeld = errors.New("the lock is held")
	// ErrDeadlock: the claim could never be granted while its caller keeps what it
	// holds, directly or through other callers ([Error.Circle]). Nothing happened. Release
	// that first, or pass [Reentrant].
	ErrDeadlock = errors.New("the claim would wait for its own caller")
	// ErrWaitTimedOut: the wait given with [WithWait] ran out.
	ErrWaitTimedOut = errors.New("the wait for the lock ran out")
	// ErrReleased: the lock was released by [Lock.Unlock].
	ErrReleased = errors.New("the lock was released")
	// ErrBroken: an operator broke the grant, or ended the leadership.
	ErrBroken = errors.New("the lock was broken by an operator")
	// ErrHoldExpired: the time of [AtMost] is over.
	ErrHoldExpired = errors.New("it was held for as long as it may be")
	// ErrResigned: the leader resigned by [Leadership.Resign], or a command that it
	// runs did, by [Client.ResignAs].
	ErrResigned = errors.New("the leader resigned")
	// ErrTransferred: the leadership went to another candidate: the leader
	// handed it over, a candidate of higher priority pre-empted it, or an
	// operator did it.
	ErrTransferred = errors.New("the leadership was handed over")
	// ErrNotHolder: (lock, token) is not a grant of the session, or (election,
	// token) not its leadership.
	ErrNotHolder = errors.New("not the holder")
	// ErrTokenMismatch: the token named is not the current one.
	ErrTokenMismatch = errors.New("not the current token")
	// ErrLockNotFound: the lock has no holder and no waiter. For LockHistory: it never
	// had a holder, or its history is forgotten.
	ErrLockNotFound = errors.New("no such lock")
	// ErrCapacityMismatch: the lock is in use with another capacity.
	ErrCapacityMismatch = errors.New("the lock is in use with another capacity")
	// ErrAgingMismatch: the election is in use with another aging interval.
	ErrAgingMismatch = errors.New("the election is in use with another aging interval")
	// ErrLimitReached: a table or a queue of the cell is full, or a transaction
	// asks for too much at once.
	ErrLimitReached = errors.New("a limit of the cell is reached")
	// ErrNoSpace: the state of the cell has reached its quota, or a node comes near its
	// memory limit.
	ErrNoSpace = errors.New("the cell has reached its quota")

	// ErrSessionExpired: the client's own safe deadline passed without an
	// acknowledged keep-alive, or the cell does not know the session.
	ErrSessionExpired = errors.New("the session expired")
	// ErrSessionEnded: an operator ended the session.
	ErrSessionEnded = errors.New("the session was ended by an operator")
	// ErrSessionClosed: the session was closed by [Session.Close] or with its client.
	ErrSessionClosed = errors.New("the session is closed")
	// ErrStalled: no progress was reported for too long; see [WithStall].
	ErrStalled = errors.New("no progress was reported")
	// ErrSessionNotFound: no such session: it is over or never was.
	ErrSessionNotFound = errors.New("no such session")

	// ErrNotFound: no such key, election, candidate or node.
	ErrNotFound = errors.New("not found")
	// ErrCompacted: the history of that revision is gone; [Error.Revision] is
	// the oldest one that is left.
	ErrCompacted = errors.New("that revision has been compacted")
	// ErrCellReplaced: the cell was begun anew or restored from a backup, so that
	// earlier revisions are not valid in it. errors.Is also finds ErrCompacted.
	ErrCellReplaced = errors.New("the cell was begun anew or restored from a backup")
	// ErrFutureRevision: that revision has not happened yet.
	ErrFutureRevision = errors.New("that revision has not happened yet")
	// ErrLagging: the consumer of a watch fell behind; see [Client.Watch].
	ErrLagging = errors.New("the watch fell behind")
	// ErrNotEnabled: a node of the cell still runs an older program, which does not
	// know the request; nothing happened.
	ErrNotEnabled = errors.New("not enabled until all nodes run a newer version")
	// ErrUnauthenticated: the credential is wrong, expired or revoked.
	ErrUnauthenticated = errors.New("the credential is not valid")
	// ErrPermissionDenied: the client's identity lacks a right; nothing happened.
	ErrPermissionDenied = errors.New("not allowed")
	// ErrReadOnly: only the lock and election commands write that space.
	ErrReadOnly = errors.New("that space is read-only")
)

// sentinels are the errors that errors.Is finds for a code. Other codes have none.
var sentinels = map[Code]error{
	CodeInvalidArgument:  ErrInvalid,
	CodeUnknownOutcome:   ErrUnknownOutcome,
	CodeNoLeader:         ErrNoLeader,
	CodeOverloaded:       ErrOverloaded,
	CodeUnavailable:      ErrUnavailable,
	CodeCellNotFound:     ErrCellNotFound,
	CodeSessionNotFound:  ErrSessionNotFound,
	CodeSessionOver:      ErrSessionExpired,
	CodeHeld:             ErrHeld,
	CodeWaitTimedOut:     ErrWaitTimedOut,
	CodeNotHolder:        ErrNotHolder,
	CodeTokenMismatch:    ErrTokenMismatch,
	CodeLockNotFound:     ErrLockNotFound,
	CodeLimitReached:     ErrLimitReached,
	CodeNoSpace:          ErrNoSpace,
	CodeCompacted:        ErrCompacted,
	CodeFutureRevision:   ErrFutureRevision,
	CodeLagging:          ErrLagging,
	CodeNotFound:         ErrNotFound,
	CodeSpaceReadOnly:    ErrReadOnly,
	CodeCapacityMismatch: ErrCapacityMismatch,
	CodeClaimBroken:      ErrBroken,
	CodeClaimTransferred: ErrTransferred,
	CodeAgingMismatch:    ErrAgingMismatch,
	CodeClaimExpired:     ErrHoldExpired,
	CodeNotEnabled:       ErrNotEnabled,
	CodeUnauthenticated:  ErrUnauthenticated,
	CodePermissionDenied: ErrPermissionDenied,
	CodeDeadlock:         ErrDeadlock,
	CodeCellElsewhere:    ErrCellElsewhere,
	CodeCellRefused:      ErrCellRefused,
}

// Error is a refusal or failure that the cell reported, or that the client found
// before anything was sent. Fields that are not known are zero.
type Error struct {
	// Op is the operation, such as "lock"; Name its object, such as the name of the
	// lock.
	Op   string `json:"-"`
	Name string `json:"-"`

	Code    Code   `json:"code"`
	Message string `json:"message"`
	// Definite: nothing happened. Otherwise the outcome is not known.
	Definite bool `json:"definite"`
	// Holder, Token, Since and HolderLabels describe the holder or leader.
	Holder       SessionID         `json:"holder,omitempty"`
	Token        Token             `json:"token,omitempty"`
	Since        time.Time         `json:"since,omitzero"`
	HolderLabels map[string]string `json:"-"`
	// Position is the place in the queue; 1 is next.
	Position int `json:"position,omitempty"`
	// RetryAfter is the minimum delay before retrying.
	RetryAfter time.Duration `json:"-"`
	// Revision is the one to resume at (ErrLagging), the oldest one kept
	// (ErrCompacted) or the current one (ErrFutureRevision).
	Revision uint64 `json:"-"`
	// Circle has the steps of a deadlock that the cell has found, from a lock of the claim to one that its caller holds. Of more than 8
	// it has the first 7 and the last.
	Circle []CircleStep `json:"circle,omitempty"`
	// Endpoints are the nodes that have the cell (ErrCellElsewhere).
	Endpoints []string `json:"endpoints,omitempty"`

	// cause is what errors.Is and errors.As also find.
	cause error
}

// CircleStep is a lock in a deadlock, with the session that is in the way there. It is zero for a lock that the client may not read.
type CircleStep struct {
	Name    string            `json:"name"`
	Session SessionID         `json:"session"`
	Labels  map[string]string `json:"labels"`
	Awaits  bool              `json:"awaits,omitempty"` // the session does not hold the lock, but is ahead in its queue
	Own     bool              `json:"own,omitempty"`    // the caller holds the lock itself
}

// Error has the operation, its object, the reason, and the holder of the lock.
func (e *Error) Error() string {
	var b strings.Builder
	if e.Op != "" {
		b.WriteString(e.Op)
		if e.Name != "" {
			fmt.Fprintf(&b, " %q", e.Name)
		}
		b.WriteString(": ")
	}
	switch s := sentinels[e.Code]; {
	case e.Message != "":
		b.WriteString(e.reason())
	case e.cause != nil && e.Code == CodeUnknownOutcome:
		fmt.Fprintf(&b, "%v: %v", ErrUnknownOutcome, e.cause)
	case e.cause != nil:
		b.WriteString(e.cause.Error())
	case s != nil:
		b.WriteString(s.Error())
	default:
		b.WriteString(strings.ToLower(strings.ReplaceAll(string(e.Code), "_", " ")))
	}
	if e.Holder != 0 && e.Message == "" { // a message names the holder itself
		fmt.Fprintf(&b, " by session %d with token %d", e.Holder, e.Token)
	}
	if !e.Since.IsZero() {
		fmt.Fprintf(&b, ", since %s", e.Since.Format(time.RFC3339))
	}
	return b.String()
}

// reason is the message without the operation and its object, if it repeats them.
func (e *Error) reason() string {
	m := e.Message
	for _, before := range []string{"txn: ", e.Op + ": ", e.Op + " "} {
		if rest, ok := strings.CutPrefix(m, before); ok && e.Op != "" {
			m = rest
			break
		}
	}
	if e.Name == "" {
		return m
	}
	quoted := fmt.Sprintf("%q", e.Name)
	if e.Op == "session" {
		m = strings.TrimPrefix(strings.TrimPrefix(m, e.Name+": "), e.Name+" ")
	}
	for _, thing := range []string{quoted, "election " + quoted, "lock " + quoted, "node " + quoted, "session " + e.Name} {
		for _, end := range []string{": ", ", ", " "} {
			if rest, ok := strings.CutPrefix(m, thing+end); ok {
				return rest
			}
		}
	}
	return strings.Replace(m, " for key "+quoted, "", 1)
}

// Is reports whether target is the sentinel of the error's code. A session that is over
// has its own cause, if that is known: one ended by an operator has not expired.
func (e *Error) Is(target error) bool {
	if e.Code == CodeSessionOver && e.cause != nil {
		return false
	}
	s := sentinels[e.Code]
	return s != nil && s == target
}

// Unwrap returns the cause of the error; nil: none is known.
func (e *Error) Unwrap() error { return e.cause }

// releasedUnknown ends the refusal of a request that a server of the first release does not know.
const releasedUnknown = "asks for nothing that is known"

// fromWire turns a refusal of the cell into an Error.
func fromWire(op, name string, e *api.Error) *Error {
	out := &Error{
		Op: op, Name: name,
		Code:         Code(e.GetCode().String()),
		Message:      e.GetMessage(),
		Definite:     e.GetDefinite(),
		Holder:       SessionID(e.GetHolder()),
		Token:        Token(e.GetToken()),
		Position:     int(e.GetPosition()),
		HolderLabels: e.GetHolderLabels(),
		RetryAfter:   millis(e.GetRetryAfterMs()),
		Revision:     e.GetRevision(),
		Endpoints:    e.GetEndpoints(),
	}
	if out.Code == CodeInvalidArgument && strings.HasSuffix(out.Message, releasedUnknown) {
		out.Code, out.Message = CodeNotEnabled, "the node that was asked runs the first release, which does not know this request: upgrade it, or ask another node"
	}
	for _, x := range e.GetCircle() {
		out.Circle = append(out.Circle, CircleStep{Name: x.GetName(), Session: SessionID(x.GetSession()), Labels: labelsOf(x.GetLabels()), Awaits: x.GetAwaits(), Own: x.GetOwn()})
	}
	if ms := e.GetSinceUnixMs(); ms != 0 {
		out.Since = time.UnixMilli(ms)
	}
	return out
}

// invalid is the refusal of an argument before anything was sent.
func invalid(op, name, format string, args ...any) *Error {
	return &Error{Op: op, Name: name, Code: CodeInvalidArgument, Definite: true, Message: fmt.Sprintf(format, args...)}
}

// Attempt is one endpoint that could not be reached.
type Attempt struct {
	Endpoint string
	Err      error
}

// UnreachableError says which endpoints were tried and why each failed, the
// latest failure of each. errors.Is finds ErrUnreachable in it.
type UnreachableError struct {
	Attempts []Attempt
	cause    error
}

// Error lists the endpoints in the order of the configuration.
func (e *UnreachableError) Error() string {
	var b strings.Builder
	b.WriteString(ErrUnreachable.Error())
	for i, a := range e.Attempts {
		if i == 0 {
			b.WriteString(": ")
		} else {
			b.WriteString("; ")
		}
		// A dialer's error names the address once more.
		fmt.Fprintf(&b, "%s: %s", a.Endpoint, strings.Replace(a.Err.Error(), "dial tcp "+a.Endpoint+": ", "", 1))
	}
	if e.cause != nil && len(e.Attempts) == 0 {
		b.WriteString(": " + e.cause.Error())
	}
	return b.String()
}

// Unwrap lets errors.Is find ErrUnreachable, the context's error and the
// reason of each attempt.
func (e *UnreachableError) Unwrap() []error {
	errs := []error{ErrUnreachable}
	if e.cause != nil {
		errs = append(errs, e.cause)
	}
	for _, a := range e.Attempts {
		errs = append(errs, a.Err)
	}
	return errs
}

// waitError is the error of a call whose context ended first: the cause of the
// context, and why there was no answer, if that is known.
type waitError struct {
	op, name string
	ctx      error // why the wait ended
	reason   error // why there was no answer; may be nil
	unknown  bool  // the request was sent and cannot be repeated
	note     string
}

func (e *waitError) Error() string {
	var b strings.Builder
	b.WriteString(e.op)
	if e.name != "" {
		fmt.Fprintf(&b, " %q", e.name)
	}
	fmt.Fprintf(&b, ": %v", e.ctx)
	if e.unknown {
		fmt.Fprintf(&b, ": %v", ErrUnknownOutcome)
	}
	if e.reason != nil {
		fmt.Fprintf(&b, ": %v", e.reason)
	}
	if e.note != "" {
		fmt.Fprintf(&b, " (%s)", e.note)
	}
	return b.String()
}

func (e *waitError) Unwrap() []error {
	errs := []error{e.ctx}
	if e.unknown {
		errs = append(errs, ErrUnknownOutcome)
	}
	if e.reason != nil {
		errs = append(errs, e.reason)
	}
	return errs
}

// causeOf returns why a context is over, always with its own error in it.
func causeOf(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

func millis(ms uint64) time.Duration {
	const most = uint64(1<<63-1) / uint64(time.Millisecond)
	return time.Duration(min(ms, most)) * time.Millisecond
}
