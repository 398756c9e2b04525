package machine

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// MaxUnlocks is the maximum number of Unlocks in one transaction.
const MaxUnlocks = store.MaxOps

// unlockReason is the reason that the history and the audit log give for a grant that an Unlock has broken.
const unlockReason = "its key was deleted"

// Unlock selects grants that end in the revision of a transaction, if its compares succeed. A frontend uses it to keep a key
// and the lock of that key consistent. It is new in level 5.
//
// The grants of the sender's own sessions are released. A grant of another identity is broken if Break is set, and
// otherwise fails the transaction with [Held].
type Unlock struct {
	Name, End string // a lock or a range of locks, as in a [store.Query]
	Client    string // selects the exclusive grants whose label "client" has this value
	Break     bool
}

func codeUnlocks(c *record.Codec, list *[]Unlock) {
	for i := range record.ListUpTo(c, list, MaxUnlocks, "%d unlocks") {
		u := &(*list)[i]
		record.String(c, &u.Name, &u.End, &u.Client)
		record.Bool(c, &u.Break)
	}
	if len(*list) == 0 {
		c.Fail("no unlocks: the field is left out")
	}
}

func (o *Txn) checkUnlocks() error {
	switch n := len(o.Unlocks); {
	case n > MaxUnlocks:
		return fmt.Errorf("%d unlocks: must be at most %d", n, MaxUnlocks)
	case n > 0 && o.Txn.ReadsOnly():
		return errors.New("a transaction with unlocks must put or delete a key")
	}
	for i, u := range o.Unlocks {
		if u.Name == "" || u.Client == "" || max(len(u.Name), len(u.End), len(u.Client)) > bounds.Key {
			return fmt.Errorf("unlock %d: the name and the client must be set, and each text must have at most %d bytes", i, bounds.Key)
		}
	}
	return nil
}

// addUnlocks adds the permissions that the unlocks of a transaction need.
func (n *Access) addUnlocks(list []Unlock) {
	for _, u := range list {
		n.Rights = append(n.Rights, ReadPermission(store.Locks, u.Name, u.End))
		if u.Break {
			n.Rights = append(n.Rights, rbac.Need{Kind: rbac.Locks, Verb: rbac.Break, Names: rbac.OfKeys(u.Name, u.End)})
		}
	}
}

// selectedGrant is a grant that ends with a transaction.
type selectedGrant struct {
	claim           *locks.Claim
	ofOtherIdentity bool // the grant belongs to an identity other than the sender
}

// selectGrants returns the distinct grants that the unlocks select, without changing anything. The Code of the reply is OK
// unless the transaction must fail.
func (m *Machine) selectGrants(list []Unlock) (selected []selectedGrant, p Reply) {
	if len(list) == 0 {
		return nil, p
	}
	visited, seen := 0, map[locks.ClaimID]bool{}
	for _, u := range list {
		m.store.Visit(store.Query{Space: store.Locks, Key: u.Name, End: u.End}, func(r store.Record) bool {
			visited++
			if visited > store.MaxVisited {
				p = Reply{Code: LimitReached, Number: uint64(visited), Limit: store.MaxVisited}
				return false
			}
			c := m.exclusiveGrant(locks.Name(r.Key), u.Client)
			if c == nil || seen[c.ID] {
				return true
			}
			switch foreign := m.isForeign(c.ID.Session); {
			case foreign && !u.Break:
				p = Reply{Code: Held, Session: c.ID.Session, Token: c.Token}
			case len(selected) == m.limits.Together:
				p = Reply{Code: LimitReached, Number: uint64(len(selected) + 1), Limit: uint64(m.limits.Together)}
			default:
				selected, seen[c.ID] = append(selected, selectedGrant{c, foreign}), true
			}
			return p.Code == OK
		})
		if p.Code != OK {
			return nil, p
		}
	}
	return selected, p
}

// exclusiveGrant returns the grant of a lock if it is exclusive and its label "client" equals client, and otherwise nil. It
// ignores a grant that is about to end with its session, so that the lock delay still applies.
func (m *Machine) exclusiveGrant(name locks.Name, client string) *locks.Claim {
	l := m.locks.Get(name)
	if l == nil || l.Holders() != 1 {
		return nil
	}
	c := l.Holder()
	if m.sessions.Get(c.ID.Session) == nil || !slices.Contains(c.Labels, sessions.Label{Key: "client", Value: client}) ||
		slices.ContainsFunc(c.Items(), func(it locks.Item) bool { return it.Mode != locks.Exclusive }) {
		return nil
	}
	return c
}

// isForeign reports whether an open session belongs to another identity than the sender of the current command.
func (m *Machine) isForeign(id sessions.ID) bool {
	owner, sender := m.sessions.Get(id).Owner(), m.auditLog.sender
	return m.rights.Mode() == rbac.On && owner != "" && (sender == nil || sender.Identity != owner)
}

// runWithUnlocks executes a transaction, and ends the grants of its unlocks in the same revision.
func (m *Machine) runWithUnlocks(t store.Txn, selected []selectedGrant) (result store.TxnResult, err error) {
	if len(selected) == 0 {
		m.tx.BeginRevision(m.wallMillis)
		defer m.tx.EndRevision()
		return m.tx.Txn(t)
	}
	note := m.operatorNote(unlockReason, "")
	m.inRevision(func(at locks.Step) {
		result, err = m.tx.Txn(t)
		if err != nil || !result.Succeeded {
			selected = nil
		}
		for _, g := range selected { // neither call can fail: each grant is current, and ends once
			if c := g.claim; g.ofOtherIdentity {
				at.Note = note
				_, _ = m.locks.Break(at, c.First(), c.Token)
			} else {
				at.Note = nil
				_, _ = m.locks.Release(at, c.ID.Session, c.First(), c.Token+locks.Token(c.Tokens()-1))
			}
		}
	})
	for _, g := range selected {
		c := g.claim
		if !g.ofOtherIdentity {
			m.preventReplay(kindAcquire, c, "was released")
			continue
		}
		m.notifyClaimEnded(kindAcquire, c, Reply{Code: ClaimBroken, Revision: m.store.Revision(), Token: c.Token, Operator: note})
		m.auditLog.recordIntervention(ActionBreak, rbac.Locks, c.First(), c.ID.Session, c.Token, unlockReason, "")
	}
	return result, err
}
