package zookeeper

import (
	"context"
	"errors"
	mathrand "math/rand/v2"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/internal/sleep"
)

const (
	// maxWriteBatchBytes limits the total size of the write requests that are combined into one transaction.
	maxWriteBatchBytes = 128 << 10
	// After conflictsBeforeBackoff conflicts, a write without a reservation waits for a random time of up to maxConflictBackoff
	// before each retry.
	conflictsBeforeBackoff = 3
	maxConflictBackoff     = 5 * time.Millisecond
)

func (q *request) isWrite() bool { return q.parseErr == nil && (len(q.writes) > 0 || q.op == opMulti) }

// writeBatchLen returns how many requests at the start of list can be combined into one transaction. No two of them write the
// same znode, because watchers see only one change per key and revision.
func writeBatchLen(list []*request) (n int) {
	if len(list) == 1 {
		return 1
	}
	named, ops, size := map[string]bool{}, 0, 0
	for ; n < len(list) && list[n].isWrite(); n++ {
		q := list[n]
		ops, size = ops+max(1, len(q.writes)), size+q.size
		again := slices.ContainsFunc(q.writes, func(w writeOp) bool { return named[w.Path] })
		if n > 0 && (again || ops > maxBatchOps || size > maxWriteBatchBytes) {
			break
		}
		for _, w := range q.writes {
			if !w.Numbered() {
				named[w.Path] = true
			}
		}
	}
	return n
}

// writeOutcome is the result of applying one request to a draft.
type writeOutcome struct {
	results []*tree.Result // results of the operations before the failed one, or of all if none failed
	code    tree.Code
}

// writeRetryState is the state that a group of writes keeps between retries.
type writeRetryState struct {
	linearizable   bool     // the next read must be linearizable
	quotaFull      bool     // the cell has reached its quota, so the transaction must not grow the state
	predictedPaths []string // see [tree.Draft.Guesses]
	predictedFor   *request // the failed request whose predicted paths were read last

	conflicts             int       // how many transactions have failed because another write was faster
	reservation           uint64    // the revision of the writes' reservation; 0: they have none
	reservedAt            time.Time // when a reservation was last requested
	waitedForReservations bool      // the writes have waited for the reservations before them
}

// confirmFailure reports whether the failure of a request in a draft is final. Otherwise it prepares another read, which is
// linearizable and includes the predicted paths of the request's sequential znodes. If such a path is taken, an earlier
// operation of the multi is the one that fails.
func (a *writeRetryState) confirmFailure(q *request, draft *tree.Draft) bool {
	final := a.linearizable
	a.linearizable = true
	if guesses := draft.Guesses(); len(guesses) > 0 && a.predictedFor != q {
		a.predictedPaths, a.predictedFor, final = guesses, q, false
	}
	return final
}

// serveWrites serves write requests from the start of group, and returns how many it served. Each request succeeds or fails
// independently.
func (c *conn) serveWrites(group []*request) (served int, err error) {
	if err := errors.Join(c.flush(), c.bindSession()); err != nil { // flush first, so that earlier responses do not wait for the Raft log
		return 0, err
	}
	var a writeRetryState
	defer c.releaseReservation(&a)
	for {
		view, by, err := c.readViewForWrites(group[served:], a, len(group) == 1)
		if err != nil {
			return served, err
		}
		// 1. Reject the writes that fail on their own, once a linearizable read has confirmed the failure.
		draft, outcomes := planWrites(view, by, group[served:])
		for outcomes[0].code != tree.OK && a.confirmFailure(group[served], draft) {
			if err := c.watches.deliverUpTo(view.Revision); err != nil {
				return served, err
			}
			c.respondToWrite(group[served], outcomes[0])
			served++
			if served == len(group) {
				return served, nil
			}
			draft, outcomes = planWrites(view, by, group[served:])
		}
		if outcomes[0].code != tree.OK {
			continue
		}
		// 2. Wait for other writes that have reserved the same keys.
		t := draft.Txn(a.quotaFull)
		if waited, err := c.waitForReservations(t.Request, &a); err != nil {
			return served, err
		} else if waited {
			continue
		}
		// 3. Commit the writes up to the next one that fails.
		done, err := c.commit(draft, t, &a)
		if err != nil {
			return served, err
		}
		if done {
			for _, o := range outcomes {
				c.respondToWrite(group[served], o)
				served++
			}
			return served, nil
		}
		// 4. Another client's write conflicted. This node has applied that write by now, so retry.
		c.touchSession()
		if a.conflicts > conflictsBeforeBackoff && a.reservation == 0 && !sleep.For(c.ctx, mathrand.N(maxConflictBackoff)) {
			return served, context.Cause(c.ctx)
		}
	}
}

// waitForReservations reserves a transaction's keys after a conflict, and waits once for earlier reservations of the keys that
// it writes. It reports whether it has waited, in which case the transaction is out of date.
func (c *conn) waitForReservations(q *api.TxnRequest, a *writeRetryState) (waited bool, err error) {
	if a.conflicts > 0 && time.Since(a.reservedAt) >= reservationTTL {
		c.releaseReservation(a)
		a.reservation = c.systemClient().reserveKeys(c.ctx, q)
		a.reservedAt, a.waitedForReservations, waited = time.Now(), false, true
	}
	if a.waitedForReservations {
		return waited, nil
	}
	a.waitedForReservations = true
	defer c.netConn.NoteWait(time.Now()) // a long wait counts as a stall, after which the writes of a disconnected client are dropped
	for _, r := range c.reservations.blockingReservations(q, func(revision uint64) bool {
		return revision == c.lastReservation || (a.reservation != 0 && revision >= a.reservation)
	}) {
		c.touchSession()
		if err := r.wait(c.ctx); err != nil {
			return false, err
		}
		waited = true
	}
	if waited && a.reservation != 0 {
		a.reservedAt = time.Now() // keep the place in the queue for the next try
	}
	return waited, nil
}

