package machine

import (
	"encoding/binary"
	"fmt"

	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// From level 5 on, an operator's break with the token of a tenure that is over ends the rest of its Hold.Least: see
// [locks.Table.EndSurplus].
//
// The record of an election changes only with its leader, and observers reject any other change. So a row in tableSurplus notes
// that the surplus in the record has ended. Its key is the end of the delay in the record, and the token. Rows of delays that
// are over are removed when the next row is written.

// breakSurplus ends the surplus of a lock, and reports whether the token names one.
func (o *Break) breakSurplus(m *Machine) (ok bool) {
	var last locks.Tenure
	m.change(func(at locks.Step) { last, ok = m.locks.EndSurplus(at, o.Name, o.Token) })
	if ok {
		m.audit.interfered(ActionBreak, rights.Locks, o.Name, last.Session, last.Token, o.Reason, o.By)
	}
	return ok
}

// breakSurplus ends the surplus of an election, and reports whether the token names one.
func (o *Resign) breakSurplus(m *Machine) (ok bool) {
	e := m.elections.Get(o.Name)
	if e == nil {
		return false
	}
	r := e.Record()
	m.change(func(at locks.Step) { ok = m.elections.EndSurplus(at, o.Name, o.Token) })
	if ok {
		m.dropOldSurpluses()
		m.tx.Set(tableSurplus, surplusKey(&r), nil)
		m.audit.interfered(ActionBreak, rights.Elections, o.Name, r.Last.Session, o.Token, o.Reason, o.By)
	}
	return ok
}

func surplusKey(r *elections.Record) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(r.Delayed)), uint64(r.Token))
}

// dropOldSurpluses removes the rows of delays that are over.
func (g *grants) dropOldSurpluses() {
	var old []string
	end := string(binary.BigEndian.AppendUint64(nil, uint64(g.now)+1))
	g.store.Rows(tableSurplus, nil, func(key, _ string) bool {
		if key < end {
			old = append(old, key)
		}
		return key < end
	})
	for _, key := range old {
		g.tx.Unset(tableSurplus, []byte(key))
	}
}

// shortenDelay removes the surplus from the record of an election if an operator has ended it.
func (g *grants) shortenDelay(r *elections.Record) {
	if r.Surplus == 0 {
		return
	}
	if _, ended := g.store.Row(tableSurplus, surplusKey(r)); ended {
		r.Delayed, r.Surplus = r.Delayed-r.Surplus, 0
	}
}

// refuseBreak rejects a break. If the token is right but only a lock delay remains, the message says so.
func (g *grants) refuseBreak(err error, token, newest locks.Token, delayed sessions.Time) Reply {
	if g.lockRules && token == newest && delayed > g.now {
		err = fmt.Errorf("token %d has ended, and a break does not shorten the lock delay, because the holder may still be running: %d ms remain",
			token, (delayed-g.now+sessions.Millisecond-1)/sessions.Millisecond)
	}
	return refuse(TokenMismatch, err)
}
