package sdk

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/conch-lock/conch/api"
)

// holding is a lock that the caller of a context keeps for as long as it waits in that context: the context ends
// before the lock is released.
type holding struct {
	*grant
	item  *api.ClaimItem  // how it is held
	ended <-chan struct{} // Done of the context that ends with the lock
	outer *holding        // what its holder held already; nil: nothing that is known
}

type holdingKey struct{}

// in returns a context that knows that its caller holds the lock. It must end with the lock.
func (l *Lock) in(ctx context.Context) context.Context {
	g, outer := l.root(), holdingOf(ctx)
	if g != l.grant {
		ctx = context.WithValue(ctx, innermostKey{g}, l.grant)
	}
	for h := outer; h != nil; h = h.outer {
		if h.grant == g {
			return ctx
		}
	}
	return context.WithValue(ctx, holdingKey{}, &holding{grant: g, item: l.item, ended: ctx.Done(), outer: outer})
}

// holdingOf returns the innermost lock that the caller of a context keeps while it waits, and so the outer ones; nil: none
// that is known. A context from [context.WithoutCancel] lives on when the lock is released, so its caller keeps nothing.
func holdingOf(ctx context.Context) *holding {
	h, _ := ctx.Value(holdingKey{}).(*holding)
	if h == nil || !endsWith(ctx, h.ended) {
		return nil
	}
	return h
}

// endsWith reports whether a context ends when one that it descends from does, whose Done is given. That is known of contexts
// of package context, and of others that leave Done to the one in their field Context.
func endsWith(ctx context.Context, ended <-chan struct{}) bool {
	for ctx.Done() != ended {
		v := reflect.Indirect(reflect.ValueOf(ctx))
		if ctx.Done() == nil || v.Kind() != reflect.Struct {
			return false
		}
		field := v.FieldByName("Context")
		if !field.IsValid() || !field.CanInterface() {
			return false
		}
		parent, ok := field.Interface().(context.Context)
		if !ok || v.Type().PkgPath() != "context" && parent.Done() != ctx.Done() {
			return false
		}
		ctx = parent
	}
	return true
}

// again handles a claim of a caller that holds one of its locks already. It enters the lock again if that is asked for and
// possible, and refuses a claim that would wait for its own caller. Without a lock and an error, the claim is one like
// others. Locks mu.
func (c *sessions) again(ctx context.Context, op string, req *api.AcquireRequest, reentrant bool) (*Lock, error) {
	var refusal error
	all, excluded := holdingOf(ctx), 0
	for i, it := range req.GetItems() {
		permits, needed := uint32(0), req.GetItems()
		if req.GetAny() {
			needed = needed[i : i+1]
		}
		for h := all; h != nil; h = h.outer {
			if h.session.all != c || !slices.Contains(h.names, it.GetName()) || h.Err() != nil {
				continue
			}
			if reentrant && h.covers(needed) {
				return h.enter(ctx, op, req)
			}
			if h.item.GetMode() == api.Mode_PERMITS {
				permits += h.item.GetPermits()
			}
			if why := h.excludes(it, permits); why != "" && !req.GetTry() {
				refusal = &Error{Op: op, Name: it.GetName(), Code: CodeDeadlock, Definite: true, Holder: h.session.id, Token: h.token, Message: why}
				excluded++
				break
			}
		}
		if excluded > 0 && !req.GetAny() || excluded == len(req.GetItems()) {
			return nil, refusal
		}
	}
	return nil, nil
}

// maxUnder is how many grants of its caller a claim can name.
const maxUnder = 64

// Under declares locks that other processes hold while this request waits, by their fencing tokens. An example is
// the lock of a parent process that waits for this process. The request fails with ErrDeadlock if it would wait for
// one of these locks, directly or through other callers. The client finds this process's own locks in the context;
// see [Reentrant].
//
// The tokens must come from the same cell, and from locks without [KeepFor]. Tokens of locks that are no longer
// held are ignored. Only the last 64 tokens are used.
func Under(tokens ...Token) LockOption {
	return lockOption(func(o *lockOptions) { o.under = append(o.under, tokens...) })
}

// tokens returns those by which the cell knows the grants of a caller: the ones of client c, the innermost first, and others.
func (h *holding) tokens(c *sessions, others []Token) (under []uint64) {
	for ; h != nil; h = h.outer {
		switch {
		case h.session.all != c:
		case h.within != nil:
			under = append(under, uint64(h.within.grant.token))
		default:
			under = append(under, uint64(h.token))
		}
	}
	for _, t := range slices.Backward(others) {
		under = append(under, uint64(t))
	}
	return under[:min(len(under), maxUnder)]
}

// nest counts a claim that waits under the kept locks of its caller. Locks mu.
func (h *holding) nest(by int) {
	for ; h != nil; h = h.outer {
		if h.within != nil {
			h.session.all.mu.Lock()
			h.within.nested += by
			h.session.all.mu.Unlock()
		}
	}
}

// covers reports whether the holder of the lock has all that a claim asks for.
func (h *holding) covers(items []*api.ClaimItem) bool {
	for _, it := range items {
		enough := h.item.GetMode() == api.Mode_EXCLUSIVE || h.item.GetMode() == it.GetMode() &&
			h.item.GetCapacity() == it.GetCapacity() && h.item.GetPermits() >= it.GetPermits()
		if !enough || !slices.Contains(h.names, it.GetName()) {
			return false
		}
	}
	return true
}

// excludes returns why a claim is not granted while its caller holds the lock, and what to do; empty: it can be.
// permits is how many the caller has.
func (h *holding) excludes(it *api.ClaimItem, permits uint32) string {
	held, wanted := h.item.GetMode(), it.GetMode()
	switch {
	case held == api.Mode_SHARED && wanted == api.Mode_SHARED:
		return ""
	case held == api.Mode_PERMITS && wanted == api.Mode_PERMITS:
		if h.item.GetCapacity() != it.GetCapacity() || permits <= it.GetCapacity() && it.GetPermits() <= it.GetCapacity()-permits {
			return "" // the cell refuses another capacity
		}
		return fmt.Sprintf("the caller already holds %d of the %d permits, so %d more can never become free: request all permits at once",
			permits, it.GetCapacity(), it.GetPermits())
	case held == api.Mode_SHARED && wanted == api.Mode_EXCLUSIVE:
		return fmt.Sprintf("the caller already holds it as a shared lock, with token %d: release it, acquire it exclusively, and read again", h.token)
	case held != api.Mode_EXCLUSIVE:
		return fmt.Sprintf("the caller already holds it in another mode, with token %d: release it first", h.token)
	case len(h.names) > 1 || h.names[0] != it.GetName():
		return fmt.Sprintf("the caller already holds it together with other locks, with token %d; pass Reentrant to enter it again", h.token)
	}
	return fmt.Sprintf("the caller already holds it, with token %d; pass Reentrant to enter it again", h.token)
}
