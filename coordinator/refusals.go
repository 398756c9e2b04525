package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// Limits that only the server has, not the state machine.
const (
	maxRequests   = 1024 // in one frame
	maxKeepAlives = 1024 // in one request
	maxPage       = 10_000
	defaultPage   = 1000
)

// checkCell refuses a request for another cell.
func (s *cellServer) checkCell(cell string) *api.Error {
	if cell != "" && cell != s.name {
		return refuse(api.Code_CELL_NOT_FOUND, "cell %.80q: this node hosts the cell %q", cell, s.name)
	}
	return nil
}

func checkSession(id uint64) *api.Error {
	if id == 0 {
		return invalid("session: it is 0, which is no session")
	}
	return nil
}

func checkName(field, name string) *api.Error {
	if err := locks.Name(name).Check(); err != nil {
		return invalid("%s: %v", field, err)
	}
	return nil
}

// checkPrefix checks the beginning of a name, which may be empty.
func checkPrefix(field, s string) *api.Error {
	if s == "" {
		return nil
	}
	return checkName(field, s)
}

// labelsOf sorts and checks labels.
func labelsOf(m map[string]string) (sessions.Labels, *api.Error) {
	if len(m) > sessions.MaxLabels { // before anything is sorted
		return nil, invalid("labels: %d of them: at most %d are allowed", len(m), sessions.MaxLabels)
	}
	l := sessions.LabelsOf(m)
	if err := l.Check(); err != nil {
		return nil, invalid("labels: %v", err)
	}
	return l, nil
}

// itemsOf sorts and checks the locks of a claim.
func itemsOf(list []*api.ClaimItem) ([]locks.Item, *api.Error) {
	if len(list) < 1 || len(list) > locks.MaxItems {
		return nil, invalid("items: %d locks: 1 to %d are allowed", len(list), locks.MaxItems)
	}
	items := make([]locks.Item, len(list))
	for i, it := range list {
		if mode := it.GetMode(); mode < api.Mode_EXCLUSIVE || mode > api.Mode_PERMITS {
			return nil, invalid("items[%d].mode: %d is not known: 0 (exclusive), 1 (shared) and 2 (permits) are", i, mode)
		}
		items[i] = locks.Item{
			Name: locks.Name(it.GetName()), Mode: locks.Mode(it.GetMode()),
			Permits: it.GetPermits(), Capacity: it.GetCapacity(),
		}
		if err := items[i].Check(); err != nil {
			return nil, invalid("items[%d]: %v", i, err)
		}
	}
	slices.SortFunc(items, func(a, b locks.Item) int { return strings.Compare(string(a.Name), string(b.Name)) })
	for i := 1; i < len(items); i++ {
		if items[i-1].Name == items[i].Name {
			return nil, invalid("items: lock %q is listed twice: list each lock of a claim once", string(items[i].Name))
		}
	}
	return items, nil
}

// pageOf returns the size of a page.
func pageOf(limit uint32) (int, *api.Error) {
	if limit == 0 {
		return defaultPage, nil
	}
	if limit > maxPage {
		return 0, invalid("limit: %d: at most %d are allowed, 0 means %d", limit, maxPage, defaultPage)
	}
	return int(limit), nil
}

func checkSpace(s api.Space) *api.Error {
	if s < api.Space_KEYS || s > api.Space_ELECTIONS {
		return invalid("space: %d is not known: 0 (keys), 1 (locks) and 2 (elections) are", s)
	}
	return nil
}

// checkSpan checks a key and the end of its range.
func checkSpan(key, end []byte) *api.Error {
	if len(key) < 1 || len(key) > store.MaxKey {
		return because(api.Cause_OUT_OF_BOUNDS, "key: it has %d bytes: 1 to %d are allowed", len(key), store.MaxKey)
	}
	if len(end) > store.MaxKey {
		return because(api.Cause_OUT_OF_BOUNDS, "range_end: it has %d bytes: at most %d are allowed", len(end), store.MaxKey)
	}
	return nil
}

// Minimum delays before a client should retry.
const (
	retryOverload = 100 // ms
	retryElection = 100 // ms
	retryDisk     = 500 // ms
)

// invalid refuses a request with a bad value. The message names the field, the value and
// what is allowed.
func invalid(format string, args ...any) *api.Error {
	return &api.Error{Code: api.Code_INVALID_ARGUMENT, Message: fmt.Sprintf(format, args...), Definite: true}
}

// because is invalid with a cause for programs.
func because(cause api.Cause, format string, args ...any) *api.Error {
	e := invalid(format, args...)
	e.Cause = cause
	return e
}

// refuse returns an error for a request that had no effect.
func refuse(code api.Code, format string, args ...any) *api.Error {
	return &api.Error{Code: code, Message: fmt.Sprintf(format, args...), Definite: true}
}

func overloaded(format string, args ...any) *api.Error {
	e := refuse(api.Code_OVERLOADED, format, args...)
	e.RetryAfterMs = retryOverload
	return e
}

func internal(what any) *api.Error {
	return &api.Error{Code: api.Code_INTERNAL, Message: fmt.Sprintf("internal error of the server, see its log: %v", what)}
}

// stopping refuses requests while the node stops.
func stopping() *api.Error {
	return refuse(api.Code_UNAVAILABLE, "the node is stopping, nothing happened: ask another one")
}

