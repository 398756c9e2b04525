package redis

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/redis/resp"
)

// applyBatch runs a prefix of the commands as one atomic batch, and returns a reply for each command in that prefix. If the
// error is not definite, the prefix may have been applied.
//
//  1. Run the commands on a view. If they needed data that was not loaded, read that data and run them again.
//  2. If they changed nothing, their replies are valid at the revision that was read.
//  3. Otherwise commit the changes in a transaction that compares every key that the commands used.
//  4. After a conflict, retry with half of the commands, so that a contended key does not starve the others.
//
// Clients of one node that change the same key are serialized, so that they do not conflict.
func (c *connection) applyBatch(ctx context.Context, steps []pipelinedCommand) (replies []resp.Reply, e *api.Error) {
	began := time.Now()
	e = c.retryAfterLogin(ctx, func() *api.Error {
		replies, e = c.applyWithRetries(ctx, steps, began)
		return e
	})
	return replies, e
}

func (c *connection) applyWithRetries(ctx context.Context, steps []pipelinedCommand, began time.Time) ([]resp.Reply, *api.Error) {
	var (
		want   readSet
		read   snapshot
		locked bool // this connection holds the node-local locks of the changed keys
	)
	for {
		v := &view{snapshot: read, database: c.database, readSet: &want}
		replies := v.runCommands(ctx, steps)
		if v.limitErr != nil && len(steps) == 1 {
			return nil, frontend.Invalid("%v", v.limitErr)
		}
		steps = steps[:max(len(replies), 1)]
		if v.limitErr != nil { // retry with fewer commands: a command fails only if it exceeds the limit on its own
			want, read = readSet{}, snapshot{}
			continue
		}
		changes, stale := v.changes(), v.needsRead
		if !stale && len(changes) == 0 {
			return replies, nil
		}
		if !stale && !locked {
			unlock, waited := c.server.lockKeys(ctx, changes)
			if unlock == nil {
				return nil, contentionError()
			}
			defer unlock()
			locked, stale = true, waited
		}
		if !stale {
			c.conn.NoteWait(began) // time spent waiting for keys, scripts or a login also counts as a stall
			if committed, e := c.commit(ctx, v); committed || e != nil {
				return replies, e
			}
			steps = steps[:(len(steps)+1)/2]
		}
		if ctx.Err() != nil {
			return nil, contentionError()
		}
		var e *api.Error
		read, e = c.readSnapshot(ctx, &want)
		if e != nil {
			return nil, asNotApplied(e)
		}
	}
}

// lockKeys waits until no other connection of this node changes one of the keys. It locks them in sorted order, which
// prevents deadlocks. unlock is nil if ctx has ended first.
func (f *server) lockKeys(ctx context.Context, changes []*keyEntry) (unlock func(), waited bool) {
	var held []func()
	unlock = func() {
		for _, release := range held {
			release()
		}
	}
	for _, x := range slices.SortedFunc(slices.Values(changes), func(a, b *keyEntry) int { return strings.Compare(a.key, b.key) }) {
		release, contended := f.keyLocks.Lock(ctx, x.key)
		if release == nil {
			unlock()
			return nil, true
		}
		held, waited = append(held, release), waited || contended
	}
	return unlock, waited
}

// asNotApplied marks an error from before the commit as definite: no key was changed, even if the failed request's own outcome
// is unknown.
func asNotApplied(e *api.Error) *api.Error { return frontend.Errorf(e.GetCode(), "%s", e.GetMessage()) }

func contentionError() *api.Error {
	return frontend.Errorf(api.Code_OVERLOADED, "conflicting writes to these keys persisted for %v; the command was not applied",
		commandTimeout)
}

// readSnapshot reads the keys, TTLs and clock in a read set, linearizably.
func (c *connection) readSnapshot(ctx context.Context, want *readSet) (snapshot, *api.Error) {
	if len(want.keys) == 0 && !want.needsClock { // a script that has not accessed any key yet
		return snapshot{keys: map[string]storedKey{}}, c.checkHasPermissions(ctx)
	}
	s, e := c.readKeys(ctx, want.keys)
	for e == nil {
		var key string
		key, e = c.readTTLs(ctx, s, want.ttlKeys)
		if e.GetCode() != api.Code_SESSION_NOT_FOUND {
			break
		}
		// The key has expired or changed in the meantime, or its session is not visible to this client.
		revision := s.keys[key].revision
		s, e = c.readKeys(ctx, want.keys)
		if e == nil && s.keys[key].revision == revision {
			e = frontend.Errorf(api.Code_PERMISSION_DENIED,
				"the TTL of %q belongs to another identity's session: permission to observe that session is required", key)
		}
	}
	return s, e
}

// readTTLs adds the remaining time of keys to a snapshot. With an error it returns the key that caused it.
func (c *connection) readTTLs(ctx context.Context, s snapshot, keys []string) (failed string, _ *api.Error) {
	left, errs := make([]int64, len(keys)), make([]*api.Error, len(keys))
	var all sync.WaitGroup
	for i, key := range keys {
		if session := s.keys[key].session; session != 0 {
			all.Go(func() { left[i], errs[i] = c.remainingTTLMillis(ctx, session, s.nowMillis) })
		}
	}
	all.Wait()
	for i, key := range keys {
		if errs[i] != nil {
			return key, errs[i]
		}
		k := s.keys[key]
		k.remainingMillis = left[i]
		s.keys[key] = k
	}
	return "", nil
}

