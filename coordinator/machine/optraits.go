package machine

import (
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file defines the properties of commands that matter for forwarding and retries: see [Op].

// opDefaults is embedded in commands that belong to no session, are not idempotent, and free no resources.
type opDefaults struct{}

// Owner implements [Op].
func (opDefaults) Owner() sessions.ID { return 0 }

// Repeatable implements [Op].
func (opDefaults) Repeatable() bool { return false }

// FreesResources implements [Op].
func (opDefaults) FreesResources() bool { return false }

// idempotentOp is embedded in commands that belong to no session and are safe to apply twice.
type idempotentOp struct{ opDefaults }

// Repeatable implements [Op].
func (idempotentOp) Repeatable() bool { return true }

// Owner implements [Op].
func (q *Request) Owner() sessions.ID { return q.Session }

// Repeatable implements [Op]. A command with a sequence number can be resent, because the reply cache detects retries.
func (q *Request) Repeatable() bool { return q.Sequence != 0 }

// FreesResources implements [Op].
func (q *Request) FreesResources() bool { return false }

// Owner implements [Op]. It returns 0 if an operator or a supervisor ends the session.
func (o *EndSession) Owner() sessions.ID {
	if o.Why == locks.Closed && !o.reportsDeath() {
		return o.Session
	}
	return 0
}

// Owner implements [Op]. It returns 0 for a command without a sequence number, which another process sent on the leader's
// behalf.
func (o *Resign) Owner() sessions.ID {
	if o.Sequence == 0 {
		return 0
	}
	return o.Session
}

// FreesResources implements [Op].
func (*EndSession) FreesResources() bool { return true }

// FreesResources implements [Op].
func (*Release) FreesResources() bool { return true }

// FreesResources implements [Op].
func (*Cancel) FreesResources() bool { return true }

// FreesResources implements [Op].
func (*Resign) FreesResources() bool { return true }

// FreesResources implements [Op].
func (*Transfer) FreesResources() bool { return true }
