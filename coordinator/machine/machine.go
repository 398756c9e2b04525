package machine

import (
	"bufio"
	"fmt"
	"hash/crc64"
	"io"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/sessions"
)

// Limits bound the state. A zero field has the default.
type Limits struct {
	Sessions        int // 1,000,000
	Claims          int // waiting and granted, for locks and for elections: 4,000,000 each
	ClaimsOfSession int // of locks and of elections: 1,000,000 each
	Waiters         int // of one lock or election: 100,000
	Together        int // records that end with their session in one revision: 10,000; with several sessions, a tenth
	Piece           int // records of larger sessions that end in 10 ms, and things that fall due in one entry: 250
	Tenures         int // of all locks that are kept beside the history: 100,000
	Audit           int // events of the audit: 100,000
	Counted         int // keys that are counted in one entry, for a new quota: 10,000, in a millisecond
	Store           store.Options
}

func (l Limits) withDefaults() Limits {
	for _, x := range []struct {
		v *int
		d int
	}{
		{&l.Sessions, 1_000_000},
		{&l.Claims, 4_000_000},
		{&l.ClaimsOfSession, 1_000_000},
		{&l.Waiters, 100_000},
		{&l.Together, 10_000},
		{&l.Piece, 250},
		{&l.Tenures, 100_000},
		{&l.Audit, 100_000},
		{&l.Counted, 10_000},
	} {
		if *x.v == 0 {
			*x.v = x.d
		}
	}
	return l
}

// Machine is the state of one cell. It applies entries, and has each part do its share. A part owns
// its tables of rows in the store and what it keeps of them in memory; no other part changes them.
type Machine struct {
	*shared    // time, level, sessions, store
	*grants    // locks and elections
	*authority // rights
	*accounts  // what identities have, for quotas
	*keyCounts // how far keys are counted, for quotas
	*endings   // sessions that are over, with records left to end
	*tenures   // of locks, longer than the history
	*audit
	*directory // the other cells of the cluster

	decoder decoder
	header  Header
	watcher Watcher
	ended   int           // records that ended with their session, and things that fell due, in this entry
	changes []store.Event // of transactions that a Hash ended early
}

// New makes the state of a new cell.
func New(l Limits) *Machine { return empty(l.withDefaults(), 0, 0) }

// empty makes the state of a new cell, as it is after an entry.
func empty(l Limits, index, term uint64) *Machine {
	s := newShared(l)
	m := assemble(s, store.New(s.limits.Store))
	m.index, m.term = index, term
	m.Begin()
	m.flush()
	m.Commit()
	return m
}

// assemble makes the parts of a state whose rows are in a store.
func assemble(s *shared, rows *store.Store) *Machine {
	s.keepIn(rows)
	m := &Machine{shared: s, grants: newGrants(s), authority: &authority{shared: s}, endings: &endings{shared: s}, audit: &audit{shared: s, shares: &auditShare{}}}
	m.directory = &directory{shared: s, cells: &Directory{}}
	m.keyCounts = &keyCounts{shared: s, authority: m.authority}
	m.accounts = newAccounts(m.grants, m.authority)
	m.locks.Count = m.accounts.claims
	m.elections.Count(m.accounts.claims)
	m.tenures = &tenures{shared: s, held: m.locks}
	m.store.Dropped = m.tenures.dropped
	return m
}

// Begin opens the transaction for entries that are applied together.
func (m *Machine) Begin() {
	m.tx = m.store.Begin()
	m.lockRules = m.level >= 5 // for changes outside the log, such as Renew; each entry brings its own
	clear(m.changes)
	m.changes = m.changes[:0]
	m.out.Results, m.out.Events, m.out.Hashes, m.out.Changes = again(m.out.Results), again(m.out.Events), m.out.Hashes[:0], nil
	m.out.Wanted = again(m.out.Wanted)
}

// again empties a list and keeps its memory. If the last entries needed little of much memory, it
// frees that, so that one large entry does not take it for good.
func again[T any](list []T) []T {
	clear(list)
	if cap(list) > maxIdleOutput && len(list) < cap(list)/4 {
		return nil
	}
	return list[:0]
}

// maxIdleOutput is how many results, and how many events, always keep their memory.
const maxIdleOutput = 1024

