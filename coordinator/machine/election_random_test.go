package machine

import (
	"fmt"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// drawElectionOp draws an election command. Locks have the same names, and are unrelated.
func (w *entryGenerator) drawElectionOp() Op {
	if w.drawInt(2, "campaign") == 0 {
		o := &Campaign{
			Request: w.drawRequest(w.drawSession()), Name: lockNames[w.drawInt(2, "name")], Value: fmt.Append(nil, "v", w.request),
			Priority: int64(w.drawInt(4, "priority")), Preempt: w.drawInt(3, "preempt") == 0, Tenure: uint64(w.drawInt(4, "tenure") * 150),
			Aging: 1000, Try: w.drawInt(6, "try") == 0, Wait: uint64(w.drawInt(5, "wait") * 100),
		}
		if w.drawInt(10, "aging") == 0 {
			o.Aging = 2000
		}
		if w.level >= 3 { // Below level 3 the command is malformed.
			o.Delay = uint64(w.drawInt(3, "delay") * 150)
			o.Hold = w.drawHold()
		}
		return o
	}
	as := Leadership{Request: w.drawRequest(w.drawSession()), Name: "a", Token: 1}
	if n := len(w.leaderships); n > 0 && w.drawInt(8, "wrong") > 0 {
		g := w.leaderships[n-1-w.drawInt(min(n, 6), "leader")]
		as.Name, as.Token = g.name, g.token
		as.Request = w.drawRequest(g.session)
	}
	if w.drawInt(6, "operator") == 0 {
		as.Request = Request{}
	}
	switch w.drawInt(4, "election") {
	case 0:
		return &Proclaim{Leadership: as, Value: make([]byte, w.drawInt(200, "size"))}
	case 1:
		unhealthy := w.level >= 6 && w.drawInt(2, "unhealthy") == 0
		return &Resign{Leadership: as, Reason: "stuck", Ended: w.drawEnded(), Unhealthy: unhealthy, Force: w.drawForce()}
	default:
		return &Transfer{Leadership: as, To: w.drawSession(), Reason: "moved"}
	}
}

// seenLeadership is a leadership that the generator has seen begin.
type seenLeadership struct {
	session sessions.ID
	name    locks.Name
	token   locks.Token
}
