package service

import (
	"cmp"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
)

// This file has the collectors of a historyReader.

// lockTenures are the tenures of a lock, which may have several holders at a time.
type lockTenures struct {
	*eventLoop
	name   string
	limit  int
	found  bool
	active map[locks.Token]*api.LockTenure
	ended  []*api.LockTenure

	// The state when the read began. It retains the most recent tenures even after compaction.
	holders []locks.Holder
	recent  []machine.PastTenure
}

func newLockTenures(name string, limit int, l *eventLoop) *lockTenures {
	h := &lockTenures{eventLoop: l, name: name, limit: limit, recent: l.machine().Tenures(locks.Name(name))}
	if lock := l.machine().Locks().Get(locks.Name(name)); lock != nil {
		h.holders = lock.Record().Holders
	}
	h.reset()
	return h
}

func (h *lockTenures) reset() { h.active, h.ended = map[locks.Token]*api.LockTenure{}, nil }

func (h *lockTenures) countTenures(rec store.Record) (ended, active int) {
	r, err := locks.ReadRecord([]byte(rec.Value))
	if err != nil {
		return 0, 0
	}
	return len(r.Ended), len(r.Holders) + r.Apart
}

func (h *lockTenures) addTenureEnd(rec store.Record) {
	if x, err := locks.ReadHolder([]byte(rec.Value)); err == nil {
		h.beginTenures([]locks.Holder{x})
	}
}

func (h *lockTenures) setInitialRecord(rec store.Record) {
	if r, err := locks.ReadRecord([]byte(rec.Value)); err == nil {
		h.found = true
		h.beginTenures(r.Holders)
	}
}

func (h *lockTenures) beginTenures(holders []locks.Holder) {
	for _, x := range holders {
		if h.active[x.Token] != nil {
			continue
		}
		h.active[x.Token] = &api.LockTenure{
			Name: h.name, Token: uint64(x.Token), Session: uint64(x.Claim.Session), Labels: x.Labels.Map(),
			FromRevision: x.Revision, FromUnixMs: x.Since, Identity: h.sessionOwner(x.Identity, x.Claim),
		}
	}
}

func (h *lockTenures) addEvent(e *store.Event) {
	r, err := locks.ReadRecord([]byte(e.Record.Value))
	if err != nil {
		return
	}
	h.found = true
	for _, t := range r.Ended {
		x := h.active[t.Token]
		if x == nil {
			x = &api.LockTenure{Name: h.name, Token: uint64(t.Token), Session: uint64(t.Session)}
		}
		delete(h.active, t.Token)
		x.ToRevision, x.ToUnixMs, x.Ended = e.Record.Mod, e.Millis, api.EndReason(t.Ended)
		note := noteOrEmpty(t.Note)
		x.Reason, x.By, x.ByIdentity = note.Reason, note.By, note.Identity
		x.LastToken, x.Value = lastCachedToken(t), []byte(t.Value)
		h.ended = append(h.ended, x)
	}
	h.beginTenures(r.Holders)
}

// addCurrentState adds the current holders, and the most recent tenures.
func (h *lockTenures) addCurrentState() {
	h.beginTenures(h.holders)
	for _, t := range h.recent {
		if h.active[t.Token] != nil || slices.ContainsFunc(h.ended, func(x *api.LockTenure) bool { return x.Token == uint64(t.Token) }) {
			continue
		}
		h.found = true
		note := noteOrEmpty(t.Note)
		h.ended = append(h.ended, &api.LockTenure{
			Name: h.name, Token: uint64(t.Token), Session: uint64(t.Session), Labels: t.Labels.Map(),
			FromRevision: t.From, FromUnixMs: t.Since, ToRevision: t.To, ToUnixMs: t.Until,
			Ended: api.EndReason(t.Ended), Reason: note.Reason, By: note.By, ByIdentity: note.Identity, Identity: t.Identity,
			LastToken: lastCachedToken(t.Tenure), Value: []byte(t.Value),
		})
	}
}

