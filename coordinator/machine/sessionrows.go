package machine

import (
	"encoding/binary"
	"strings"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/sessions"
)

// rowBlockBytes is the size of the memory blocks that encoded session rows share, so that a snapshot needs few allocations.
const rowBlockBytes = 16 << 10

// sessionRows encodes the rows of sessions whenever the store needs them. The store itself has a row's value only after a restore,
// until the session changes.
type sessionRows struct {
	state *commandState
	row   []byte          // reused to encode every row
	block strings.Builder // holds the latest results of newest
}

// savePreimage implements [sessions.Table.Changes].
func (r *sessionRows) savePreimage(s *sessions.Session) {
	r.state.tx.SavePreimage(tableSession, r.state.rowKey(uint64(s.ID)), func() []byte {
		r.row = s.Append(r.row[:0])
		return r.row
	})
}

// newest implements the Newest hook of [store.Store].
func (r *sessionRows) newest(table store.Table, key, stored string) string {
	if table != tableSession {
		return stored
	}
	s := r.state.sessions.Get(sessions.ID(binary.BigEndian.Uint64([]byte(key))))
	if s == nil || (stored != "" && !s.IsDeadlineUnflushed()) {
		return stored
	}
	r.row = s.Append(r.row[:0])
	if len(r.row) > rowBlockBytes {
		return string(r.row)
	}
	if r.block.Cap()-r.block.Len() < len(r.row) {
		r.block.Reset()
		r.block.Grow(rowBlockBytes)
	}
	start := r.block.Len()
	r.block.Write(r.row)
	return r.block.String()[start:]
}
