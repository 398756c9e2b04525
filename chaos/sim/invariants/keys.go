package invariants

import (
	"fmt"
	"maps"
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

var ownedKeyDeleted = coverage.Register("key deleted with its session")

// KeyChecker is an independent implementation of the key-value store's specification. It keeps the history of each key and of each
// lock's holders, and checks every transaction against that history. It must follow RetryChecker and HolderChecker.
type KeyChecker struct {
	sharedKeys []string // the keys that ranges in transactions can cover, sorted

	keys         map[string][]store.Record // the versions of each key, in order; a deletion has only Mod
	held         map[locks.Name][]holderSet
	txnRevisions map[uint64]bool // the revisions that transactions made in the current entry
	prevRevision uint64          // the revision before the current entry
}

// holderSet lists the tokens that hold a lock from a revision on.
type holderSet struct {
	at     uint64
	tokens []locks.Token
}

// NewKeyChecker returns a checker for an empty log. sharedKeys lists the keys that clients use in transactions, in order.
func NewKeyChecker(sharedKeys []string) *KeyChecker {
	return &KeyChecker{
		sharedKeys:   sharedKeys,
		keys:         map[string][]store.Record{},
		held:         map[locks.Name][]holderSet{},
		txnRevisions: map[uint64]bool{},
	}
}

// Check implements [Checker].
func (c *KeyChecker) Check(e *AppliedEntry) error {
	isOpen := func(id uint64) bool { return e.Machine.Sessions().Get(sessions.ID(id)) != nil }
	for i := range e.Output.Changes {
		if change := &e.Output.Changes[i]; change.Space == store.Keys {
			c.recordChange(change)
			if change.Deleted && change.Prev.Session != 0 && !isOpen(change.Prev.Session) {
				e.cover(ownedKeyDeleted)
			}
		}
	}
	for _, r := range e.lockRecords {
		c.recordHolders(r.name, r.revision, r.Record)
	}
	// Transactions without a session come from jobs and from the noisy tenant, whose large ranges the specification omits.
	for r := range e.validResponses {
		if o, ok := r.Op.(*machine.Txn); ok && o.Session == 0 && (r.Reply.Txn == nil || r.Reply.Txn.Succeeded) {
			c.skipTxn(r.Reply.Revision)
		}
	}
	for r := range e.validResponses {
		o, ok := r.Op.(*machine.Txn)
		if !ok || o.Session == 0 || !r.succeeded() || r.isRetry {
			continue
		}
		if err := c.checkTxn(&o.Txn, r.Reply.Txn); err != nil {
			return fmt.Errorf("the transaction of request %d of session %d, at revision %d: %w",
				o.Sequence, o.Session, r.Reply.Revision, err)
		}
	}
	return c.checkEntryEnd(e.Output.Changes, isOpen, func(id uint64) bool { return e.Machine.Owns(sessions.ID(id)) })
}

// recordChange adds a version to a key's history.
func (c *KeyChecker) recordChange(e *store.Event) {
	rec := e.Record
	if e.Deleted {
		rec = store.Record{Mod: e.Revision()}
	}
	c.keys[e.Record.Key] = append(c.keys[e.Record.Key], rec)
}

// recordHolders records the holders of a lock from revision at on.
func (c *KeyChecker) recordHolders(n locks.Name, at uint64, r locks.Record) {
	h := holderSet{at: at}
	for _, x := range r.Holders {
		h.tokens = append(h.tokens, x.Token)
		for t := x.Token + 1; x.Cached && t < x.Token+locks.TokenBlockSize; t++ {
			h.tokens = append(h.tokens, t)
		}
	}
	list := c.held[n]
	if i := len(list) - 1; i > 0 && list[i].at <= c.prevRevision {
		list = append(list[:0], list[i]) // no compare reads those before
	}
	c.held[n] = append(list, h)
}

// recordAt returns a key's record at a revision, or the zero Record if the key did not exist.
func (c *KeyChecker) recordAt(revision uint64, key string) store.Record {
	list := c.keys[key]
	for _, l := range slices.Backward(list) {
		if l.Mod <= revision {
			if l.Version == 0 {
				return store.Record{}
			}
			return l
		}
	}
	return store.Record{}
}

// CheckRead checks the record that a client read for a key at a revision.
func (c *KeyChecker) CheckRead(revision uint64, key string, rec store.Record) error {
	if was := c.recordAt(revision, key); was != rec {
		return fmt.Errorf("at revision %d the answer is %+v, and the key was %+v", revision, rec, was)
	}
	return nil
}

// CheckRange checks that a range read returned exactly the keys that were in the range at its revision.
func (c *KeyChecker) CheckRange(q store.Query, got store.RangeResult) error {
	var want []store.Record
	for _, key := range slices.Sorted(maps.Keys(c.keys)) {
		if rec := c.recordAt(q.Revision, key); rec.Exists() && inRange(key, rbac.OfKeys(q.Key, q.End)) {
			want = append(want, rec)
		}
	}
	if !slices.Equal(got.Records, want) {
		return fmt.Errorf("keys from %q to %q at revision %d are answered as %+v, and they were %+v",
			q.Key, q.End, q.Revision, got.Records, want)
	}
	return nil
}

// wasHeld reports whether a lock was held with a token at a revision.
func (c *KeyChecker) wasHeld(revision uint64, n locks.Name, token locks.Token) bool {
	list := c.held[n]
	for _, l := range slices.Backward(list) {
		if l.at <= revision {
			return slices.Contains(l.tokens, token)
		}
	}
	return false
}

// evaluateCompare evaluates a transaction's condition at a revision.
func (c *KeyChecker) evaluateCompare(revision uint64, x store.Compare) bool {
	var is uint64
	switch rec := c.recordAt(revision, x.Key); x.Target {
	case store.TargetHeldLock:
		return c.wasHeld(revision, locks.Name(x.Key), locks.Token(x.Number)) == (x.Relation == store.Equal)
	case store.TargetVersion:
		is = rec.Version
	case store.TargetMod:
		is = rec.Mod
	}
	switch x.Relation {
	case store.Equal:
		return is == x.Number
	case store.Greater:
		return is > x.Number
	}
	panic(fmt.Sprintf("no client makes the compare %+v", x))
}

// skipTxn records the revision of a transaction that is not checked.
func (c *KeyChecker) skipTxn(revision uint64) { c.txnRevisions[revision] = true }

// checkTxn checks a transaction's result, and the changes of its revision.
func (c *KeyChecker) checkTxn(t *store.Txn, got *store.TxnResult) error {
	ops := t.Failure
	if got.Succeeded {
		ops = t.Success
	}
	if len(got.Results) != len(ops) {
		return fmt.Errorf("%d operations were to be done, %d were answered", len(ops), len(got.Results))
	}
	now, before := got.Revision, got.Revision
	for i, op := range ops {
		if op.Put != nil || (op.Delete != nil && got.Results[i].Delete.Deleted > 0) {
			before = now - 1
		}
	}
	holds := !slices.ContainsFunc(t.Compares, func(x store.Compare) bool { return !c.evaluateCompare(before, x) })
	if holds != got.Succeeded {
		return fmt.Errorf("its compares are %v at revision %d, and it was answered that they are %v", holds, before, got.Succeeded)
	}
	left := map[string]store.Record{} // what it changed
	find := func(key string) store.Record {
		if rec, ok := left[key]; ok {
			return rec
		}
		return c.recordAt(before, key)
	}
	for i, op := range ops {
		if err := c.checkOperation(op, got.Results[i], now, find, left); err != nil {
			return fmt.Errorf("operation %d: %w", i, err)
		}
	}
	if before == now {
		return nil
	}
	if c.txnRevisions[now] {
		return fmt.Errorf("another one made revision %d, too", now)
	}
	c.txnRevisions[now] = true
	for key := range c.keys {
		is, want := c.recordAt(now, key), find(key)
		if _, touched := left[key]; !touched {
			want = c.recordAt(before, key)
		}
		if is != want {
			return fmt.Errorf("revision %d leaves key %q as %+v, want %+v", now, key, is, want)
		}
	}
	return nil
}

// checkOperation performs one operation of a transaction, and checks its result. find looks up a key, and left collects the changed
// keys.
func (c *KeyChecker) checkOperation(
	op store.Op, got store.OpResult, now uint64, find func(string) store.Record, left map[string]store.Record,
) error {
	switch {
	case op.Put != nil:
		was := find(op.Put.Key)
		rec := store.Record{
			Key: op.Put.Key, Value: string(op.Put.Value), Create: was.Create, Mod: now, Version: was.Version + 1, Session: op.Put.Session,
		}
		if !was.Exists() {
			rec.Create = now
		}
		left[op.Put.Key] = rec
		if !op.Put.Prev {
			was = store.Record{}
		}
		if got.Put.Prev != was {
			return fmt.Errorf("before the put there was %+v, want %+v", got.Put.Prev, was)
		}
	case op.Delete != nil:
		was := find(op.Delete.Key)
		if (got.Delete.Deleted == 1) != was.Exists() || got.Delete.Deleted > 1 ||
			(was.Exists() && (len(got.Delete.Prevs) != 1 || got.Delete.Prevs[0] != was)) {
			return fmt.Errorf("deleted were %+v, want %+v", got.Delete, was)
		}
		if was.Exists() {
			left[op.Delete.Key] = store.Record{}
		}
	case op.Range != nil:
		var want []store.Record
		for _, key := range c.sharedKeys {
			if key == op.Range.Key || (op.Range.End != "" && key >= op.Range.Key && key < op.Range.End) {
				if rec := find(key); rec.Exists() {
					want = append(want, rec)
				}
			}
		}
		if !slices.Equal(got.Range.Records, want) || got.Range.Count != uint64(len(want)) {
			return fmt.Errorf("found were %+v, want %+v", got.Range, want)
		}
	}
	return nil
}

// checkEntryEnd checks that only the end of a session changes keys outside a transaction, and that no key outlives its session. open
// reports whether a session is open, and owns whether a session may still have keys.
func (c *KeyChecker) checkEntryEnd(events []store.Event, open, owns func(session uint64) bool) error {
	for i := range events {
		e := &events[i]
		if e.Space == store.Keys && !c.txnRevisions[e.Revision()] && (!e.Deleted || e.Prev.Session == 0 || open(e.Prev.Session)) {
			return fmt.Errorf("revision %d changed key %q, without a request", e.Revision(), e.Record.Key)
		}
		c.prevRevision = e.Revision()
	}
	for key, list := range c.keys {
		if rec := list[len(list)-1]; rec.Session != 0 && !owns(rec.Session) {
			return fmt.Errorf("key %q of session %d, which is over, is still there", key, rec.Session)
		}
	}
	clear(c.txnRevisions)
	return nil
}
