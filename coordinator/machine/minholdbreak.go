package machine

import (
	"encoding/binary"
	"fmt"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// From level 5 on, an operator can break a tenure that has already ended, to cancel the rest of its minimum hold time: see
// [locks.Table.EndSurplus].
//
// An election's record may change only when its leader changes, because observers reject any other change. A marker row in
// tableBrokenHold therefore records the cancellation. Its key is the end of the delay in the record, followed by the token.
// Markers of expired delays are removed when the next marker is written.

// breakMinHold cancels the rest of a released lock's minimum hold time. It reports whether the token matched such a hold.
func (o *Break) breakMinHold(m *Machine) (ok bool) {
	var last locks.Tenure
	m.inRevision(func(at locks.Step) { last, ok = m.locks.EndSurplus(at, o.Name, o.Token) })
	if ok {
		m.auditLog.recordIntervention(ActionBreak, rbac.Locks, o.Name, last.Session, last.Token, o.Reason, o.By)
	}
	return ok
}

// breakMinHold cancels the rest of an ended leadership's minimum hold time. It reports whether the token matched such a hold.
func (o *Resign) breakMinHold(m *Machine) (ok bool) {
	e := m.elections.Get(o.Name)
	if e == nil {
		return false
	}
	r := e.Record()
	m.inRevision(func(at locks.Step) { ok = m.elections.EndSurplus(at, o.Name, o.Token) })
	if ok {
		m.dropExpiredHoldMarks()
		m.tx.Set(tableBrokenHold, brokenHoldKey(&r), nil)
		m.auditLog.recordIntervention(ActionBreak, rbac.Elections, o.Name, r.Last.Session, o.Token, o.Reason, o.By)
	}
	return ok
}

func brokenHoldKey(r *elections.Record) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(r.Delayed)), uint64(r.Token))
}

// dropExpiredHoldMarks removes the rows of tableBrokenHold whose delays have ended.
func (g *grantTables) dropExpiredHoldMarks() {
	var old []string
	end := string(binary.BigEndian.AppendUint64(nil, uint64(g.now)+1))
	g.store.Rows(tableBrokenHold, nil, func(key, _ string) bool {
		if key < end {
			old = append(old, key)
		}
		return key < end
	})
	for _, key := range old {
		g.tx.Unset(tableBrokenHold, []byte(key))
	}
}

// applyMinHoldBreak shortens the delay in an election's record if an operator has cancelled the minimum hold time.
func (g *grantTables) applyMinHoldBreak(r *elections.Record) {
	if r.Surplus == 0 {
		return
	}
	if _, ended := g.store.Row(tableBrokenHold, brokenHoldKey(r)); ended {
		r.Delayed, r.Surplus = r.Delayed-r.Surplus, 0
	}
}

// breakErrorReply rejects a break. If the token is right but only a lock delay remains, the message says so.
func (g *grantTables) breakErrorReply(err error, token, newest locks.Token, delayed sessions.Time) Reply {
	if g.level5LockRules && token == newest && delayed > g.now {
		err = fmt.Errorf(
			"token %d has ended, and a break does not shorten the lock delay, because the holder may still be running: %d ms remain",
			token, (delayed-g.now+sessions.Millisecond-1)/sessions.Millisecond)
	}
	return errorReply(TokenMismatch, err)
}
