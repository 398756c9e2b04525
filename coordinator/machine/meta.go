package machine

import (
	"encoding/binary"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// cellMeta holds the time, feature level and settings of the cell. It is stored in a single row.
type cellMeta struct {
	level       Level
	incarnation uint64        // see CellIncarnation
	index, term uint64        // position of the last applied entry
	now         sessions.Time // cluster time
	wallTime
	lastToken      locks.Token // the most recently issued fencing token
	malformedCount uint64      // commands and headers that could not be decoded
	logChecksum    uint64      // CRC-64 over all entries applied
	// settings are the cell's settings from its first Configure on. Until then the field is zero, and the options in Limits
	// apply.
	settings      store.Settings
	lowMemoryNode string // the node whose lack of memory stops the state from growing, or empty
	// maxCellQuota is the largest quota that the other cells may set, in bytes, or 0 for no maximum. It is used only in
	// `default`.
	maxCellQuota       uint64
	zooKeeperAddresses Switch // see ZooKeeperAddresses
	countersStart      uint64 // the watermark at which the cell started its tokens and session IDs, or 0
}

// idCounters are the last numbers that the session, lock and election tables have issued. They are stored in the metadata row.
type idCounters struct {
	lastSession, lastAssignedSession   sessions.ID // see sessions.Table.LastID and LastOpenedID
	lastClaimOrder, lastCandidateOrder uint64      // see locks.Table.LastOrder
}

func (m *cellMeta) append(b []byte, c idCounters) []byte {
	b = append(b, byte(m.level))
	b = record.AppendUint(b, m.index)
	b = record.AppendUint(b, m.term)
	b = record.AppendInt(b, m.now)
	b = record.AppendInt(b, sessions.Time(m.wallMillis))
	b = record.AppendUint(b, m.lastToken)
	b = record.AppendUint(b, c.lastSession)
	b = record.AppendUint(b, c.lastClaimOrder)
	b = record.AppendUint(b, c.lastCandidateOrder)
	b = record.AppendUint(b, m.malformedCount)
	b = record.AppendUint(b, m.logChecksum)
	if m.level >= 3 {
		b = record.AppendUint(b, m.incarnation)
	}
	var block []byte
	if m.level >= 4 {
		block = m.wallTime.appendFields(nil)
	}
	if m.maxCellQuota != 0 {
		block = record.AppendField(block, record.MaxCellQuota, record.AppendUint(nil, m.maxCellQuota))
	}
	block = m.appendZooKeeperAddresses(block)
	if m.countersStart != 0 {
		var value [binary.MaxVarintLen64]byte
		block = record.AppendField(block, record.CountersStart, record.AppendUint(value[:0], m.countersStart))
	}
	if s := m.settings; m.Configured() || m.lowMemoryNode != "" || c.lastSession != c.lastAssignedSession || len(block) > 0 {
		b = record.AppendUint(b, uint64(s.QuotaBytes))
		b = record.AppendUint(b, s.KeepRevisions)
		b = record.AppendUint(b, uint64(s.KeepMillis))
		b = record.AppendString(b, m.lowMemoryNode)
	}
	if c.lastSession != c.lastAssignedSession || len(block) > 0 {
		b = record.AppendUint(b, c.lastAssignedSession)
	}
	return record.AppendBlock(b, block)
}

func (m *cellMeta) read(row string) (c idCounters, err error) {
	r := record.NewReader([]byte(row))
	m.level = Level(r.Byte())
	if err := checkLevel(m.level); err != nil {
		return c, err
	}
	m.index, m.term = r.Uint(), r.Uint()
	m.now, m.wallMillis = sessions.Time(r.Int()), r.Int()
	m.maxWallMillis = m.wallMillis
	m.lastToken = locks.Token(r.Uint())
	c.lastSession, c.lastClaimOrder, c.lastCandidateOrder = sessions.ID(r.Uint()), r.Uint(), r.Uint()
	m.malformedCount, m.logChecksum = r.Uint(), r.Uint()
	if m.level >= 3 {
		m.incarnation = r.Uint()
	}
	if r.Len() > 0 && m.level >= 3 {
		m.settings = store.Settings{QuotaBytes: int64(r.Uint()), KeepRevisions: r.Uint(), KeepMillis: int64(r.Uint())}
		m.lowMemoryNode = r.String()
	}
	c.lastAssignedSession = c.lastSession
	if r.Len() > 0 && m.level >= 3 {
		c.lastAssignedSession = sessions.ID(r.Uint())
	}
	if r.Len() > 0 && m.level >= 4 {
		r.Block(m.readField)
	}
	return c, r.Done()
}

func (m *cellMeta) readField(f record.Field, value *record.Reader) bool {
	if f == record.MaxCellQuota && m.level >= 5 {
		m.maxCellQuota = value.Uint()
		return true
	}
	if f == record.ZooKeeperAddresses && m.level >= 5 {
		m.zooKeeperAddresses = Switch(value.Byte())
		return true
	}
	if f == record.CountersStart && m.level >= 7 {
		m.countersStart = value.Uint()
		return true
	}
	return m.wallTime.readField(f, value)
}

// raiseLevel raises the cell's feature level to the level of an entry. The first rise sets the cell's incarnation ID to the
// checksum of all entries so far, which differs between cells because entries contain times.
func (m *cellMeta) raiseLevel(l Level) {
	if l <= m.level {
		return
	}
	if m.incarnation == 0 {
		m.incarnation = max(m.logChecksum, 1)
	}
	m.level = l
}

// currentTime returns the cluster time and the wall time, against which credentials expire.
func (m *cellMeta) currentTime() rbac.Moment {
	return rbac.Moment{Now: int64(m.now), Millis: m.wallMillis}
}

// IsNew reports whether the cell has applied no entry of a leader yet, and was not restored from a backup.
func (m *cellMeta) IsNew() bool { return m.maxWallMillis == 0 }

// Applied returns the index and term of the last entry applied.
func (m *cellMeta) Applied() (index, term uint64) { return m.index, m.term }

// Level returns the cell's feature level.
func (m *cellMeta) Level() Level { return m.level }

// CellIncarnation returns the cell's incarnation ID, which distinguishes it from all other cells that ever had its name. It is 0 below
// level 3.
func (m *cellMeta) CellIncarnation() uint64 { return m.incarnation }

// Now returns the cluster time.
func (m *cellMeta) Now() sessions.Time { return m.now }

// LastToken returns the most recently issued fencing token.
func (m *cellMeta) LastToken() locks.Token { return m.lastToken }

// MalformedCount returns the number of commands and headers that could not be decoded.
func (m *cellMeta) MalformedCount() uint64 { return m.malformedCount }

// LogChecksum returns a checksum over all applied entries. It is equal on all nodes at the same index.
func (m *cellMeta) LogChecksum() uint64 { return m.logChecksum }

// Configured reports whether a Configure command has stored settings for the cell.
func (m *cellMeta) Configured() bool { return m.settings != store.Settings{} }

// MaxCellQuota is the largest quota that the other cells may set, in bytes; 0 if there is no maximum.
func (m *cellMeta) MaxCellQuota() uint64 { return m.maxCellQuota }

// LowMemoryNode returns the name of the node whose lack of memory stops the state from growing, or "" if there is none.
func (m *cellMeta) LowMemoryNode() string { return m.lowMemoryNode }