// readKeys reads keys at a single revision, along with the cell's clock.
func (c *connection) readKeys(ctx context.Context, keys []string) (snapshot, *api.Error) {
	s := snapshot{keys: make(map[string]storedKey, len(keys))}
	q := &api.RangeRequest{Key: []byte(keyPrefix), Clock: true}
	if len(keys) > 0 {
		q.Key = []byte(keys[0])
	}
	var results []*api.OpResult
	if len(keys) > 1 { // a TxnResponse has no clock, so the Range request below reads it
		all := &api.TxnRequest{}
		for _, key := range keys {
			all.Success = append(all.Success, frontend.Get(api.Space_KEYS, key))
		}
		r, e := frontend.DoIdempotent[*api.TxnResponse](ctx, c.client, all)
		if e != nil {
			return s, e
		}
		results, q.Serializable, q.CountOnly = r.GetResults(), true, true
	}
	first, e := frontend.DoIdempotent[*api.RangeResponse](ctx, c.client, q)
	if e != nil {
		return s, e
	}
	s.nowMillis = first.GetClock().GetUnixMs()
	for i, key := range keys {
		kv := frontend.FirstRecord(first)
		if results != nil {
			kv = frontend.FirstRecord(results[i].GetRange())
		}
		s.keys[key] = storedKey{value: string(kv.GetValue()), revision: kv.GetModRevision(), session: kv.GetSession()}
	}
	return s, nil
}

// commit applies the changes of a view. It reports false without an error if the view is out of date.
func (c *connection) commit(ctx context.Context, v *view) (bool, *api.Error) {
	changes := v.changes()
	opened, rejections := c.openTTLSessions(ctx, changes, v.nowMillis)
	renewals, e := c.fallBackToRenewals(ctx, changes, rejections, v.nowMillis)
	if e != nil {
		c.closeUnusedSessions(opened)
		return false, asNotApplied(e)
	}
	q := &api.TxnRequest{}
	for _, x := range v.entries {
		q.Compares = append(q.Compares, frontend.Unchanged(x.key, x.stored.revision))
	}
	var replaced, kept []uint64 // the previous sessions of the changed keys
	for i, x := range changes {
		op, keeps := frontend.Delete(x.key, ""), x.ttlMillis == keepTTL || renewals[i] != nil
		if x.exists {
			op = frontend.Put(x.key, []byte(x.value), opened[i])
			op.GetPut().KeepSession = keeps
		}
		q.Success = append(q.Success, op)
		if renewals[i] != nil {
			q.Renewals = append(q.Renewals, renewals[i])
		}
		if !keeps {
			replaced = append(replaced, x.stored.session)
		} else if len(changes) <= maxChangesInKeptSession {
			kept = append(kept, x.stored.session)
		}
	}
	send := func() (*api.TxnResponse, *api.Error) {
		if session := cmp.Or(opened...); session != 0 {
			return c.sendWithSequence(ctx, q, session)
		}
		return c.sendInStoredSession(ctx, q, cmp.Or(append(replaced, kept...)...))
	}
	rejection := cmp.Or(rejections...) // the error that the renewals work around
	r, e := send()
	if e.GetCode() == api.Code_NO_SPACE && e.GetDefinite() && rejection == nil {
		if renewal := c.renewalForFullCell(ctx, changes, v.nowMillis); renewal != nil {
			q.Renewals, rejection = []*api.SessionRenewal{renewal}, e
			r, e = send()
		}
	}
	switch {
	case r.GetSucceeded():
		c.closeUnusedSessions(replaced)
	case e == nil || e.GetDefinite(): // if the outcome is unknown, the keys may be attached to the new sessions
		c.closeUnusedSessions(opened)
	}
	if e.GetCode() == api.Code_SESSION_NOT_FOUND && e.GetDefinite() {
		// Either a renewed session belongs to another identity or, without renewals, a session expired before the commit.
		return false, rejection
	}
	return r.GetSucceeded(), e
}

// maxChangesInKeptSession is the largest number of changes in a transaction that takes its sequence number from a session that
// outlives the transaction. Such a session caches the responses until its key expires.
const maxChangesInKeptSession = 8

// sendWithSequence sends a transaction with a sequence number of a session, which makes it safe to retry after a leader change.
// The number is random and never acknowledged, because clients on all nodes share a key's session.
func (c *connection) sendWithSequence(ctx context.Context, q *api.TxnRequest, session uint64) (*api.TxnResponse, *api.Error) {
	q.Session, q.Sequence = session, 1+rand.Uint64N(1<<62)
	return frontend.DoIdempotent[*api.TxnResponse](ctx, c.client, q)
}

// sendInStoredSession is sendWithSequence for the session of an existing key. It sends the transaction only once, without a
// sequence number, if the session is 0, has ended, belongs to another identity, or has a full reply cache.
func (c *connection) sendInStoredSession(ctx context.Context, q *api.TxnRequest, session uint64) (*api.TxnResponse, *api.Error) {
	if session != 0 && session != c.unusableSession {
		r, e := c.sendWithSequence(ctx, q, session)
		if code := e.GetCode(); !e.GetDefinite() || (code != api.Code_SESSION_NOT_FOUND && code != api.Code_LIMIT_REACHED) {
			return r, e
		}
		c.unusableSession = session
	}
	q.Session, q.Sequence = 0, 0
	return frontend.Do[*api.TxnResponse](ctx, c.client, q)
}
