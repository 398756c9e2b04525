package check

import (
	"cmp"
	"reflect"
	"slices"
)

// checkKeys replays the audit of keys, and every transaction with a known revision, against keyModel. A change without an acknowledged
// transaction must come from a transaction with an unknown outcome, or from the end of a session. The revision of such a transaction
// is then known, and is checked for real-time order.
func checkKeys(h *History, r *reporter) {
	if h.AuditFrom == 0 {
		return
	}
	l := indexTenures(h, ignoreFailure)
	m := newKeyModel(l.heldAt)
	wrote := map[uint64]*Operation{} // By the revision that the transaction created.
	var reads []*Operation
	open := &unknownTxns{byPut: map[string][]*Operation{}, byDelete: nil}
	for i := range h.Operations {
		o := &h.Operations[i]
		switch {
		case o.Kind != Keys || o.Txn == nil:
		case o.Outcome == Unknown:
			open.add(o)
		case o.Outcome != Done || o.Revision == 0 || o.Result == nil || o.Revision > h.AuditTo:
		case !o.changedKeys():
			reads = append(reads, o)
		case wrote[o.Revision] != nil:
			r.failf("two transactions made one revision: %v, %v", wrote[o.Revision], o)
		default:
			wrote[o.Revision] = o
		}
	}
	var resolved []*Operation
	for i := 0; i < len(h.Audit); {
		rev := h.Audit[i].Revision
		var changes []Change
		others := false
		for ; i < len(h.Audit) && h.Audit[i].Revision == rev; i++ {
			if c := h.Audit[i]; c.Space == SpaceKeys {
				c.Prev, c.Lock, c.Election = nil, nil, nil
				changes = append(changes, c)
			} else {
				others = true
			}
		}
		o := wrote[rev]
		delete(wrote, rev)
		switch {
		case o != nil:
			r.countCase(keysWritten)
			result, want := m.evalTxn(o.Txn, rev-1)
			if others || !sameChanges(changes, want) {
				r.failf("revision %d changed keys to %+v: the transaction changes them to %+v: %v", rev, changes, want, o)
			} else if !sameResult(&result, o.Result) {
				r.failf("the answer is %+v, and should be %+v: %v", *o.Result, result, o)
			}
		case len(changes) == 0:
		default:
			cause := open.takeMatching(m, rev, changes)
			switch {
			case cause != nil && !others:
				r.countCase(keysUnanswered)
				known := *cause
				known.Outcome, known.Revision, known.Return = Done, rev, Forever
				resolved = append(resolved, &known)
			case m.isSessionCleanup(changes):
				r.countCase(keysOfSessions)
			case h.Strangers && !open.writesAnyValue(changes):
			default:
				r.failf("revision %d changed keys to %+v, and no request explains it", rev, changes)
			}
		}
		for j := range changes {
			m.applyChange(&changes[j])
		}
	}
	for _, o := range wrote {
		r.failf("the transaction was acknowledged, but its revision changed no key: %v", o)
	}
	// Reads are checked last, when the model has every revision.
	for _, o := range reads {
		r.countCase(keysRead)
		result, changes := m.evalTxn(o.Txn, o.Revision)
		if len(changes) > 0 || !sameResult(&result, o.Result) {
			r.failf("the answer is %+v, and should be %+v: %v", *o.Result, result, o)
		}
	}
	if len(resolved) > 0 {
		checkRevisionOrder(append(resolved, h.operationsWithRevision()...), func() {}, r)
	}
}

// isSessionCleanup reports whether the changes delete all keys of one session, and nothing else.
func (m *keyModel) isSessionCleanup(changes []Change) bool {
	owner := uint64(0)
	for _, c := range changes {
		was := m.recordAt(c.Record.Key, c.Revision-1)
		if !c.Deleted || was.Session == 0 || (owner != 0 && was.Session != owner) {
			return false
		}
		owner = was.Session
	}
	return len(changes) == len(m.owned[owner])
}

// heldAt reports whether the token belonged to a holder of the lock or election at a revision.
func (l *tenureIndex) heldAt(lock string, token, revision uint64) bool {
	t := l.byToken[token]
	return t != nil && slices.Contains(t.names, lock) && t.from <= revision && (t.to == 0 || revision < t.to)
}

// unknownTxns indexes the transactions whose outcome is unknown.
type unknownTxns struct {
	byPut    map[string][]*Operation // By key and value. A transaction is listed under every pair that it may put.
	byDelete []*Operation            // The transactions that may delete keys.
}

func (s *unknownTxns) add(o *Operation) {
	deletes := false
	for _, list := range [][]KeyOp{o.Txn.Then, o.Txn.Else} {
		for _, x := range list {
			switch x.Action {
			case Put:
				id := x.Key + "\x00" + x.Value
				s.byPut[id] = append(s.byPut[id], o)
			case Delete:
				deletes = true
			}
		}
	}
	if deletes {
		s.byDelete = append(s.byDelete, o)
	}
}

// takeMatching removes and returns a transaction that explains the changes, or returns nil.
func (s *unknownTxns) takeMatching(m *keyModel, rev uint64, changes []Change) *Operation {
	try := s.byDelete
	for _, c := range changes {
		if !c.Deleted {
			try = s.byPut[c.Record.Key+"\x00"+c.Record.Value]
			break
		}
	}
	for _, o := range try {
		if _, want := m.evalTxn(o.Txn, rev-1); sameChanges(changes, want) {
			is := func(x *Operation) bool { return x == o }
			for id, list := range s.byPut {
				if slices.Contains(list, o) {
					s.byPut[id] = slices.DeleteFunc(slices.Clone(list), is)
				}
			}
			s.byDelete = slices.DeleteFunc(slices.Clone(s.byDelete), is)
			return o
		}
	}
	return nil
}

// writesAnyValue reports whether a transaction with an unknown outcome writes a value in changes.
func (s *unknownTxns) writesAnyValue(changes []Change) bool {
	return slices.ContainsFunc(changes, func(c Change) bool { return len(s.byPut[c.Record.Key+"\x00"+c.Record.Value]) > 0 })
}

func sameChanges(a, b []Change) bool {
	byKey := func(x, y Change) int { return cmp.Compare(x.Record.Key, y.Record.Key) }
	a, b = slices.SortedStableFunc(slices.Values(a), byKey), slices.SortedStableFunc(slices.Values(b), byKey)
	return slices.EqualFunc(a, b, func(x, y Change) bool {
		if x.Deleted && y.Deleted {
			return x.Record.Key == y.Record.Key && x.Revision == y.Revision
		}
		return x.Deleted == y.Deleted && x.Revision == y.Revision && x.Record == y.Record
	})
}

// sameResult compares two results. An empty list equals a nil list.
func sameResult(a, b *Result) bool {
	if a.Succeeded != b.Succeeded || len(a.Results) != len(b.Results) {
		return false
	}
	for i := range a.Results {
		x, y := a.Results[i], b.Results[i]
		if x.Deleted != y.Deleted || len(x.Records) != len(y.Records) || (len(x.Records) > 0 && !reflect.DeepEqual(x.Records, y.Records)) {
			return false
		}
	}
	return true
}
