package machine

import (
	"fmt"
	"hash/crc64"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// First returns the state with which a cell of the directory begins, as of entry 1 of term 1. It is the same on every node. It has
// its rights already, so that no request comes before them. The caller must close it.
func First(l Limits, c *CellRow) (*Machine, error) {
	if err := checkLevel(c.Level); err != nil {
		return nil, err
	}
	m := empty(l.withDefaults(), 1, 1)
	m.Begin()
	m.life, m.chain = c.Life, crc64.Update(0, crcTable, m.key(c.Life))
	m.rise(c.Level)
	m.authority.replace(rights.First())
	if c.Above != 0 {
		m.token = locks.Token(c.Above)
		m.sessions.RestoreLast(sessions.ID(c.Above), sessions.ID(c.Above))
		m.tx.Jump(c.Above)
	}
	if err := m.begin(c); err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// Become turns the state of a backup into the first one of a cell of the directory: see [Machine.Renew]. The rights of the backup
// stay. The cell's administrator is added, and it enforces them at least as `default` does. The cell begins at the level of its
// row, which all nodes support. A backup of a higher level is an error.
func (m *Machine) Become(c *CellRow) error {
	if err := checkLevel(c.Level); err != nil {
		return err
	}
	if m.level > c.Level {
		return fmt.Errorf("the backup has level %d, but cell %q was created at level %d", m.level, c.Name, c.Level)
	}
	// The counters begin exactly where the row says, because the next cell of this name begins above the row's number.
	saved := m.wallTime
	after := func(n uint64) uint64 {
		if n < c.Above {
			return c.Above
		}
		return saved.continueAt(n, c.Began)
	}
	if err := m.renewWith(Renewal{Life: c.Life, Millis: c.Began, Above: min(c.Above, MaxAbove)}, after); err != nil {
		return err
	}
	m.Begin()
	m.rise(c.Level)
	return m.begin(c)
}

// OnwardAt returns the lowest number at which the counters of a backup may continue if it is restored at a wall time.
func (m *Machine) OnwardAt(millis int64) uint64 { return m.continueAt(m.highestCounter(), millis) }

// Onward is [Machine.OnwardAt] for the time of the backup.
//
// Deprecated: Use OnwardAt with the time of the restore.
func (m *Machine) Onward() uint64 { return m.OnwardAt(m.millis) }

// begin gives a cell its settings and rights, and commits.
func (m *Machine) begin(c *CellRow) error {
	m.settings = c.Settings
	m.store.Configure(m.settings)
	var p Reply
	at := rights.Moment{Now: int64(m.now), Millis: max(m.millis, c.Began)}
	if k := c.Admin; k.ID != "" {
		p = m.replaceRights(m.rights.Reset(at, &rights.Credential{ID: k.ID, Identity: rights.Administrator, Hash: k.Hash}))
	}
	if p.Code == OK && c.Mode > m.rights.Mode() {
		p = m.replaceRights(m.rights.Change(rights.Administrator, at, []rights.Change{{Item: &rights.Settings{Mode: c.Mode}}}))
	}
	m.flush()
	m.Commit()
	m.out, m.changes = Output{}, nil
	if p.Code != OK {
		return fmt.Errorf("the first rights of cell %q: %s", c.Name, p.Message)
	}
	return nil
}

// Adopt gives a cell the administrator that its row in the directory has, as [ResetRights] does. Number is [CellRow.Adoptions]. Each
// counts once, so that a token which the cell has revoked since does not come back.
type Adopt struct {
	repeatable
	Number        uint64
	Administrator Key
}

// Adopted is the Number of the last [Adopt].
func (d *directory) Adopted() uint64 { return d.cells.adopted }

// Access implements [Op].
func (*Adopt) Access() Access { return toAdminister() }
func (*Adopt) kind() byte     { return kindAdopt }
func (*Adopt) level() Level   { return 4 }
func (*Adopt) audited() bool  { return true }
func (*Adopt) check() error   { return nil }

func (o *Adopt) code(c record.Codec) record.Codec {
	record.Uint(&c, &o.Number)
	o.Administrator.code(&c)
	return c
}

func (o *Adopt) apply(m *Machine) Reply {
	if o.Number <= m.Adopted() {
		return Reply{}
	}
	m.directory.edit(func(next *Directory) { next.adopted = o.Number })
	return (&ResetRights{ID: o.Administrator.ID, Hash: o.Administrator.Hash}).apply(m)
}
