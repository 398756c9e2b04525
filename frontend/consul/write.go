package consul

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
)

// Limits of a transaction, as in Consul.
const (
	maxTxnOps  = 128
	maxTxnBody = 512 << 10 // bytes
)

// handleKVPut serves PUT /v1/kv. The response says whether the key was set, acquired or released.
func (c *httpCall) handleKVPut(ctx context.Context) (any, *api.Error) {
	flags, e1 := c.uintParam("flags")
	index, e2 := c.uintParam("cas")
	value, e3 := c.readBody(maxValueBytes)
	if e := cmp.Or(e1, e2, e3, c.checkExclusiveParams("cas", "acquire", "release")); e != nil {
		return nil, e
	}
	op := operation{Verb: verbSet, Key: c.request.PathValue("key"), Value: value, Flags: flags, Index: index}
	switch {
	case c.query.Has("cas"):
		op.Verb = verbCAS
	case c.query.Has("acquire"):
		op.Verb, op.Session = verbLock, c.query.Get("acquire")
	case c.query.Has("release"):
		op.Verb, op.Session = verbUnlock, c.query.Get("release")
		return c.releaseKey(ctx, op)
	}
	return c.executeOne(ctx, op)
}

// releaseKey executes an unlock operation. A full cell must not keep locks held, so if the new value does not fit, the key keeps
// its old value.
func (c *httpCall) releaseKey(ctx context.Context, op operation) (bool, *api.Error) {
	released, e := c.executeOne(ctx, op)
	if code := e.GetCode(); code != api.Code_NO_SPACE && code != api.Code_LIMIT_REACHED {
		return released, e
	}
	x, _, e := c.readEntry(ctx, c.cellKey())
	if e != nil || !strings.EqualFold(x.Session, op.Session) {
		return false, e
	}
	return true, c.releaseGrant(ctx, c.cellKey(), x.holder.GetSession(), x.LockIndex)
}

// handleKVDelete deletes a key, or all keys with a prefix, together with their locks.
func (c *httpCall) handleKVDelete(ctx context.Context) (any, *api.Error) {
	index, e := c.uintParam("cas")
	e = cmp.Or(e, c.checkExclusiveParams("recurse", "cas"))
	if e != nil {
		return nil, e
	}
	op := operation{Verb: verbDelete, Key: c.request.PathValue("key"), Index: index}
	switch {
	case c.query.Has("recurse"):
		op.Verb = verbDeleteTree
	case c.query.Has("cas"):
		op.Verb = verbDeleteCAS
	}
	return c.executeOne(ctx, op)
}

// executeOne executes the operation of a request to /v1/kv, and reports whether its condition was met.
func (c *httpCall) executeOne(ctx context.Context, op operation) (bool, *api.Error) {
	if op.lacksKey() {
		return false, missingKey()
	}
	_, failures, e := c.executeTxn(ctx, []operation{op})
	if len(failures) > 0 {
		return false, failures[0].cause
	}
	return e == nil, e
}

// txnResponse is the response body of PUT /v1/txn. The HTTP status is 409 if Errors is set.
type txnResponse struct {
	Results []txnResult
	Errors  []opError
}

type txnResult struct{ KV *kvEntry }

func (c *httpCall) handleTxn(ctx context.Context) (any, *api.Error) {
	body, e := c.readBody(maxTxnBody)
	if e != nil {
		return nil, e
	}
	ops, onlyKeys, e := parseTxn(body)
	if e != nil {
		return nil, e
	}
	if !onlyKeys {
		return unsupportedf("a transaction on nodes, services, checks or sessions"), nil
	}
	entries, failures, e := c.executeTxn(ctx, ops)
	if e != nil || len(failures) > 0 {
		return txnResponse{Errors: failures}, e
	}
	results := make([]txnResult, len(entries))
	for i, x := range entries {
		results[i].KV = x
	}
	return txnResponse{Results: results}, nil
}

// parseTxn decodes the body of a transaction. onlyKeys is false if it also has operations on other things than keys.
func parseTxn(body []byte) (ops []operation, onlyKeys bool, _ *api.Error) {
	var list []struct {
		KV                            *operation
		Node, Service, Check, Session *struct{}
	}
	if err := json.Unmarshal(body, &list); err != nil {
		return nil, false, frontend.Invalid("Failed to parse body: %v", err)
	}
	if len(list) > maxTxnOps {
		e := frontend.Invalid("Transaction contains too many operations (%d > %d)", len(list), maxTxnOps)
		e.Cause = api.Cause_OUT_OF_BOUNDS
		return nil, false, e
	}
	for _, x := range list {
		if cmp.Or(x.Node, x.Service, x.Check, x.Session) != nil {
			return nil, false, nil
		}
		if x.KV != nil {
			ops = append(ops, *x.KV)
		}
	}
	return ops, true, nil
}