// buildResponse returns the most recent tenures, ordered by fencing token, oldest first.
func (h *lockTenures) buildResponse(compacted, revision uint64, see identityFilter) *api.Response {
	h.addCurrentState()
	if !h.found {
		return &api.Response{
			Error: refusal.New(api.Code_LOCK_NOT_FOUND, "lock %q: it was never held, or its history was compacted", h.name),
		}
	}
	list := h.ended
	for _, x := range h.active {
		list = append(list, x)
	}
	slices.SortFunc(list, func(a, b *api.LockTenure) int { return cmp.Compare(a.Token, b.Token) })
	list = list[max(0, len(list)-h.limit):]
	for i, size := len(list)-1, 0; i >= 0; i-- {
		list[i].Identity = see(list[i].Identity)
		size += list[i].SizeVT() + 8
		if size > maxPageBytes {
			list = list[i+1:]
			break
		}
	}
	return &api.Response{Result: &api.Response_LockHistory{LockHistory: &api.LockHistoryResponse{
		Tenures: list, CompactedRevision: compacted, Revision: revision,
	}}}
}

// leaderTenures collects the tenures of an election, which has one leader at a time.
type leaderTenures struct {
	*eventLoop
	name       locks.Name
	limit      int
	found      bool
	history    *elections.History
	valueBytes int // upper bound on the total size of the values in history
}

func newLeaderTenures(name string, limit int, l *eventLoop) *leaderTenures {
	return &leaderTenures{eventLoop: l, name: locks.Name(name), limit: limit, history: elections.NewHistory(limit)}
}

func (h *leaderTenures) reset() { h.history, h.valueBytes = elections.NewHistory(h.limit), 0 }

func (h *leaderTenures) countTenures(rec store.Record) (ended, active int) {
	r, err := elections.ReadRecord([]byte(rec.Value))
	if err == nil && r.Ended {
		ended = 1
	}
	if err == nil && r.Leader != nil {
		active = 1
	}
	return ended, active
}

func (h *leaderTenures) setInitialRecord(rec store.Record) {
	if r, err := elections.ReadRecord([]byte(rec.Value)); err == nil {
		h.found = true
		r.Ended = false // a tenure that ended before the retained history is not reported
		h.history.Add(&r, rec.Mod, 0)
	}
}

func (h *leaderTenures) addTenureEnd(store.Record) {} // elections have no holder records

func (h *leaderTenures) addEvent(e *store.Event) {
	r, err := elections.ReadRecord([]byte(e.Record.Value))
	if err != nil {
		return
	}
	h.found = true
	h.history.Add(&r, e.Record.Mod, e.Millis)
	h.valueBytes += len(e.Record.Value)
	if h.valueBytes > 4*maxPageBytes {
		h.history.Trim(maxPageBytes)
		h.valueBytes = maxPageBytes
	}
}

// buildResponse returns the most recent tenures that fit into a response, oldest first.
func (h *leaderTenures) buildResponse(compacted, revision uint64, see identityFilter) *api.Response {
	if !h.found {
		return &api.Response{Error: electionNotFound(h.name)}
	}
	kept := h.history.Tenures()
	list := make([]*api.LeaderTenure, len(kept))
	for i, t := range kept {
		note := noteOrEmpty(t.Note)
		list[i] = &api.LeaderTenure{
			Name:         string(h.name),
			Term:         t.Term,
			Token:        uint64(t.Token),
			Session:      uint64(t.Session),
			Value:        t.Value,
			Labels:       t.Labels.Map(),
			FromRevision: t.From,
			FromUnixMs:   t.Since,
			ToRevision:   t.To,
			ToUnixMs:     t.Until,
			Ended:        api.EndReason(t.Ended),
			Reason:       note.Reason,
			By:           note.By,
			ByIdentity:   note.Identity,
			Identity:     see(h.sessionOwner(t.Identity, locks.ClaimID{Session: t.Session})),
			Unhealthy:    note.Unhealthy,
		}
	}
	size := 0
	for i := len(list) - 1; i >= 0; i-- {
		size += list[i].SizeVT() + 8
		if size > maxPageBytes && i < len(list)-1 {
			list = list[i+1:]
			break
		}
	}
	return &api.Response{Result: &api.Response_ElectionHistory{ElectionHistory: &api.ElectionHistoryResponse{
		Tenures: list, CompactedRevision: compacted, Revision: revision,
	}}}
}