// releaseReservation releases the reservation of an attempt in the background, so that the client does not wait for it.
func (c *conn) releaseReservation(a *writeRetryState) {
	if revision := a.reservation; revision != 0 {
		c.lastReservation, a.reservation = revision, 0
		system := c.systemClient()
		c.pendingReleases.Go(func() { system.publishRelease(context.WithoutCancel(c.ctx), revision) })
	}
}

// readViewForWrites reads the znodes that the write requests depend on.
func (c *conn) readViewForWrites(list []*request, a writeRetryState, paged bool) (*tree.View, tree.Writer, error) {
	var wants tree.Wants
	for _, q := range list {
		for i := range q.writes {
			wants.AddReads(&q.writes[i].Op)
		}
	}
	for _, path := range a.predictedPaths {
		wants.Add(path, tree.WantNode)
	}
	now, err := c.cellTimeMillis(c.ctx)
	if err != nil {
		return nil, tree.Writer{}, err
	}
	view, err := c.readView(c.ctx, &wants, readOptions{linearizable: a.linearizable, allowPaging: paged})
	return view, tree.Writer{Session: c.session.id, Digests: c.digests, Now: now}, err
}

// planWrites applies requests to a draft of view, and stops before the first request that fails. If the very first request
// fails, planWrites returns only that outcome, with a draft that must not be committed.
func planWrites(view *tree.View, by tree.Writer, list []*request) (*tree.Draft, []writeOutcome) {
	draft, outcomes := view.Draft(by), make([]writeOutcome, len(list))
	for n, q := range list {
		o := &outcomes[n]
		for i := range q.writes {
			var r *tree.Result
			r, o.code = draft.Apply(&q.writes[i].Op)
			if o.code != tree.OK && n == 0 {
				return draft, outcomes[:1]
			} else if o.code != tree.OK {
				return planWrites(view, by, list[:n])
			}
			o.results = append(o.results, r)
		}
	}
	return draft, outcomes
}

// commit sends a draft's transaction, and then delivers the watch events up to its revision. done is false if the writes must be
// retried.
func (c *conn) commit(draft *tree.Draft, t *tree.Commit, a *writeRetryState) (done bool, err error) {
	q, s := t.Request, &c.session
	q.Cell, q.Session, q.Acked, q.Sequence = c.cell, s.id, s.sequence, s.sequence+1
	s.sequence++
	resp, err := callCell[*api.TxnResponse](c.ctx, c.cellClient, q)
	switch e := asCellError(err); {
	case e.GetCode() == api.Code_NO_SPACE && !a.quotaFull:
		a.quotaFull = true
		return false, nil
	case err == nil && !resp.GetSucceeded(), e.GetCause() == api.Cause_DUPLICATE_KEY:
		a.predictedPaths = draft.Guesses()
		a.conflicts++
		return false, nil
	case err != nil:
		return false, err
	}
	t.Done(resp)
	if err := c.watches.deliverUpTo(resp.GetRevision()); err != nil {
		return false, errors.New(err.Error()) // the writes have been applied, so close the connection and do not send an error code
	}
	return true, nil
}

func (c *conn) respondToWrite(q *request, o writeOutcome) {
	if o.code == tree.InvalidACL {
		c.logUnsupportedACL(q.writes[len(o.results)].ACL)
	}
	switch {
	case q.op == opMulti:
		c.respond(q.xid, tree.OK, func(e *responseEncoder) { encodeMulti(e, q.writes, o) })
	case o.code != tree.OK:
		c.respond(q.xid, o.code, nil)
	default:
		c.respond(q.xid, tree.OK, func(e *responseEncoder) { encodeResult(e, q.op, o.results[0]) })
	}
}

// logUnsupportedACL logs a warning if an ACL was rejected because of a scheme that ZooKeeper supports and Conch does not.
func (c *conn) logUnsupportedACL(acl znode.ACL) {
	if slices.ContainsFunc(acl, func(e znode.Entry) bool {
		return e.Scheme != znode.World && e.Scheme != znode.Digest && e.Scheme != znode.Auth
	}) {
		c.warn(errors.New("only the schemes world, auth and digest are supported; for Conch's own access control, see conch auth"),
			"rejected a ZooKeeper ACL")
	}
}

func encodeMulti(e *responseEncoder, writes []writeOp, o writeOutcome) {
	for i, w := range writes {
		switch {
		case o.code == tree.OK:
			op := w.op
			if op == opCreateContainer || op == opCreateTTL {
				op = opCreate2
			}
			e.writeMultiHeader(op)
			encodeResult(e, op, o.results[i])
		case i < len(o.results):
			e.writeMultiError(tree.OK)
		case i == len(o.results):
			e.writeMultiError(o.code)
		default:
			e.writeMultiError(tree.NotTried)
		}
	}
	e.writeMultiEnd()
}

func encodeResult(e *responseEncoder, op opcode, r *tree.Result) {
	switch op {
	case opCreate:
		e.Text(r.Path)
	case opCreate2, opCreateContainer, opCreateTTL:
		e.Text(r.Path)
		e.writeStat(r.Stat)
	case opSetData, opSetACL:
		e.writeStat(r.Stat)
	}
}