// Apply applies one entry; its index follows that of the last one. An error means that this program
// does not understand the entry, and must stop. Data may be empty: an entry of the consensus' own.
//
// Rows are written at the end of every entry and not once for all of a transaction, because the size
// of the state decides about the quota. It must not depend on which entries were applied together.
func (m *Machine) Apply(index, term uint64, data []byte) error {
	if index != m.index+1 {
		return fmt.Errorf("machine: entry %d after entry %d", index, m.index)
	}
	if len(data) > 0 {
		if err := checkLevel(Level(data[0])); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
	}
	m.index, m.term = index, term
	m.chain = crc64.Update(m.chain, crcTable, m.key(term))
	if len(data) > 0 {
		m.chain = crc64.Update(m.chain, crcTable, data)
		m.rise(Level(data[0]))
		m.store.Gradual = m.level >= 3
		if err := m.entry(data); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		m.tx.AutoCompact(m.millis)
	}
	m.flush()
	return nil
}

var crcTable = crc64.MakeTable(crc64.ECMA)

// Commit ends the transaction and returns its results.
func (m *Machine) Commit() Output {
	m.out.Changes = m.tx.Events()
	if len(m.changes) > 0 {
		m.changes = append(m.changes, m.out.Changes...)
		m.out.Changes = m.changes
	}
	m.tx.Commit()
	m.tx = nil
	return m.out
}

// pin takes a snapshot for a Hash command. It ends the transaction and begins another one.
func (m *Machine) pin() Pinned {
	m.flush()
	m.changes = append(m.changes, m.tx.Events()...)
	m.tx.Commit()
	p := Pinned{Index: m.index, Revision: m.store.Revision(), State: m.store.Snapshot()}
	m.tx = m.store.Begin()
	return p
}

// flush writes the rows of the sessions that changed since the last flush, and that of meta.
func (m *Machine) flush() {
	m.sessions.Flush(
		func(id sessions.ID, s *sessions.Session) {
			m.row = s.Append(m.row[:0])
			m.tx.Set(tableSession, m.key(uint64(id)), m.row)
			m.seen(id)
		},
		func(id sessions.ID) {
			m.tx.Unset(tableSession, m.key(uint64(id)))
			m.seen(id)
		},
	)
	m.row = m.meta.append(m.row[:0], counters{
		session: m.sessions.Last(), given: m.sessions.Given(), claim: m.locks.Order(), candidate: m.elections.Order(),
	})
	m.tx.Set(tableMeta, m.key(0), m.row)
}

// Snapshot pins the state between two Commits. The caller reads it while the machine applies further
// entries.
func (m *Machine) Snapshot() *store.Snapshot { return m.store.Snapshot() }

// Restore replaces the state by that of a snapshot taken at the given index; an empty one is the
// state of a new cell. After an error the machine is as it was.
func (m *Machine) Restore(r io.Reader, index, term uint64) error {
	in := bufio.NewReaderSize(r, store.RestoreBuffer)
	var fresh *Machine
	if _, err := in.Peek(1); err == io.EOF {
		fresh = empty(m.limits, index, term)
	} else {
		s := newShared(m.limits)
		rows, err := store.Restore(s.limits.Store, in)
		if err != nil {
			return fmt.Errorf("machine: %w", err)
		}
		fresh = assemble(s, rows)
		err = fresh.rebuild()
		if later := unknown(err); later != nil {
			err = later
		}
		if err == nil && (fresh.index != index || fresh.term != term) {
			err = fmt.Errorf("the state is that of entry %d of term %d, not of entry %d of term %d", fresh.index, fresh.term, index, term)
		}
		if err != nil {
			fresh.Close()
			return fmt.Errorf("machine: %w", err)
		}
	}
	m.Close()
	fresh.locks.Observe = m.locks.Observe
	*m = *fresh
	return nil
}

// Close frees what the store keeps running. Every machine needs it at its end.
func (m *Machine) Close() { m.store.Close() }

// rebuild makes what the parts keep in memory from the rows of the store.
func (m *Machine) rebuild() error {
	row, ok := m.store.Row(tableMeta, m.key(0))
	if !ok {
		return fmt.Errorf("the state has no row of the machine's own")
	}
	newest, err := m.meta.read(row)
	if err != nil {
		return err
	}
	if m.Configured() {
		m.store.Resume(m.settings)
	}
	m.sessions.RestoreLast(newest.session, newest.given)
	err = m.rows(tableSession, func(id uint64, row []byte) error {
		err := m.sessions.Restore(sessions.ID(id), row)
		if err == nil {
			m.accounts.join(m.sessions.Get(sessions.ID(id))) // claims follow
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, part := range []func() error{
		func() error { return m.grants.rebuild(newest) },
		m.authority.rebuild, m.keyCounts.rebuild, m.endings.rebuild, m.tenures.rebuild, m.audit.rebuild, m.directory.rebuild,
	} {
		if err := part(); err != nil {
			return err
		}
	}
	return nil
}
