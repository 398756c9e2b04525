package service

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Request limits that the server enforces, and that the state machine does not know.
const (
	MaxKeepAlives = 1024 // keep-alives in one request
	MaxPage       = 10_000
	DefaultPage   = 1000
)

func checkSession(id uint64) *api.Error {
	if id == 0 {
		return apierror.Invalid("session: must be set and non-zero")
	}
	return nil
}

func checkName(field, name string) *api.Error {
	if err := locks.Name(name).Check(); err != nil {
		return apierror.Invalid("%s: %v", field, err)
	}
	return nil
}

// checkPrefix validates a name prefix, which may be empty.
func checkPrefix(field, s string) *api.Error {
	if s == "" {
		return nil
	}
	return checkName(field, s)
}

// decodeLabels validates labels, and sorts them by key.
func decodeLabels(m map[string]string) (sessions.Labels, *api.Error) {
	if len(m) > sessions.MaxLabels { // checked first, to avoid sorting an oversized map
		return nil, apierror.Invalid("labels: got %d: must be at most %d", len(m), sessions.MaxLabels)
	}
	l := sessions.LabelsOf(m)
	if err := l.Check(); err != nil {
		return nil, apierror.Invalid("labels: %v", err)
	}
	return l, nil
}

// pageLimit validates the requested page size, and applies the default if it is 0.
func pageLimit(limit uint32) (int, *api.Error) {
	if limit == 0 {
		return DefaultPage, nil
	}
	if limit > MaxPage {
		return 0, apierror.Invalid("limit: got %d: must be at most %d, or 0 for the default of %d", limit, MaxPage, DefaultPage)
	}
	return int(limit), nil
}

func checkSpace(s api.Space) *api.Error {
	if s < api.Space_KEYS || s > api.Space_ELECTIONS {
		return apierror.Invalid("space: got %d: must be 0 (keys), 1 (locks) or 2 (elections)", s)
	}
	return nil
}

// checkKeyRange validates the lengths of the start and end of a key range.
func checkKeyRange(key, end []byte) *api.Error {
	if len(key) < 1 || len(key) > store.MaxKey {
		return apierror.Because(api.Cause_OUT_OF_BOUNDS, "key: got %d bytes: must be between 1 and %d", len(key), store.MaxKey)
	}
	if len(end) > store.MaxKey {
		return apierror.Because(api.Cause_OUT_OF_BOUNDS, "range_end: got %d bytes: must be at most %d", len(end), store.MaxKey)
	}
	return nil
}

// readError converts an error from a store read into an API error.
func readError(s *store.Store, err error) *api.Error {
	switch {
	case errors.Is(err, store.ErrCompacted):
		e := apierror.New(api.Code_COMPACTED, "%v", err)
		e.Revision = s.Compacted()
		return e
	case errors.Is(err, store.ErrFuture):
		e := apierror.New(api.Code_FUTURE_REVISION, "%v", err)
		e.Revision = s.Revision()
		return e
	}
	return apierror.Invalid("%v", err)
}

// replyError converts a state machine reply into an API error. It returns nil if the command succeeded.
func replyError(m *machine.Machine, p *machine.Reply) *api.Error {
	if p.Code == machine.OK {
		return nil
	}
	e := &api.Error{
		Code: api.Code(p.Code), Message: errorMessage(p), Definite: true,
		Holder: uint64(p.Session), Token: uint64(p.Token), SinceUnixMs: p.Since,
		Position: uint32(p.Position), HolderLabels: p.Labels.Map(), Cause: api.Cause(p.Cause),
	}
	switch p.Code {
	case machine.Held, machine.WaitTimedOut:
		e.HolderExpiresMs = handleExpiryMillis(m, p.Session, p.Token)
		addBlocker(e, m, p.Awaited)
	case machine.NoSpace:
		switch {
		case p.Key != "":
			e.Message = memorybudget.Shortage{Node: p.Key}.Message()
		case p.Limit != 0: // a reply cached below feature level 3 has a message but no numbers
			e.Message = quotaExhaustedMessage(m, p.Number, p.Limit)
		}
	case machine.LimitReached:
		if p.CacheFull {
			e.Cause = api.Cause_RESPONSE_CACHE_FULL
		}
	case machine.Compacted:
		e.Revision = m.Store().Compacted()
	case machine.FutureRevision:
		e.Revision = p.Revision
	case machine.InvalidArgument:
		explainCounterError(e, p)
		if p.Session != 0 && p.Message == "" {
			e.Message = fmt.Sprintf("renewals: session %d holds or waits for a lock: keep it alive instead", p.Session)
		}
	}
	return e
}

