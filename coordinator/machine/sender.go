package machine

import (
	"fmt"
	"unicode/utf8"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// Sender identifies the client that sent a command, as seen by the node that received it.
type Sender struct {
	Identity   string // empty while authentication is disabled
	Credential string // ID of the access token; empty for a certificate or no credential
	Address    string // the client's address; empty if the node itself is the sender
	Node       string // name of the node that received the command
}

// MaxAddress is the maximum length of Sender.Address, in bytes. Callers must truncate longer addresses.
const MaxAddress = 64

func (a *Sender) serialize(c record.Codec) record.Codec {
	record.String(&c, &a.Identity, &a.Credential, &a.Address, &a.Node)
	if len(a.Identity) > rbac.MaxIdentity || len(a.Credential) > rbac.MaxCredential ||
		len(a.Address) > MaxAddress || len(a.Node) > 255 {
		c.Fail("a name of the asker is too long")
	}
	return c
}

// MaxReason is the longest reason in bytes that an operator may give.
const MaxReason = bounds.Reason

// MaxBy is the longest name of an operator, in bytes.
const MaxBy = bounds.Operator

func checkReason(s, by string) error {
	if len(s) > MaxReason || !utf8.ValidString(s) {
		return fmt.Errorf("the reason has %d bytes: at most %d bytes of UTF-8 are allowed", len(s), MaxReason)
	}
	if len(by) > MaxBy || !utf8.ValidString(by) {
		return fmt.Errorf("the name of the operator has %d bytes: at most %d bytes of UTF-8 are allowed", len(by), MaxBy)
	}
	return nil
}

// eachOwnedSession calls f for each session in op that must belong to the sender.
func eachOwnedSession(op Op, f func(sessions.ID)) {
	if id := op.Owner(); id != 0 {
		f(id)
	}
	if o, ok := op.(*EndSession); ok && o.reportsDeath() {
		f(o.Session)
	}
	if o, ok := op.(*Txn); ok {
		eachOp(&o.Txn, func(x *store.Op) {
			if x.Put != nil && x.Put.Session != 0 {
				f(sessions.ID(x.Put.Session))
			}
		})
		for _, r := range o.Renewals {
			f(r.Session)
		}
	}
}

// eachOp calls f with the operations of a transaction, in both branches and at every depth.
func eachOp(t *store.Txn, f func(*store.Op)) {
	for _, ops := range [...][]store.Op{t.Success, t.Failure} {
		for i := range ops {
			f(&ops[i])
			if ops[i].Txn != nil {
				eachOp(ops[i].Txn, f)
			}
		}
	}
}
