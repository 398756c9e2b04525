package check

import (
	"cmp"
	"slices"
	"sort"
	"strings"
)

// keyModel is the reference model of the key-value store. It keeps every version of every key. A record with Version 0 is a deletion.
type keyModel struct {
	versions map[string][]Record
	names    []string // All keys that ever existed, sorted.
	owned    map[uint64]map[string]bool
	held     func(lock string, token, revision uint64) bool
}

func newKeyModel(held func(lock string, token, revision uint64) bool) *keyModel {
	return &keyModel{versions: map[string][]Record{}, owned: map[uint64]map[string]bool{}, held: held}
}

// recordAt returns a key's record at a revision. The Version is 0 if the key does not exist at that revision.
func (m *keyModel) recordAt(key string, revision uint64) Record {
	list := m.versions[key]
	i := sort.Search(len(list), func(i int) bool { return list[i].Mod > revision })
	if i == 0 {
		return Record{Key: key}
	}
	return list[i-1]
}

// scanRange returns the records of a range at a revision, sorted by key.
func (m *keyModel) scanRange(first, end string, revision uint64) []Record {
	var out []Record
	i, _ := slices.BinarySearch(m.names, first)
	for ; i < len(m.names) && inRange(m.names[i], first, end); i++ {
		if rec := m.recordAt(m.names[i], revision); rec.Version != 0 {
			out = append(out, rec)
		}
	}
	return out
}

// applyChange applies a change from the audit to the model.
func (m *keyModel) applyChange(c *Change) {
	key := c.Record.Key
	list := m.versions[key]
	if len(list) == 0 {
		i, _ := slices.BinarySearch(m.names, key)
		m.names = slices.Insert(m.names, i, key)
	} else {
		m.setOwned(list[len(list)-1].Session, key, false)
	}
	rec := c.Record
	if c.Deleted {
		rec = Record{Key: key, Mod: c.Revision}
	}
	if n := len(list); n > 0 && list[n-1].Mod == rec.Mod {
		list[n-1] = rec // The transaction deleted the key and put it again.
	} else {
		m.versions[key] = append(list, rec)
	}
	m.setOwned(rec.Session, key, true)
}

func (m *keyModel) setOwned(session uint64, key string, yes bool) {
	switch {
	case session == 0:
	case !yes:
		delete(m.owned[session], key)
	default:
		if m.owned[session] == nil {
			m.owned[session] = map[string]bool{}
		}
		m.owned[session][key] = true
	}
}

// evalTxn returns the result of a transaction at a revision, and the changes that form the next revision. The model is not modified.
func (m *keyModel) evalTxn(t *Txn, revision uint64) (Result, []Change) {
	result := Result{Succeeded: true}
	for _, c := range t.If {
		if !m.evalCompare(c, revision) {
			result.Succeeded = false
			break
		}
	}
	var changes []Change
	pending := map[string]Record{}
	now := func(key string) Record {
		if rec, ok := pending[key]; ok {
			return rec
		}
		return m.recordAt(key, revision)
	}
	for _, op := range t.executedOps(result.Succeeded) {
		var x KeyResult
		switch op.Action {
		case Get:
			x.Records = m.readRange(op, revision, pending)
		case Put:
			was := now(op.Key)
			rec := Record{Key: op.Key, Value: op.Value, Create: revision + 1, Mod: revision + 1, Version: 1, Session: op.Owner}
			if was.Version != 0 {
				rec.Create, rec.Version = was.Create, was.Version+1
			}
			pending[op.Key] = rec
			changes = append(changes, Change{Revision: revision + 1, Space: SpaceKeys, Record: rec})
		case Delete:
			for _, rec := range m.readRange(op, revision, pending) {
				gone := Record{Key: rec.Key, Mod: revision + 1}
				pending[rec.Key] = gone
				changes = append(changes, Change{Revision: revision + 1, Space: SpaceKeys, Deleted: true, Record: gone})
				x.Deleted++
			}
		}
		result.Results = append(result.Results, x)
	}
	return result, changes
}

// readRange returns the records in an operation's range, including the transaction's own earlier writes.
func (m *keyModel) readRange(op KeyOp, revision uint64, pending map[string]Record) []Record {
	if op.At != 0 {
		return m.scanRange(op.Key, op.End, op.At)
	}
	out := slices.DeleteFunc(m.scanRange(op.Key, op.End, revision), func(r Record) bool {
		_, changed := pending[r.Key]
		return changed
	})
	for key, rec := range pending {
		if rec.Version != 0 && inRange(key, op.Key, op.End) {
			out = append(out, rec)
		}
	}
	slices.SortFunc(out, func(a, b Record) int { return strings.Compare(a.Key, b.Key) })
	return out
}

func (m *keyModel) evalCompare(c Compare, revision uint64) bool {
	if c.Target == HeldLock {
		return m.held(c.Key, c.Number, revision) == (c.Is == "=")
	}
	rec := m.recordAt(c.Key, revision)
	var order int
	switch c.Target {
	case ValueOf:
		if rec.Version == 0 {
			return false // Every comparison with the value of a missing key is false.
		}
		order = strings.Compare(rec.Value, c.Value)
	case VersionOf:
		order = cmp.Compare(rec.Version, c.Number)
	case CreateOf:
		order = cmp.Compare(rec.Create, c.Number)
	case ModOf:
		if rec.Version == 0 {
			rec.Mod = 0
		}
		order = cmp.Compare(rec.Mod, c.Number)
	case OwnerOf:
		order = cmp.Compare(rec.Session, c.Number)
	}
	switch c.Is {
	case "=":
		return order == 0
	case "!=":
		return order != 0
	case "<":
		return order < 0
	default:
		return order > 0
	}
}
