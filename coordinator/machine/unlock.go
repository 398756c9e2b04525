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
// otherwise fails the transaction with [Held]. That break is forced. A selected grant that is lost already gives up the rest of its
// deadline, under the same condition.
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
		n.Needs = append(n.Needs, ReadPermission(store.Locks, u.Name, u.End))
		if u.Break {
			n.Needs = append(n.Needs, rbac.Need{Kind: rbac.Locks, Verb: rbac.Break, Names: rbac.OfKeys(u.Name, u.End)})
		}
	}
}

// selectedGrant is a grant that ends with a transaction.
type selectedGrant struct {
	claim           *locks.Claim
	lost            *locks.LostGrant // set instead of claim if the grant is lost already
	ofOtherIdentity bool             // the grant belongs to an identity other than the sender
}

// selectGrants returns the distinct grants that the unlocks select, without changing anything. The Code of the reply is OK
// unless the transaction must fail.
func (m *Machine) selectGrants(list []Unlock) (selected []selectedGrant, p Reply) {
	if len(list) == 0 {
		return nil, p
	}
	visited, seen := 0, map[locks.Token]bool{}
	for _, u := range list {
		m.store.Visit(store.Query{Space: store.Locks, Key: u.Name, End: u.End}, func(r store.Record) bool {
			visited++
			if visited > store.MaxVisited {
				p = Reply{Code: LimitReached, Number: uint64(visited), Limit: store.MaxVisited}
				return false
			}
			g, s, token := m.exclusiveGrant(locks.Name(r.Key), u.Client)
			if token == 0 || seen[token] {
				return true
			}
			g.ofOtherIdentity = m.isForeign(s.Owner)
			switch {
			case g.ofOtherIdentity && !u.Break:
				p = Reply{Code: Held, Session: s.Session, Token: token}
			case len(selected) == m.limits.Together:
				p = Reply{Code: LimitReached, Number: uint64(len(selected) + 1), Limit: uint64(m.limits.Together)}
			default:
				selected, seen[token] = append(selected, g), true
			}
			return p.Code == OK
		})
		if p.Code != OK {
			return nil, p
		}
	}
	return selected, p
}

// exclusiveGrant returns the current or lost grant of a lock, with its session and token, if the grant is exclusive and its label
// "client" equals client. Otherwise the token is 0. It ignores a grant that is about to end with its session, so that the lock delay
// still applies.
func (m *Machine) exclusiveGrant(name locks.Name, client string) (selectedGrant, locks.HolderSession, locks.Token) {
	matches := func(labels sessions.Labels, items []locks.Item) bool {
		return slices.Contains(labels, sessions.Label{Key: "client", Value: client}) &&
			!slices.ContainsFunc(items, func(it locks.Item) bool { return it.Mode != locks.Exclusive })
	}
	switch l := m.locks.Get(name); {
	case l == nil:
	case l.Holders() == 1:
		if c := l.Holder(); m.sessions.Get(c.ID.Session) != nil && matches(c.Labels, c.Items()) {
			return selectedGrant{claim: c}, m.holderSession(c.ID.Session), c.Token
		}
	case len(l.Lost()) == 1:
		if g := l.Lost()[0]; g.Deadline > m.now && matches(g.Labels, g.Items) {
			return selectedGrant{lost: g}, g.HolderSession, g.Token
		}
	}
	return selectedGrant{}, locks.HolderSession{}, 0
}

// isForeign reports whether the owner of a session is another identity than the sender of the current command.
func (m *Machine) isForeign(owner string) bool {
	sender := m.auditLog.sender
	return m.permissionTable.Mode() == rbac.On && owner != "" && (sender == nil || sender.Identity != owner)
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
		at.Force = true
		for _, g := range selected { // no call can fail: each grant is current, and ends once
			switch c := g.claim; {
			case g.lost != nil:
				m.locks.SkipDeadlines(at, []*locks.LostGrant{g.lost})
			case g.ofOtherIdentity:
				at.Note = note
				_, _ = m.locks.Break(at, c.FirstName(), c.Token)
			default:
				at.Note = nil
				_, _ = m.locks.Release(at, c.ID.Session, c.FirstName(), c.Token+locks.Token(c.Tokens()-1))
			}
		}
	})
	for _, g := range selected {
		c := g.claim
		if lost := g.lost; lost != nil {
			m.auditLog.recordIntervention(actionForceBreak, rbac.Locks, lost.Items[0].Name, lost.Session, lost.Token, unlockReason, "")
			continue
		}
		if !g.ofOtherIdentity {
			m.preventReplay(kindAcquire, c, "was released")
			continue
		}
		m.notifyClaimEnded(kindAcquire, c, Reply{Code: ClaimBroken, Revision: m.store.Revision(), Token: c.Token, Operator: note})
		m.auditLog.recordIntervention(ActionBreak, rbac.Locks, c.FirstName(), c.ID.Session, c.Token, unlockReason, "")
	}
	return result, err
}
