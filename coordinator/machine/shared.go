package machine

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The store's unrevisioned tables, grouped by the component that owns them. The store reserves 'g'.
const (
	tableMeta    store.Table = 'm' // cellMeta
	tableSession store.Table = 's' // Machine.flushRows

	tableClaim      store.Table = 'w' // grantTables
	tableCandidate  store.Table = 'c'
	tableBrokenHold store.Table = 'b'
	tableResize     store.Table = 'z'
	tableLostGrant  store.Table = 'x'

	tableEndingSession  store.Table = 'e' // endingSessions
	tableUsedNonce      store.Table = 'n' // usedNonces
	tableTenure         store.Table = 't' // tenureArchive
	tableTenureByAge    store.Table = 'o'
	tableAudit          store.Table = 'u' // auditLog
	tablePermissions    store.Table = 'a' // authState
	tableTokenUse       store.Table = 'l'
	tableKeyCountCursor store.Table = 'q' // keyQuotaCounter
	tableCell           store.Table = 'd' // directoryState
)

// commandState is the state that all components of a Machine use: the time and feature level, the sessions, the store, and the
// transaction and output of the current batch of entries.
type commandState struct {
	limits Limits
	cellMeta
	store                 *store.Store
	tx                    *store.Tx
	sessions              *sessions.Table
	useDigests            bool   // Header.Digests of the current entry
	inheritSessionLabels  bool   // Header.ClaimLabels of the current entry
	lostHolderMayEndDelay bool   // Header.Losses of the current entry
	level5LockRules       bool   // Header.LockRules of the current entry
	keepsLostGrants       bool   // the current entry has at least lostGrantRules
	recordsSuccession     bool   // the current entry has at least successionRules
	operatorIdentity      string // the identity that sent the current command, if the command is audited and Header.RecordOperators is set
	out                   Output
	rowBuf                []byte  // reused to encode every row
	keyBuf                [8]byte // reused to encode every row key
}

// newCommandState returns an empty state without a store. The store must be created with the options in the result's limits.
func newCommandState(l Limits) *commandState {
	s := &commandState{limits: l, level: Oldest, sessions: sessions.NewTable(l.Sessions)}
	s.limits.Store.Disposable, s.limits.Store.Moved = s.isDisposable, s.correctionSince
	return s
}

// attachStore sets the store that holds the rows of the state.
func (s *commandState) attachStore(rows *store.Store) {
	s.store = rows
	source := &sessionRows{state: s}
	s.sessions.Changes, s.store.Newest = source.savePreimage, source.newest
}

// isDisposable reports whether compaction may delete the record of a lock or election together with its history. That is the
// case if the lock is free, or if the last leader resigned.
func (s *commandState) isDisposable(space store.Space, rec store.Record) bool {
	switch space {
	case store.Locks:
		r, err := locks.ReadRecord([]byte(rec.Value))
		return err == nil && r.Free() && r.Delayed == 0 && r.Stopping == 0
	case store.Elections:
		r, err := elections.ReadRecord([]byte(rec.Value))
		return err == nil && r.Disposable(s.now)
	}
	return false
}

// rowKey encodes a numeric row key in a buffer that the next call overwrites.
func (s *commandState) rowKey(n uint64) []byte {
	binary.BigEndian.PutUint64(s.keyBuf[:], n)
	return s.keyBuf[:]
}

// eachRow calls f for each row of a table with numeric keys, until f returns an error. row is valid only during the call.
func (s *commandState) eachRow(table store.Table, f func(id uint64, row []byte) error) (err error) {
	s.store.Rows(table, nil, func(key, row string) bool {
		if len(key) != 8 {
			err = fmt.Errorf("a row of table %q has a key of %d bytes", table, len(key))
			return false
		}
		s.rowBuf = append(s.rowBuf[:0], row...)
		err = f(binary.BigEndian.Uint64([]byte(key)), s.rowBuf)
		return err == nil
	})
	return err
}

// rejectIfFull returns a NoSpace reply and true if the state must not grow.
func (s *commandState) rejectIfFull() (Reply, bool) {
	if !s.Full() {
		return Reply{}, false
	}
	if s.lowMemoryNode != "" {
		p := errorReply(NoSpace, fmt.Errorf("node %s is short of memory", s.lowMemoryNode))
		p.Key = s.lowMemoryNode
		return p, true
	}
	quota := s.store.Settings().QuotaBytes
	p := errorReply(NoSpace, fmt.Errorf("the state has %d bytes, its quota is %d: delete, release or compact, then try again",
		s.store.Bytes(), quota))
	p.Number, p.Limit = uint64(s.store.Bytes()), uint64(quota)
	return p, true
}

// Full reports whether the state must not grow: it has reached its quota, or a node is short
// of memory.
func (s *commandState) Full() bool { return s.store.Full() || s.lowMemoryNode != "" }

// Store returns the revisioned store. The caller must not modify it.
func (s *commandState) Store() *store.Store { return s.store }

// Compacting reports whether the next entry will compact history. Each entry compacts only a small amount.
func (s *commandState) Compacting() bool { return s.store.Compacting(s.wallMillis) }

// Sessions returns the session table. The caller must not modify it.
func (s *commandState) Sessions() *sessions.Table { return s.sessions }

// SessionsAfter returns up to limit sessions with IDs above id, in ID order. It does not scan the earlier sessions.
func (s *commandState) SessionsAfter(id sessions.ID, limit int) []*sessions.Session {
	if limit <= 0 || id == math.MaxUint64 {
		return nil
	}
	var l []*sessions.Session
	s.store.RowKeys(tableSession, s.rowKey(uint64(id)+1), func(key string) bool {
		l = append(l, s.sessions.Get(sessions.ID(binary.BigEndian.Uint64([]byte(key)))))
		return len(l) < limit
	})
	return l
}
