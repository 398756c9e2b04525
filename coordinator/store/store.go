package store

import (
	"strings"

	"github.com/conch-lock/conch/internal/ordered"
)

// Options configures a store. The options must be the same on every node of a cell, because they decide which history is dropped
// and when.
type Options struct {
	// QuotaBytes is the size, as measured by Bytes, at which the store becomes Full. 0 means no quota.
	QuotaBytes int64
	// KeepRevisions is how many of the newest revisions the history retains. The default is 500,000.
	KeepRevisions uint64
	// KeepMillis is how long the history is retained; the default is one hour. The strictest of KeepMillis, KeepRevisions and a
	// quarter of QuotaBytes applies.
	KeepMillis int64
	// Moved, if not nil, returns by how many milliseconds the cell's wall clock has been corrected since a revision.
	Moved func(revision uint64) int64
	// DropEvents is how many events of one history chunk a compaction step drops. Only a chunk with a large revision has more
	// events. The default is 128.
	DropEvents int
	// Disposable, if not nil, reports whether a lock or election record is equivalent to having no record. Such a record is
	// removed without an event once its last change is compacted. The function must depend only on its arguments.
	Disposable func(Space, Record) bool
}

func (o *Options) clockCorrection(revision uint64) int64 {
	if o.Moved == nil {
		return 0
	}
	return o.Moved(revision)
}

const (
	defaultKeepRevisions = 500_000
	defaultKeepMillis    = 3_600_000
	defaultDropEvents    = 2 * chunkEvents
)

// Store holds the state of one cell. See the package comment.
//
// Store embeds four parts. Each part changes only its own fields, and its exported methods are promoted to the Store:
//
//	rows             all rows, their size, and the quota
//	history          the retained events, and which revisions can be read
//	pathQuotas       the usage of key prefixes that have a quota
//	sessionKeyIndex  which keys belong to which session
type Store struct {
	rows
	history
	pathQuotas
	sessionKeyIndex

	// Dropped, if not nil, is called for each event, in order, before compaction drops it. It may set state machine rows.
	Dropped func(e *Event)

	// Gradual allows the events of a large revision to be dropped over several steps. The first release cannot read a partly
	// dropped revision.
	Gradual bool

	// Summarize makes automatic compaction record which keys changed in the history that it drops; see [Store.MayHaveChanged].
	// The summary is a row of table 'g', which releases before level 5 do not write.
	Summarize bool
	summary   compactionSummary

	inBatch bool   // between Begin and Commit
	tx      Tx     // the batch that Begin returns, reused for every batch
	rowBuf  []byte // scratch for building rows
}

// New returns an empty store.
func New(o Options) *Store { return newWithLayout(o, defaultRowLayout()) }

func newWithLayout(o Options, layout rowLayout) *Store {
	if o.KeepRevisions == 0 {
		o.KeepRevisions = defaultKeepRevisions
	}
	if o.KeepMillis == 0 {
		o.KeepMillis = defaultKeepMillis
	}
	if o.DropEvents == 0 {
		o.DropEvents = defaultDropEvents
	}
	s := &Store{options: o, engine: newEngine(), chunkTails: map[string]chunkParts{}, sessionKeyIndex: sessionKeyIndex{}}
	s.table = newRowTable(layout, &s.engine)
	s.history.rows, s.pathQuotas.rows = &s.rows, &s.rows
	s.revision = 1
	s.history.resetOpenChunk(2)
	s.tx.s = s
	return s
}

// Close stops the store's background goroutine once the last open snapshot is closed too. After Close, only open snapshots may
// be read.
func (s *Store) Close() {
	s.rows.closed = true
	s.closeEngineIfUnused()
}

// closeEngineIfUnused closes buntdb once the store and all of its snapshots are closed. It also frees the rows, because a
// paused read may still refer to the store.
func (r *rows) closeEngineIfUnused() {
	if r.closed && len(r.snapshots) == 0 {
		r.engine.close()
		r.table, r.chunkTails = newRowTable(r.table.layout, &r.engine), nil
	}
}

// sessionKeyIndex maps each session to the keys that it owns. It is derived from the records, and rebuilt by Restore.
type sessionKeyIndex map[uint64]ordered.Map[string, struct{}]

// Owned returns up to limit of the keys that a session owns, in key order.
func (o sessionKeyIndex) Owned(session uint64, limit int) []string {
	return o.OwnedAfter(session, "", limit)
}

// OwnedAfter is like Owned, but starts after the given key.
func (o sessionKeyIndex) OwnedAfter(session uint64, after string, limit int) []string {
	set := o[session]
	if set == nil {
		return nil
	}
	keys := make([]string, 0, min(limit, set.Len()))
	ordered.Ascend(set, after+"\x00", func(key string, _ struct{}) bool {
		if len(keys) < limit {
			keys = append(keys, key)
		}
		return len(keys) < limit
	})
	return keys
}

// OwnedKeys returns how many keys belong to a session.
func (o sessionKeyIndex) OwnedKeys(session uint64) int {
	if set := o[session]; set != nil {
		return set.Len()
	}
	return 0
}

// move records that a key's owner changed from one session to another; 0 means no owner.
func (o sessionKeyIndex) move(key string, from, to uint64) {
	if from == to {
		return
	}
	if from != 0 {
		o[from].Delete(key)
		if o[from].Len() == 0 {
			delete(o, from)
		}
	}
	if to != 0 {
		if o[to] == nil {
			o[to] = ordered.NewMap[string, struct{}]()
		}
		o[to].Set(strings.Clone(key), struct{}{}) // a substring would pin the row's block
	}
}
