package invariants

import (
	"cmp"
	"fmt"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The situations that this file counts.
var (
	PermissionRevoked   = coverage.Register("right taken back while its owner worked")
	waitingClaimRevoked = coverage.Register("waiting claim ended by a restriction")
)

// AuthChecker checks that commands take effect, and data is returned, only with the required permissions, and that permitted
// requests are not denied. It derives the required permissions itself, independently of package machine. It must follow
// WaitChecker.
//
// A node authorizes requests by the policy at its last applied entry. For a linearizable read, that entry must include every
// permission change that was acknowledged before the read began.
type AuthChecker struct {
	AckedIndex uint64                 // the entry of the newest permission change that was acknowledged
	Revoked    map[locks.ClaimID]bool // the waiting claims that a permission change has ended

	identityOf           func(sessions.ID) string
	policies             []*Policy              // the policy after each entry that changed permissions, in order
	stages               []*Policy              // the policy before the current entry, and after each of its changes
	owners               map[sessions.ID]string // empty if the session was opened while access control was disabled
	adopted              map[sessions.ID]bool   // the sessions that were opened without an owner, and have an owner now
	queuedBeforeAdoption map[locks.ClaimID]bool // the claims that were waiting when their session was adopted
}

// NewAuthChecker returns a checker for an empty log. identityOf returns the identity of a session's client, or "" if the
// session is unknown.
func NewAuthChecker(identityOf func(sessions.ID) string) *AuthChecker {
	c := &AuthChecker{
		Revoked:              map[locks.ClaimID]bool{},
		identityOf:           identityOf,
		policies:             []*Policy{newPolicy()},
		owners:               map[sessions.ID]string{},
		adopted:              map[sessions.ID]bool{},
		queuedBeforeAdoption: map[locks.ClaimID]bool{},
	}
	c.beginEntry()
	return c
}

// Check implements [Checker].
func (c *AuthChecker) Check(e *AppliedEntry) error {
	c.beginEntry()
	for _, r := range e.Responses {
		if !r.succeeded() {
			continue
		}
		if err := c.checkResponse(r); err != nil {
			return err
		}
		switch o := r.Op.(type) {
		case *machine.OpenSession:
			c.recordOwner(r, o.Opener)
		case *machine.ChangeRights:
			if c.applyChanges(e.Index, o) {
				e.cover(PermissionRevoked)
			}
		}
	}
	for _, event := range e.Output.Events {
		switch {
		case event.Kind == machine.ClaimGranted:
			g, kind := event.Reply.Claim, rbac.Locks
			if g.Election {
				kind = rbac.Elections
			}
			if err := c.checkGrant(g.ID, kind, g.Names); err != nil {
				return err
			}
		case event.Kind == machine.ClaimOver && event.Reply.Code == machine.PermissionDenied:
			e.cover(waitingClaimRevoked)
			c.Revoked[locks.ClaimID{Session: event.Session, Sequence: event.Sequence}] = true
		}
	}
	return nil
}

// checkResponse checks that the sender of a successful command had the required permissions.
func (c *AuthChecker) checkResponse(r *Response) error {
	if !c.currentPolicy().enabled {
		return nil
	}
	who := cmp.Or(c.identityOf(r.Op.Owner()), r.Identity)
	if o, ok := r.Op.(*machine.OpenSession); ok {
		return c.checkOpen(o, r.Reply.Session, who)
	}
	return c.checkCommand(r.Op, who)
}

// recordOwner records the owner of the session that an OpenSession opened or adopted.
func (c *AuthChecker) recordOwner(r *Response, owner string) {
	id := r.Reply.Session
	was, known := c.owners[id]
	if known && was == "" && owner != "" {
		r.adoptsSession, c.adopted[id] = true, true
		for _, claim := range r.waitingClaims {
			c.queuedBeforeAdoption[claim] = true
		}
	}
	c.owners[id] = cmp.Or(owner, was)
}

func (c *AuthChecker) currentPolicy() *Policy { return c.stages[len(c.stages)-1] }

// beginEntry forgets the intermediate policies of the previous entry.
func (c *AuthChecker) beginEntry() { c.stages = append(c.stages[:0], c.policies[len(c.policies)-1]) }

// applyChanges applies a permission change of the entry at index, and reports whether an identity lost a permission.
func (c *AuthChecker) applyChanges(index uint64, o *machine.ChangeRights) (restricted bool) {
	next := c.currentPolicy().withChanges(o)
	restricted = next.isStricterThan(c.currentPolicy())
	next.index = index
	c.stages = append(c.stages, next)
	if last := len(c.policies) - 1; c.policies[last].index == index {
		c.policies[last] = next
	} else {
		c.policies = append(c.policies, next)
	}
	return restricted
}

// PolicyAt returns the policy after an entry.
func (c *AuthChecker) PolicyAt(index uint64) *Policy {
	i := len(c.policies) - 1
	for c.policies[i].index > index {
		i--
	}
	return c.policies[i]
}

// RecordAcknowledgement records that a node has acknowledged a permission change. applied is that node's last applied entry.
func (c *AuthChecker) RecordAcknowledgement(applied uint64) {
	c.AckedIndex = max(c.AckedIndex, c.PolicyAt(applied).index)
}

// checkCommand checks a successful command of the identity who against the current policy.
func (c *AuthChecker) checkCommand(op machine.Op, who string) error {
	if !c.currentPolicy().enabled {
		return nil
	}
	if err := c.currentPolicy().CheckCommand(who, op); err != nil {
		return fmt.Errorf("a %T took effect: %w", op, err)
	}
	if _, id := RequiredPermissions(op); id != 0 && c.owners[id] == "" {
		return fmt.Errorf("a %T took effect for session %d, which was opened while rights were off and takes nothing new", op, id)
	}
	return nil
}

// checkOpen checks an OpenSession that returned the session id. An identity that shows the nonce of a session without an owner
// adopts that session, and needs no permission for that or for a retry. No other identity gets the session afterwards. Once
// the session has ended, its nonce opens a new session, which needs the usual permission.
func (c *AuthChecker) checkOpen(o *machine.OpenSession, id sessions.ID, who string) error {
	switch owner, known := c.owners[id]; {
	case owner != "" && owner != who:
		return fmt.Errorf("%s got session %d, which belongs to %s", who, id, owner)
	case known && owner == "", c.adopted[id]:
		return c.currentPolicy().CheckCommand(who, nil)
	}
	return c.checkCommand(o, who)
}

// checkGrant checks the grant of a waiting claim. The claim's owner must have had all permissions at some point within the entry.
// Sessions that were opened while access control was disabled keep their claims, even after adoption.
func (c *AuthChecker) checkGrant(id locks.ClaimID, k rbac.Kind, names []locks.Name) (err error) {
	owner := c.owners[id.Session]
	for _, b := range c.stages {
		err = nil
		for _, n := range names {
			e := b.CheckPermission(owner, rbac.Need{Kind: k, Verb: rbac.Acquire, Names: rbac.Exactly(string(n))})
			if e != nil && owner != "" && !c.queuedBeforeAdoption[id] {
				err = fmt.Errorf("a claim of session %d that waited was granted: %w", id.Session, e)
			}
		}
		if err == nil {
			return nil
		}
	}
	return err
}

// CheckRead checks data that a node returns to an identity. applied is the node's last applied entry. floor is the value of
// AckedIndex when the request was sent, or 0 for a stale read.
func (c *AuthChecker) CheckRead(who string, n rbac.Need, applied, floor uint64) error {
	if err := c.PolicyAt(applied).CheckPermission(who, n); err != nil {
		return fmt.Errorf("a node at entry %d shows %v %v: %w", applied, n.Kind, n.Names, err)
	}
	if applied < floor {
		return fmt.Errorf("a node at entry %d shows %v %v to %s, and a change of rights at entry %d was acknowledged before the request",
			applied, n.Kind, n.Names, who, floor)
	}
	return nil
}

// CheckDenial returns an error if a node denied a request that the policy at its last applied entry permits. by checks the request
// against a policy.
func (c *AuthChecker) CheckDenial(who string, what any, applied uint64, by func(*Policy) error) error {
	if by(c.PolicyAt(applied)) == nil {
		return fmt.Errorf("a node at entry %d refuses %s what it may do: %T %+v", applied, who, what, what)
	}
	return nil
}