// errorOf converts an error of the cell or the consensus for the client.
func errorOf(err error) *api.Error {
	e := &api.Error{Message: err.Error(), Definite: true}
	switch {
	case errors.Is(err, cell.ErrUnknown):
		e.Code, e.Definite = api.Code_UNKNOWN_OUTCOME, false
	case errors.Is(err, cell.ErrNoLeader), errors.Is(err, raftnode.ErrReadTimeout), errors.Is(err, raftnode.ErrNotBegun):
		e.Code, e.RetryAfterMs = api.Code_NO_LEADER, retryElection
	case errors.Is(err, cell.ErrOverloaded), errors.Is(err, cell.ErrCrowded), errors.Is(err, raftnode.ErrBusy):
		e.Code, e.RetryAfterMs = api.Code_OVERLOADED, retryOverload
	case errors.Is(err, cell.ErrStopped), errors.Is(err, raftnode.ErrStopped):
		e.Code = api.Code_UNAVAILABLE
	default:
		e.Code, e.Definite = api.Code_INTERNAL, false
	}
	return e
}

// readError converts the error of a read for the client.
func readError(s *store.Store, err error) *api.Error {
	switch {
	case errors.Is(err, store.ErrCompacted):
		e := refuse(api.Code_COMPACTED, "%v", err)
		e.Revision = s.Compacted()
		return e
	case errors.Is(err, store.ErrFuture):
		e := refuse(api.Code_FUTURE_REVISION, "%v", err)
		e.Revision = s.Revision()
		return e
	}
	return invalid("%v", err)
}

// refusalOf converts a refusal of the state machine for the client; nil if it is none.
func refusalOf(m *machine.Machine, p *machine.Reply) *api.Error {
	if p.Code == machine.OK {
		return nil
	}
	e := &api.Error{
		Code: api.Code(p.Code), Message: sentence(p), Definite: true,
		Holder: uint64(p.Session), Token: uint64(p.Token), SinceUnixMs: p.Since,
		Position: uint32(p.Position), HolderLabels: p.Labels.Map(), Cause: api.Cause(p.Cause),
	}
	switch p.Code {
	case machine.NoSpace:
		switch {
		case p.Key != "":
			e.Message = shortOfMemory(p.Key)
		case p.Limit != 0: // an answer that was kept below level 3 has only its sentence
			e.Message = noSpace(m, p.Number, p.Limit)
		}
	case machine.Compacted:
		e.Revision = m.Store().Compacted()
	case machine.FutureRevision:
		e.Revision = p.Revision
	}
	return e
}

// rpcError carries an api.Error through DRPC and HTTP.
type rpcError struct{ e *api.Error }

func (r *rpcError) Error() string { return r.e.GetMessage() }

// Code is what [drpcerr.Code] finds on the client's side.
func (r *rpcError) Code() uint64 { return uint64(r.e.GetCode()) }

// sentence words a refusal for people. The state keeps codes and numbers, so that the
// wording here can change. Below level 3 the state keeps sentences, which are returned
// unchanged.
func sentence(p *machine.Reply) string {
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
		return "closed for a while after its last holder, which may still be working or asked for that"
	case machine.CapacityMismatch:
		return fmt.Sprintf("in use with a capacity of %d, not %d", p.Number, p.Limit)
	case machine.AgingMismatch:
		return fmt.Sprintf("in use with an aging interval of %d ms, not %d", p.Number, p.Limit)
	case machine.LimitReached:
		if p.Resource != 0 {
			return fmt.Sprintf("the quota of %s has no room: %d of %d %v are in use. Give some back, or ask for more (conch auth quota set)", p.Key, p.Number, p.Limit, p.Resource)
		}
		what := "claims"
		switch p.Limit {
		case store.MaxVisited:
			what = "records or more to look at"
		case store.MaxReturned:
			what = "bytes or more to return"
		case store.MaxDeleted:
			what = "records or more to delete"
		}
		return fmt.Sprintf("%d %s: at most %d are allowed", p.Number, what, p.Limit)
	case machine.SequenceTooOld:
		return fmt.Sprintf("the request took effect, but its reply was too large to keep: the limit is %d bytes", p.Limit)
	case machine.NotHolder:
		if p.Key != "" {
			return fmt.Sprintf("lock %q is not held exclusively, so it can have no value", p.Key)
		}
		return "the token is not that of a current grant of this session"
	case machine.TokenMismatch:
		return "the token is not the current one"
	case machine.NotFound:
		if p.Key != "" {
			return fmt.Sprintf("key %q does not exist, so its value or session cannot be kept", p.Key)
		}
		return "the session has no waiting candidate"
	case machine.SessionNotFound:
		return fmt.Sprintf("session %d, for key %q, does not exist: it ended or never was", p.Number, p.Key)
	case machine.Compacted:
		return fmt.Sprintf("revision %d was compacted: the oldest available is %d", p.Number, p.Limit)
	case machine.FutureRevision:
		return fmt.Sprintf("revision %d has not happened yet: the newest is %d", p.Number, p.Limit)
	case machine.WaitTimedOut:
		return "not granted before the wait ended"
	case machine.ClaimCancelled:
		if p.Operator != nil {
			return "given back in its holder's name" + byOperator(p.Operator.By, p.Operator.Reason)
		}
		return "released or cancelled already"
	case machine.PermissionDenied:
		return "the identity of its session may not acquire it any more"
	case machine.ClaimBroken:
		return "broken by an operator" + byOperator(p.Operator.By, p.Operator.Reason)
	case machine.ClaimExpired:
		return "it was held for as long as it may be"
	case machine.ClaimTransferred:
		if p.Operator != nil {
			return "handed over by an operator" + byOperator(p.Operator.By, p.Operator.Reason)
		}
		return "pre-empted by a candidate of higher priority"
	}
	return "refused"
}

// byOperator adds the operator and the reason to a message, as far as they are known.
func byOperator(by, reason string) (s string) {
	if by != "" {
		s = " (" + by + ")"
	}
	if reason != "" {
		s += ": " + reason
	}
	return s
}
