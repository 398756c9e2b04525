package service

import (
	"cmp"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
)

// This file has the collectors of a historyReader.

// lockTenures are the tenures of a lock, which may have several holders at a time.
type lockTenures struct {
	*eventLoop
	name   string
	page   historyPage
	found  bool
	active map[locks.Token]*api.LockTenure
	ended  []*api.LockTenure

	// The state when the read began. It retains the most recent tenures even after compaction.
	holders []locks.Holder
	recent  []machine.PastTenure
}

func newLockTenures(name string, page historyPage, l *eventLoop) *lockTenures {
	h := &lockTenures{eventLoop: l, name: name, page: page, recent: l.machine().Tenures(locks.Name(name))}
	if lock := l.machine().Locks().Get(locks.Name(name)); lock != nil {
		h.holders = lock.Record().Holders
	}
	h.reset()
	return h
}

func (h *lockTenures) reset() { h.active, h.ended = map[locks.Token]*api.LockTenure{}, nil }

func (h *lockTenures) countTenures(rec store.Record) (ended, active int, newest locks.Token) {
	r, err := locks.ReadRecord([]byte(rec.Value))
	if err != nil {
		return 0, 0, 0
	}
	return len(r.Ended), len(r.Holders) + r.Apart, r.Token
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
		if !h.page.includes(t.Token) {
			continue
		}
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

// buildResponse returns the page's tenures, ordered by fencing token, oldest first.
func (h *lockTenures) buildResponse(compacted, revision uint64, hasOlder bool, see identityFilter) *api.Response {
	h.addCurrentState()
	if !h.found && h.page.isFirst() {
		return &api.Response{
			Error: apierror.New(api.Code_LOCK_NOT_FOUND, "lock %q: it was never held, or its history was compacted", h.name),
		}
	}
	list := h.ended
	for _, x := range h.active {
		list = append(list, x)
	}
	list = slices.DeleteFunc(list, func(x *api.LockTenure) bool { return !h.page.includes(locks.Token(x.Token)) })
	slices.SortFunc(list, func(a, b *api.LockTenure) int { return cmp.Compare(a.Token, b.Token) })
	for _, x := range list {
		x.Identity = see(x.Identity)
	}
	older, list := splitPage(list, h.page.limit)
	r := &api.LockHistoryResponse{Tenures: list, CompactedRevision: compacted, Revision: revision}
	r.Complete = len(list) == 0 || (len(older) == 0 && !hasOlder)
	if !r.Complete {
		r.NextPage = nextLockPage(list[0], older)
	}
	return &api.Response{Result: &api.Response_LockHistory{LockHistory: r}}
}

// nextLockPage returns the page that follows the oldest tenure of a response. The older tenures of a shared lock may have ended after
// that tenure began, or not at all.
func nextLockPage(oldest *api.LockTenure, older []*api.LockTenure) string {
	revision := oldest.FromRevision
	for _, x := range older {
		if x.ToRevision == 0 {
			return encodeHistoryPage(oldest.Token, 0)
		}
		revision = max(revision, x.ToRevision)
	}
	return encodeHistoryPage(oldest.Token, revision)
}

// leaderTenures collects the tenures of an election, which has one leader at a time.
type leaderTenures struct {
	*eventLoop
	name       locks.Name
	page       historyPage
	found      bool
	history    *elections.History
	valueBytes int // upper bound on the total size of the values in history
}

func newLeaderTenures(name string, page historyPage, l *eventLoop) *leaderTenures {
	h := &leaderTenures{eventLoop: l, name: locks.Name(name), page: page}
	h.reset()
	return h
}

// reset leaves room for one more tenure, because the last record may begin the oldest tenure of the previous page.
func (h *leaderTenures) reset() { h.history, h.valueBytes = elections.NewHistory(h.page.limit+1), 0 }

func (h *leaderTenures) countTenures(rec store.Record) (ended, active int, newest locks.Token) {
	r, err := elections.ReadRecord([]byte(rec.Value))
	if err == nil && r.Ended {
		ended = 1
	}
	if err == nil && r.Leader != nil {
		active = 1
	}
	return ended, active, r.Token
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

// buildResponse returns the page's tenures, oldest first.
func (h *leaderTenures) buildResponse(compacted, revision uint64, hasOlder bool, see identityFilter) *api.Response {
	if !h.found && h.page.isFirst() {
		return &api.Response{Error: electionNotFound(h.name)}
	}
	kept := slices.DeleteFunc(h.history.Tenures(), func(t elections.Tenure) bool { return !h.page.includes(t.Token) })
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
	older, list := splitPage(list, h.page.limit)
	r := &api.ElectionHistoryResponse{Tenures: list, CompactedRevision: compacted, Revision: revision}
	r.Complete = len(list) == 0 || (len(older) == 0 && !hasOlder && !h.history.HasDropped())
	if !r.Complete {
		r.NextPage = encodeHistoryPage(list[0].Token, list[0].FromRevision)
	}
	return &api.Response{Result: &api.Response_ElectionHistory{ElectionHistory: r}}
}