// errorMessage returns the human-readable message for a rejected command. The replicated state stores only codes and numbers, so
// this wording may change. Below feature level 3 the state stores messages, which are returned unchanged.
func errorMessage(p *machine.Reply) string {
	if p.Message != "" {
		return p.Message
	}
	switch p.Code {
	case machine.Held:
		switch {
		case p.Session != 0:
			return fmt.Sprintf("held by session %d with token %d", p.Session, p.Token)
		case p.Position > 1:
			return fmt.Sprintf("free, but %d others are waiting", p.Position-1)
		}
		return "unavailable until the previous holder's lock delay or minimum hold time ends"
	case machine.CapacityMismatch:
		switch {
		case p.Key != "":
			return fmt.Sprintf("semaphore %q was resized to a capacity of %d, which is less than the %d requested permits",
				p.Key, p.Number, p.Limit)
		case p.Position == 0: // only the rejection by a resize has no queue position
			return fmt.Sprintf("resized to a capacity of %d, not %d: pass that capacity, or change it with conch locks resize",
				p.Number, p.Limit)
		}
		return fmt.Sprintf("in use with a capacity of %d, not %d", p.Number, p.Limit)
	case machine.Deadlock: // describeDeadlock replaces this message in the response to a request
		return "deadlock: a semaphore was resized, and the request now waits for a lock that its caller holds"
	case machine.AgingMismatch:
		return fmt.Sprintf("in use with an aging interval of %d ms, not %d", p.Number, p.Limit)
	case machine.LimitReached:
		if p.Resource != 0 {
			return fmt.Sprintf(
				"the quota of %s is exhausted: %d of %d %v are in use. Release some, or raise the quota (conch auth quota set)",
				p.Key, p.Number, p.Limit, p.Resource)
		}
		what := "claims"
		switch p.Limit {
		case store.MaxVisited:
			what = "or more records to scan"
		case store.MaxReturned:
			what = "or more bytes to return"
		case store.MaxDeleted:
			what = "or more records to delete"
		}
		return fmt.Sprintf("limit exceeded: %d %s (limit %d)", p.Number, what, p.Limit)
	case machine.SequenceTooOld:
		return fmt.Sprintf("the request took effect, but its response was too large to store (limit %d bytes)", p.Limit)
	case machine.NotHolder:
		if p.Key != "" {
			return fmt.Sprintf("lock %q is not held exclusively, so it cannot have a value", p.Key)
		}
		return "this session does not hold it with that token"
	case machine.TokenMismatch:
		return "the token is not the current one"
	case machine.NotFound:
		if p.Key != "" {
			return fmt.Sprintf("key %q does not exist, so its value or session cannot be kept", p.Key)
		}
		return "the session has no waiting candidate"
	case machine.SessionNotFound:
		if p.Key == "" && p.Number != 0 {
			return fmt.Sprintf("session %d has ended or never existed", p.Number)
		}
		return fmt.Sprintf("session %d, for key %q, has ended or never existed", p.Number, p.Key)
	case machine.Compacted:
		return fmt.Sprintf("revision %d was compacted: the oldest available is %d", p.Number, p.Limit)
	case machine.FutureRevision:
		return fmt.Sprintf("revision %d does not exist yet: the current revision is %d", p.Number, p.Limit)
	case machine.WaitTimedOut:
		return "not granted before the wait timed out"
	case machine.ClaimCancelled:
		if p.Operator != nil {
			return "released on behalf of its holder" + operatorSuffix(p.Operator.Operator(), p.Operator.Reason)
		}
		return "already released or cancelled"
	case machine.PermissionDenied:
		return "the session's identity no longer has permission to acquire it"
	case machine.ClaimBroken:
		if p.Operator == nil { // The request had no reason and no operator name.
			return "broken by an operator"
		}
		return "broken by an operator" + operatorSuffix(p.Operator.Operator(), p.Operator.Reason)
	case machine.ClaimExpired:
		return "the maximum hold time has passed"
	case machine.ClaimTransferred:
		if p.Operator != nil {
			return "handed over by an operator" + operatorSuffix(p.Operator.Operator(), p.Operator.Reason)
		}
		return "preempted by a candidate with a higher priority"
	}
	return "refused"
}

// operatorSuffix formats the operator's name and reason for the end of a message. Either may be empty.
func operatorSuffix(by, reason string) (s string) {
	if by != "" {
		s = " (" + by + ")"
	}
	if reason != "" {
		s += ": " + reason
	}
	return s
}

// quotaExhaustedMessage returns the error message of a cell that has reached its storage quota.
func quotaExhaustedMessage(m *machine.Machine, used, quota uint64) string {
	x := m.Shares()
	return fmt.Sprintf("the storage quota is exhausted: the data uses %s of %s, and writes that add data are rejected until it is "+
		"below %s. Keys take %s, history %s, locks %s, elections %s, sessions and waiters %s. Delete keys, end sessions"+
		" or run conch kv compact, or raise the quota with conch settings",
		formatMiB(int64(used)), formatMiB(int64(quota)), formatMiB(m.Store().ResumeBytes()),
		formatMiB(x.Keys), formatMiB(x.History), formatMiB(x.Locks), formatMiB(x.Elections), formatMiB(x.Sessions))
}

func formatMiB(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }
